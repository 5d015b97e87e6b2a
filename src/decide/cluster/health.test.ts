import { expect, it, describe } from 'vitest';
import { failedMembers, missing, pendingRestarts, unarchivedTimelines } from './health.ts';
import { groupStatus, memberStatus, statusDocument, twoMembers } from './testing/specs.ts';
import type { GroupStatus, MemberStatus } from '../../model/api.ts';
import { running } from '../../model/operation.ts';

const base = twoMembers();
const missingWith = (members: MemberStatus[], patch: Partial<GroupStatus> = {}): string[] =>
  missing(statusDocument([groupStatus('main', members, patch)]), base);

describe('the list of what a cluster lacks to be healthy', () => {
  const up = [memberStatus('n1', { role: 'primary', state: 'running' }), memberStatus('n2')];

  it('is empty if all members are healthy', () => {
    expect(missingWith(up)).toEqual([]);
  });

  it('names members that are absent, not ready, or not yet removed', () => {
    expect(missing(statusDocument([]), base)).toEqual(['group main is not known yet']);
    expect(missingWith(up.slice(0, 1))).toEqual(['n2 has not been created yet']);
    expect(
      missingWith([up[0]!, memberStatus('n2', { state: 'attaching', step: 'cloning n1' })]),
    ).toEqual(['n2 is attaching (cloning n1)']);
    expect(missingWith([...up, memberStatus('n3')])).toEqual(['n3 is being removed']);
    expect(missingWith(up, { state: 'down', reason: 'why' })).toEqual(['group main is down: why']);
  });

  it('includes an archiver that has not shown yet that it works', () => {
    const archive = (state: string) => ({ archive: { state } as GroupStatus['archive'] });
    expect(missingWith(up, archive('starting'))).toEqual([
      'the archiver of group main is starting',
    ]);
    expect(missingWith(up, archive('streaming'))).toEqual([]);
  });

  it('is complemented by unarchivedTimelines(), which names an archive on a former timeline', () => {
    const members = [memberStatus('n1', { role: 'primary', state: 'running', timeline: 2 })];
    const listed = (archive: object | null) =>
      unarchivedTimelines(
        statusDocument([
          groupStatus('main', members, { archive: archive as GroupStatus['archive'] }),
        ]),
      );
    expect(listed({ state: 'streaming', timeline: 1 })).toEqual([
      'timeline 2 of group main is not archived yet',
    ]);
    expect(listed({ state: 'streaming', timeline: 2 })).toEqual([]);
    expect(listed(null)).toEqual([]);
  });

  it('includes a primary that still streams as a standby', () => {
    expect(
      missingWith([memberStatus('n1', { role: 'primary', state: 'streaming' }), up[1]!]),
    ).toHaveLength(1);
  });

  it('is complemented by pendingRestarts(), which names members that need a restart', () => {
    expect(
      pendingRestarts(
        groupStatus('main', [up[0]!, memberStatus('n2', { pendingRestart: ['shared_buffers'] })]),
      ),
    ).toEqual([{ member: 'n2', settings: ['shared_buffers'] }]);
  });
});

it('a member that is being recloned has failed only if it reports an error', () => {
  const error = { code: 'postgres-failed', message: 'it has crashed' } as const;
  const failed = (patch: Partial<MemberStatus>): string[] => {
    const members = [memberStatus('n2', patch), memberStatus('n3', { state: 'stopped' })];
    const group = groupStatus('main', members);
    const reclone = running({ id: 'r', kind: 'reclone', group: 'main', subject: 'n2' });
    return failedMembers({ ...statusDocument([group]), operations: [reclone] }, group);
  };
  expect(failed({ state: 'attaching' })).toEqual(['n3']);
  expect(failed({ state: 'failed', error })).toEqual(['n2', 'n3']);
});
