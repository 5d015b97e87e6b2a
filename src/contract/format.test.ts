import { describe, expect, it } from 'vitest';
import { decodeInfo } from '../backup/info.ts';
import { errorWith } from '../system/testing/fixtures.ts';
import { decodeAnswer } from './answers.ts';
import { AGENTS, AUTHORITY, CLUSTER, UNSEALED } from './documents.ts';
import { decode, decodeIfSound, decodeText } from './format.ts';
import { RUNTIME } from './member-files.ts';
import { GROUP_RECORD } from './record.ts';
import { STATUS } from './status.ts';
import { FORMATS } from './testing/formats.ts';
import { COMMITS, writtenBy } from './testing/samples.ts';

const first = (name: string) => writtenBy('546ee18').find(([one]) => one === name)[1];

describe.each(COMMITS)('what commit %s wrote', (commit) => {
  const samples = writtenBy(commit).filter(([name]) => name !== 'backup.json');

  it('is read, and keeps its fields, so that the release can read it again', () => {
    for (const [name, value] of samples) {
      const decoded = decode(FORMATS[name]!, value, name);
      // The first release stored the authority's key as text.
      const { key: _, ...withoutKey } = value;
      expect(decoded).toMatchObject(commit === '546ee18' ? withoutKey : value);
      expect(decode(FORMATS[name]!, decoded, name)).toEqual(decoded);
    }
  });

  it('keeps fields that no release knows yet', () => {
    for (const [name, value] of samples.filter(([one]) => FORMATS[one]!.schema.properties))
      expect(decode(FORMATS[name]!, { ...value, later: [1] }, name)).toHaveProperty('later', [1]);
  });

  it('is refused as newer, not as damaged, with a later version', () => {
    for (const [name, value] of samples) {
      const { version, versionField = 'format' } = FORMATS[name]!;
      const text = JSON.stringify({ ...value, [versionField]: version + 1 });
      expect(() => decodeIfSound(FORMATS[name]!, text, name)).toThrow(
        expect.objectContaining({
          code: 'newer-release',
          message: expect.stringContaining(`${name} was written by a newer release`),
        }),
      );
    }
  });

  it('includes a backup whose checksum still matches', () => {
    const [, file] = writtenBy(commit).find(([name]) => name === 'backup.json');
    expect(decodeInfo(Buffer.from(JSON.stringify(file)), 'backup.json')).toEqual(file.backup);
  });
});

describe('the documents of the first release', () => {
  const record = first('GROUP_RECORD');
  const withMember = (patch: object) =>
    decode(GROUP_RECORD, { ...record, members: { n1: { ...record.members.n1, ...patch } } }, 'it')
      .members['n1'];

  it('get the present names of the fields of a member', () => {
    expect(withMember({ rebuilds: 2, renewal: 'rewind' })).toMatchObject({
      reinitAttempts: 2,
      reinitMethod: 'rewind',
    });
    expect(withMember({ rebuilds: 0, renewal: 'fresh', reinitAttempts: null })).toMatchObject({
      reinitAttempts: 0,
      reinitMethod: 'copy',
    });
    expect(withMember({ renewal: 'rewind', reinitMethod: 'copy' })).toMatchObject({
      reinitMethod: 'copy',
    });
  });

  it('may have a goal that this release does not know, but no known goal that is incomplete', () => {
    expect(withMember({ goal: { kind: 'hibernate' } })?.goal).toEqual({ kind: 'hibernate' });
    expect(() => withMember({ goal: { kind: 'drain' } })).toThrow(
      'members.n1.goal.patient must be true or false',
    );
  });

  it('go on admitting clients without TLS where that makes a difference', () => {
    const cluster = first('CLUSTER');
    const requireTls = (address: string) => {
      const spec = { ...cluster.spec, hosts: { h1: { name: 'h1', address, port: 7400 } } };
      return decode(CLUSTER, { ...cluster, spec }, 'it').spec.groups['main']?.requireTls;
    };
    expect([requireTls('10.0.0.1'), requireTls('127.0.0.1')]).toEqual([false, true]);
  });

  it("have the authority's key without encryption", () => {
    expect(decode(AUTHORITY, first('AUTHORITY'), 'it').key).toEqual({ [UNSEALED]: 'PEM' });
  });

  it('give a complete status', () => {
    const { agents, groups, endpoints } = decode(STATUS, first('STATUS'), 'it');
    for (const { state, release } of agents)
      expect(release).toBe(state === 'leader' ? '0.1.0' : null);
    expect(groups[0]).toMatchObject({ routers: [], endpoints });
    expect(groups[0]!.members[0]).toMatchObject({ problems: [], release: null });
  });

  it('name detached members as parted ones', () => {
    const parted = [{ group: 'main', member: 's1' }];
    expect(decodeAnswer('GET /v1/here', { document: null, parted }, 'h1')).toMatchObject({
      detached: parted,
    });
  });
});

it('does not take a host with the name "format" for a version', () => {
  const agents = { format: { address: '10.0.0.1', port: 7400 } };
  expect(decode(AGENTS, agents, 'it')).toBe(agents);
});

it.each([
  '',
  '{"restarts":0,"incarnation":1,"astr',
  'null',
  '[]',
  '{}',
  '{"restarts":0,"incarnation":1,"astray":"1"}',
])('says that %j is damaged', async (text) => {
  await expect(async () => decodeText(RUNTIME, text, 'runtime.json')).rejects.toEqual(
    errorWith('state-corrupt', 'runtime.json is damaged'),
  );
});
