import { describe, expect, it } from 'vitest';
import type { ClusterSpec, MemberSpec } from '../model/spec.ts';
import { demoManifest } from './demo.ts';
import { diffSpecs, formatChanges } from './diff.ts';
import { loadManifest } from './load.ts';
import { needsRestart } from './restart.ts';
import { memberSpec } from '../decide/group/testing/build.ts';

function demo(change: (spec: ClusterSpec) => void = () => undefined): ClusterSpec {
  const loaded = loadManifest(demoManifest({ volumePath: '/srv/volume' }), {
    file: 'demo',
    baseDir: '/',
  });
  if (!loaded.ok) throw new Error('the demo does not load');
  change(loaded.spec);
  return loaded.spec;
}

const lines = (before: ClusterSpec | null, after: ClusterSpec, running?: number): string[] =>
  formatChanges(diffSpecs(before, after, running))
    .split('\n')
    .slice(0, -1);

/**
 * Checks that exactly one change is found and that it is refused. Returns the first line of its
 * text.
 */
function refused(
  change: (spec: ClusterSpec) => void,
  before: (spec: ClusterSpec) => void = () => undefined,
): string {
  const changes = diffSpecs(demo(before), demo(change));
  expect(changes).toHaveLength(1);
  expect(changes[0]!.refused?.reason).toMatch(/\w/);
  expect(changes[0]!.refused?.instead).toMatch(/\w/);
  return formatChanges(changes).split('\n')[0]!;
}

type Edit = (spec: ClusterSpec) => void;
/** Returns a factory for edits that assign values to one part of the spec. */
const editsOf =
  <T extends object>(part: (spec: ClusterSpec) => T) =>
  (values: Partial<T>): Edit =>
  (spec) =>
    void Object.assign(part(spec), values);
const cluster = editsOf((s) => s);
const host = editsOf((s) => s.hosts['h1']!);
const volume = editsOf((s) => s.volumes['main']!);
const group = editsOf((s) => s.groups['main']!);
const member = (name: string, values: Partial<MemberSpec>) =>
  editsOf((s) => s.groups['main']!.members[name]!)(values);
const sized = (gb: number) => volume({ size: gb * 1024 ** 3 });
const driver = (name: 'btrfs' | 'reflink') => volume({ driver: name });
const version = (major: number) => editsOf((s) => s.engine)({ version: major });

