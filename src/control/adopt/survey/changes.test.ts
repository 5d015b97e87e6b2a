import { expect, test } from 'vitest';
import { parseManifest } from '../../change/manifest.ts';
import { planAccess } from './access.ts';
import { configurationOf, missedChanges } from './changes.ts';
import { defaultTopology } from './manifest.ts';
import { onlyGroup, planManifest } from './plan.ts';
import { linesOf } from './rule-files.ts';

const [APP, OPS] = ['host all app all md5', 'host all ops 10.0.0.0/8 md5'];
const FIRST = { set: { work_mem: '8MB' } as Record<string, string>, hba: [APP, OPS], ident: '' };

/** The configuration of a source, and the group that an adoption makes of it. */
function source(changes: Partial<typeof FIRST> = {}) {
  const { set, hba, ident } = { ...FIRST, ...changes };
  const settings = new Map(
    Object.entries(set).map(([name, value]) => [name, { value, isSet: true }]),
  );
  const access = planAccess(linesOf(hba.join('\n')), linesOf(ident));
  const { manifest } = planManifest({
    base: parseManifest({ text: defaultTopology('c'), shown: 'm', source: null, baseDir: '/' }),
    cluster: 'c',
    facts: { major: 17, checksums: true, walSegmentBytes: 16 * 1024 ** 2 },
    settings,
    access,
  });
  return { configuration: configurationOf(17, settings, access), group: onlyGroup(manifest) };
}
const first = source();
const missed = (changes: Partial<typeof FIRST>, group = first.group): string[] =>
  missedChanges(first.configuration, source(changes).configuration, group);

test.each<[Partial<typeof FIRST>, string[]]>([
  [{ set: { work_mem: '9MB' } }, ['work_mem is "9MB" there, and "8MB" in the manifest']],
  [
    { set: { jit: 'off' } },
    [
      'jit is "off" there, and not set in the manifest',
      'work_mem is not set there, and "8MB" in the manifest',
    ],
  ],
  [{ hba: ['host all x all reject', APP, OPS] }, ['pg_hba.conf has gained: host all x all reject']],
  [{ hba: [APP] }, [`pg_hba.conf has lost: ${OPS}`]],
  [{ hba: [OPS, APP] }, ['pg_hba.conf has its lines in another order']],
  [{ ident: 'os ann app' }, ['pg_ident.conf has gained: os ann app']],
])('the change %j is reported until the manifest has it', (changes, lines) => {
  expect(missed(changes)).toEqual(lines);
  expect(missed(changes, source(changes).group)).toEqual([]);
});

test("what stays behind, and the user's own values, are no changes", () => {
  const left = { port: '1', cluster_name: 'b', archive_command: 'cp', primary_conninfo: 'host=a' };
  // These differ between the nodes of Patroni.
  const ofNode = `listen_addresses data_directory config_file hba_file ident_file primary_slot_name
    synchronous_standby_names recovery_target recovery_target_lsn recovery_target_name
    recovery_target_time recovery_target_xid recovery_target_timeline`.split(/\s+/);
  const set = { ...FIRST.set, ...left, ...Object.fromEntries(ofNode.map((name) => [name, ''])) };
  expect(missed({ set, hba: ['local all all peer', APP, OPS] })).toEqual([]);
  expect(missed({}, { ...first.group, settings: { work_mem: '1GB' }, hba: [] })).toEqual([]);
});

test('a new secret is reported, but not shown', () => {
  const lines = missed({
    set: { ...FIRST.set, 'app.token': 'hunter2' },
    hba: [APP, OPS, 'host all all all ldap ldapbindpasswd=hunter2'],
  }).join('\n');
  expect(lines).toMatch(/app\.token.*ldapbindpasswd/s);
  expect(lines).not.toContain('hunter2');
});