describe('the differences between a cluster and a manifest', () => {
  it('contain everything if there is no cluster yet', () => {
    expect(lines(null, demo())).toEqual([
      '+ cluster demo',
      '+ host h1 (127.0.0.1)',
      '+ host h2 (127.0.0.1)',
      '+ host h3 (127.0.0.1)',
      '+ volume main (/srv/volume, driver auto)',
      '+ group main (shared storage on main, commit async)',
      '+ member n1 (primary on h1)',
      '+ member n2 (replica on h2)',
      '+ member n3 (replica on h3)',
    ]);
  });

  it('are empty for the same manifest', () => {
    expect(diffSpecs(demo(), demo())).toEqual([]);
  });

  it('contain added and removed members, hosts and volumes', () => {
    const after = demo((s) => {
      s.groups['main']!.members['n4'] = memberSpec('n4', {
        host: 'h4',
        role: 'replica',
        port: 5433,
      });
      delete s.groups['main']!.members['n3'];
      s.hosts['h4'] = { name: 'h4', address: '10.0.0.4', port: null };
      delete s.hosts['h3'];
      s.volumes['b'] = { name: 'b', path: '/b', driver: 'btrfs', size: 10 * 1024 ** 3 };
    });
    expect(lines(demo(), after)).toEqual([
      '+ host h4 (10.0.0.4)',
      '- host h3 (127.0.0.1)',
      '+ volume b (/b, driver btrfs, 10GB)',
      '+ member n4 (replica on h4, port 5433)',
      '- member n3',
    ]);
  });

  it('contain the source of a standby and the rate limit of its copy', () => {
    const standby = (source: string | null, rate: number | null) =>
      member('n3', { role: 'standby', source, rate });
    expect(lines(demo(standby(null, null)), demo(standby('n2', 50 * 1024 ** 2)))).toEqual([
      '~ member n3: source primary → n2',
      '~ member n3: rate unlimited → 50MB/s',
    ]);
  });

  it('contain settings, and whether they need a restart', () => {
    const after = demo((s) => {
      s.groups['main']!.settings = { shared_buffers: '256MB', work_mem: '8MB' };
      Object.assign(s.groups['main']!, {
        failover: 'manual',
        recloneAbove: 0.5,
        checkpoint: 'spread',
        commit: 'quorum',
      });
    });
    expect(
      lines(
        demo((s) => (s.groups['main']!.settings['jit'] = 'off')),
        after,
      ),
    ).toEqual([
      '~ group main: commit async → quorum',
      '~ group main: failover automatic → manual',
      '~ group main: reclone_above 25% → 50%',
      '~ group main: checkpoint fast → spread',
      '~ group main: shared_buffers 128MB → 256MB (restart)',
      '~ group main: jit off → (default) (reload)',
      '~ group main: work_mem (default) → 8MB (reload)',
    ]);
  });

  it('contain times and limits of a group, which can all be changed in a running cluster', () => {
    const after = demo((s) => {
      const main = s.groups['main']!;
      Object.assign(main, {
        electionTimeoutMs: 2000,
        electionDelayMs: 90_000,
        preferredPrimary: 'n2',
        membershipTimeoutMs: 1500,
        joinLagBytes: 0,
        electableLagBytes: 1024,
        withoutMajority: 'run',
        requireTls: false,
      });
      main.logger = {
        purge: false,
        purgeEveryMs: 100,
        keepBytes: 2 ** 31,
        keepMs: 0,
        maxBytes: 2 ** 34,
        sendTimeoutMs: 1000,
        packetBytes: 8192,
      };
    });
    expect(lines(demo(), after)).toEqual(
      [
        'election_timeout 5s → 2s',
        'election_delay 0s → 90s',
        'preferred_primary none → n2',
        'membership_timeout 1min → 1500ms',
        'join_lag 16MB → 0kB',
        'electable_lag 16MB → 1kB',
        'without_majority stop → run',
        'require_tls true → false',
        'logger.purge true → false',
        'logger.purge_every 10s → 100ms',
        'logger.keep 1GB → 2GB',
        'logger.keep_for 15min → 0s',
        'logger.limit 8GB → 16GB',
        'logger.send_timeout 1min → 1s',
        'logger.packet 128kB → 8kB',
      ].map((change) => `~ group main: ${change}`),
    );
  });

  it('contain the settings of the archive, which can all be changed in a running cluster', () => {
    const archive = { to: '/a', source: null, flushMs: 1000, hosts: null };
    expect(lines(demo(), demo(group({ archive })))).toEqual(['~ group main: archive.to none → /a']);
    expect(lines(demo(group({ archive })), demo(group({ archive: null })))).toEqual([
      '~ group main: archive.to /a → none',
    ]);
    expect(
      lines(
        demo(group({ archive })),
        demo(
          group({ archive: { to: '/b', source: 'replica', flushMs: 500, hosts: ['h2', 'h3'] } }),
        ),
      ),
    ).toEqual(
      [
        'archive.to /a → /b',
        'archive.source automatic → replica',
        'archive.flush 1s → 500ms',
        'archive.hosts all → h2, h3',
      ].map((change) => `~ group main: ${change}`),
    );
  });

  it('need a switchover for another primary, and a restart for another port', () => {
    const after = demo((s) => {
      s.groups['main']!.members['n1']!.role = 'replica';
      s.groups['main']!.members['n2']!.role = 'primary';
      s.groups['main']!.members['n3']!.port = 5499;
    });
    expect(lines(demo(), after)).toEqual([
      '~ member n1: role primary → replica (switchover)',
      '~ member n2: role replica → primary (switchover)',
      '~ member n3: port automatic → 5499 (restart)',
    ]);
    expect(lines(demo(member('n3', { port: 5499 })), demo())).toEqual([]);
  });

  it('refuse to move a volume to another host', () => {
    const on = (name: string) => volume({ host: name });
    expect(refused(on('h2'), on('h1'))).toContain('volume main: host h1 → h2');
    expect(refused(on('h2'))).toContain('volume main: host none → h2');
  });

  it('contain the new size of a volume, which may only grow', () => {
    expect(lines(demo(sized(10)), demo(sized(20)))).toEqual(['~ volume main: size 10GB → 20GB']);
    expect(refused(sized(10), sized(20))).toBe('~ volume main: size 20GB → 10GB (refused)');
    expect(refused(sized(10))).toBe('~ volume main: size that of the file system → 10GB (refused)');
  });
});

describe('a change that is impossible in a running cluster is refused', () => {
  it.each<[string, (s: ClusterSpec) => void]>([
    ['~ cluster demo: name demo → shop (refused)', cluster({ cluster: 'shop' })],
    ['~ group main: storage shared → local (refused)', group({ storage: 'local', volume: null })],
    ['~ group main: volume main → b (refused)', group({ volume: 'b' })],
    ['~ volume main: path /srv/volume → /other (refused)', volume({ path: '/other' })],
    ['~ host h1: address 127.0.0.1 → 10.0.0.1 (refused)', host({ address: '10.0.0.1' })],
    ['~ host h1: port automatic → 7000 (refused)', host({ port: 7000 })],
    ['~ member n2: host h2 → h3 (refused)', member('n2', { host: 'h3' })],
    ['~ member n2: role replica → standby (refused)', member('n2', { role: 'standby' })],
    ["~ member n2: path the agent's home → /srv/n2 (refused)", member('n2', { path: '/srv/n2' })],
    ["~ member n2: volume the group's → far (refused)", member('n2', { volume: 'far' })],
    [
      '- member n1 (primary, refused)',
      (s) => {
        delete s.groups['main']!.members['n1'];
      },
    ],
    ['- group main (3 members, refused)', cluster({ groups: {} })],
  ])('%s', (line, change) => expect(refused(change)).toBe(line));

  it('changing a driver that was set explicitly', () => {
    expect(refused(driver('reflink'), driver('btrfs'))).toBe(
      '~ volume main: driver btrfs → reflink (refused)',
    );
    expect(lines(demo(), demo(driver('btrfs')))).toEqual(['~ volume main: driver auto → btrfs']);
  });

  it('changing the major version of PostgreSQL', () => {
    expect(refused(version(18), version(17))).toBe('~ engine postgres: version 17 → 18 (refused)');
    expect(lines(demo(), demo(version(18)), 18)).toEqual([]);
    expect(lines(demo(), demo(version(18)), 17)[0]).toBe(
      '~ engine postgres: version 17 → 18 (refused)',
    );
    expect(lines(demo(version(18)), demo(), 18)).toEqual([]);
  });

  it('adding or changing standby_of, although it may be removed', () => {
    const of = (standbyOf: string) => cluster({ standbyOf });
    expect(refused(of('shop'))).toMatch(/standby_of none → shop/);
    expect(refused(of('shop'), of('store'))).toMatch(/standby_of store → shop/);
    expect(lines(demo(of('shop')), demo())).toEqual([]);
    expect(lines(demo(of('shop')), demo(of('shop')))).toEqual([]);
  });

  it('with the reason and an alternative', () => {
    expect(lines(demo(), demo(member('n2', { host: 'h3' })))).toEqual([
      '~ member n2: host h2 → h3 (refused)',
      '    a member cannot move to another host',
      '    instead: restore `host: h2`, add a member with another name on h3, and remove n2 once the new member is streaming',
    ]);
  });
});

describe('needsRestart', () => {
  it('depends on the version', () => {
    expect(
      ['shared_buffers', 'MAX_CONNECTIONS', 'io_method', 'work_mem', 'constructor'].map((n) =>
        needsRestart(n, 18),
      ),
    ).toEqual([true, true, true, false, false]);
    expect(
      [15, 17, 18, null].map((major) => needsRestart('autovacuum_max_workers', major)),
    ).toEqual([true, true, false, true]);
  });
});
