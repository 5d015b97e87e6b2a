/** The cluster of the production guide on three machines whose disks fill, under pgbench. */
import { readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { afterAll, afterEach, beforeAll, describe, expect, test } from 'vitest';
import { upAndJoin } from '../chaos/machines/join.ts';
import { Lab, whyNoLab } from '../chaos/machines/lab.ts';
import type { Machine } from '../chaos/machines/machine.ts';
import type { GroupStatus, StatusDocument } from '../src/model/api.ts';
import { ROOT } from './support/built.ts';
import { runProgram } from './support/program.ts';

const MEMBERS = ['n1', 'n2', 'n3'];
const WAIT = { timeout: 120_000, interval: 2_000 };
const TEST_MS = 600_000;

/** pgbench prints the id once the commit has been acknowledged. Each row takes a page. */
const SCRIPT = `\\set id random(1, 9000000000000000000)
insert into written values (:id, repeat('x', 1000));
\\shell echo acknowledged :id
`;
/** pgbench ends at its first error. */
const LOAD = 'while :; do pgbench -n -R 3 -T 3600 -f "$0" "$1" 2>&1; sleep 1; done';
/** The servers write meanwhile, so the space is taken in several steps. */
const FILL = `touch filler; for step in $(seq 40); do
  free=$(stat --file-system --format %a .); [ "$free" -gt 0 ] || break
  fallocate -o $(stat --format %s filler) -l $(((free + 1) / 2 * 4096)) filler
done; true`;
const SWITCH_WAL = "select pg_logical_emit_message(false, 'x', 'x'), pg_switch_wal()";

const hasPgbench = (await runProgram('pgbench', ['--version'])).code === 0;
const obstacle = (await whyNoLab()) ?? (hasPgbench ? null : 'pgbench is not installed');

describe.skipIf(obstacle !== null)(`full disks${obstacle ? ` (skipped: ${obstacle})` : ''}`, () => {
  let lab: Lab;
  let manifest: string;
  const routers = new Map<string, string>();
  const printed = new Map<string, string>();
  const folders = new Map<string, string>();

  const machineOf = (member: string): Machine => lab.machine(member.replace('n', 'db'));
  async function run(member: string, ...command: string[]): Promise<string> {
    const { code, stdout, stderr } = await machineOf(member).run(command);
    if (code !== 0) throw new Error(`${command.join(' ')} ended with ${code}: ${stdout}${stderr}`);
    return stdout.trim();
  }
  const onEach = (members: string[], code: string): Promise<string[]> =>
    Promise.all(members.map((member) => run(member, 'sh', '-c', code)));
  const fill = (...members: string[]): Promise<unknown> => onEach(members, FILL);
  const free = (...members: string[]): Promise<unknown> =>
    onEach(members, 'truncate --size -200M filler');
  const ask = (member: string, sql: string): Promise<string> =>
    run(member, 'psql', '-XAtq', '-c', sql, routers.get(member)!.replace(':6432', ':5433'));
  const group = async (): Promise<GroupStatus> =>
    (JSON.parse(await run('n1', 'pgorbit', 'status', '--json')) as StatusDocument).groups[0]!;
  const primary = async (): Promise<string> => (await group()).primary ?? '';
  const acknowledged = (member: string): string[] =>
    printed.get(member)?.match(/(?<=acknowledged )\d+(?=\n)/g) ?? [];
  /** A new copy has another folder. */
  const folderOf = (member: string): Promise<string> =>
    run(member, 'sh', '-c', 'stat --format "%i %w" pgorbit/shop/*/members/main/*/storage*/data');
  const events = async (): Promise<string> =>
    (await onEach(MEMBERS, 'cat pgorbit/shop/*/agent/events.jsonl')).join('\n');

  async function expectCommits(): Promise<void> {
    for (const member of MEMBERS) {
      const before = acknowledged(member).length;
      await expect
        .poll(() => acknowledged(member).length, { ...WAIT, interval: 100 })
        .toBeGreaterThan(before);
    }
  }

  async function expectRecovery(): Promise<void> {
    await expectCommits();
    await expect.poll(() => run('n1', 'pgorbit', 'status', '--check'), WAIT).toContain('healthy');
    const ids = MEMBERS.flatMap(acknowledged);
    for (const member of MEMBERS) {
      const missing = async (): Promise<string[]> => {
        const stored = new Set((await ask(member, 'select id from written')).split('\n'));
        return ids.filter((id) => !stored.has(id));
      };
      await expect.poll(missing, WAIT).toEqual([]);
      expect(await folderOf(member)).toBe(folders.get(member));
    }
  }

  /** Uses up the primary's WAL segments, until it panics. */
  async function crash(member: string): Promise<void> {
    const switchWal = (): Promise<string> => ask(member, SWITCH_WAL).catch(String);
    await expect.poll(switchWal, { ...WAIT, interval: 10 }).toContain('ended with');
  }

  async function change(from: string, to: string): Promise<void> {
    await writeFile(manifest, (await readFile(manifest, 'utf8')).replace(from, to));
    await run('n1', 'pgorbit', 'up', manifest, '--yes');
  }

  beforeAll(async () => {
    lab = await Lab.create({ machines: ['db1', 'db2', 'db3'], diskSize: '2G' });
    const guide = await readFile(join(ROOT, 'docs/guide/production.md'), 'utf8');
    manifest = join(lab.shared, 'shop.yaml');
    const yaml = /```yaml\n([^]*?)```/.exec(guide)![1]!;
    // The machines have neither Debian 13's PostgreSQL nor a mounted folder for the backups.
    await writeFile(
      manifest,
      yaml.replace(/^engine: .*/m, 'engine: { version: 18 }').replace('/mnt/backups', lab.shared),
    );
    const script = join(lab.shared, 'insert.sql');
    await writeFile(script, SCRIPT);
    await upAndJoin({ h1: machineOf('n1'), h2: machineOf('n2'), h3: machineOf('n3') }, manifest);
    for (const member of MEMBERS) {
      const uri = await run(member, 'pgorbit', 'uri');
      routers.set(member, uri.replace(/db\d\.lab/, machineOf(member).hostname));
      folders.set(member, await folderOf(member));
    }
    await ask('n1', 'create table written (id int8, filler text) with (fillfactor = 10)');
    for (const member of MEMBERS)
      machineOf(member)
        .start(['sh', '-c', LOAD, script, routers.get(member)!])
        .child.stdout!.on('data', (text: string) =>
          printed.set(member, (printed.get(member) ?? '') + text),
        );
  }, TEST_MS);

  afterEach(async ({ task }) => {
    if (task.result?.state === 'fail')
      console.error(
        await events(),
        [...printed.values()].map((text) => text.slice(-500)),
      );
  });
  afterAll(() => lab?.destroy(), TEST_MS);

  test(
    'a full primary hands over, and follows when it has room',
    async () => {
      await expectCommits();
      await ask('n1', 'create unlogged table carts as select 1 i');
      await fill('n1');
      await expect.poll(primary, WAIT).toMatch(/n[23]/);
      expect(await events()).toMatch(
        /empties the unlogged tables and sequences postgres.public.carts/,
      );
      await expectCommits();
      expect(await run('n1', 'pgorbit', 'status')).toMatch(
        /n1: the disk is full.*other files.*tables/,
      );
      await free('n1');
      await expectRecovery();
    },
    TEST_MS,
  );

  test(
    'full replicas keep their data',
    async () => {
      const before = await primary();
      const replicas = MEMBERS.filter((member) => member !== before);
      await fill(...replicas);
      for (let segment = 0; segment < 3; segment += 1) await ask(before, SWITCH_WAL);
      await expect.poll(events, WAIT).toContain('although too few voters have received its WAL');
      await free(...replicas);
      await expectRecovery();
      expect(await primary()).toBe(before);
    },
    TEST_MS,
  );

  test(
    'nobody changes roles if all are full, and agents can start',
    async () => {
      const before = await primary();
      await fill(...MEMBERS);
      await crash(before);
      await expect.poll(events, WAIT).toContain('although its disk is full');
      expect(await events()).not.toContain('agent-restarted');
      // The first command on a machine that has joined creates this folder.
      await run('n3', 'rm', '-r', 'pgorbit/shop/admin');
      await fill(...MEMBERS);
      expect(await run('n3', 'pgorbit', 'status')).toContain('n3: the disk is full');
      const replica = before === 'n1' ? 'n2' : 'n1';
      const [agent] = await onEach([replica], 'cat pgorbit/shop/*/agent/agent.pid');
      await onEach([replica], `kill -KILL ${(JSON.parse(agent!) as { pid: number }).pid}`);
      await expect.poll(events, WAIT).toContain('agent-restarted');
      await expect.poll(async () => (await group()).reason, WAIT).toContain('is full');
      await free(...MEMBERS);
      await expectRecovery();
      expect(await primary()).toBe(before);
    },
    TEST_MS,
  );

  test(
    'a primary that has panicked is replaced, and waits for room to be rewound',
    async () => {
      const before = await primary();
      // The pause keeps it from handing over before its panic.
      await run(before, 'pgorbit', 'pause');
      await fill(before);
      await crash(before);
      await run(before, 'pgorbit', 'resume');
      await expect.poll(events, WAIT).toContain(`${before}: it keeps its data, and waits for`);
      await expectCommits();
      await free(before);
      await expectRecovery();
    },
    TEST_MS,
  );

  test(
    'the hint helps an old primary whose own files leave no room for its rewind',
    async () => {
      const before = await primary();
      await run(before, 'pgorbit', 'pause');
      await fill(before);
      await onEach([before], 'mv filler pgorbit/shop/*/members/main/*/storage/data/pg_wal');
      await crash(before);
      await run(before, 'pgorbit', 'resume');
      await expect
        .poll(() => run(before, 'pgorbit', 'status'), WAIT)
        .toContain(`pgorbit reinit ${before} --accept-loss`);
      await expect(run(before, 'pgorbit', 'reinit', before)).rejects.toThrow('does not fit');
      await run(before, 'pgorbit', 'reinit', before, '--accept-loss');
      await expect.poll(async () => (await group()).state, WAIT).toBe('healthy');
      folders.set(before, await folderOf(before));
      await expectRecovery();
    },
    TEST_MS,
  );

  test(
    'a switchover on the full machine loses no asynchronous commit',
    async () => {
      await change('storage: local', '$&\n    commit: async\n    failover: manual');
      const before = await primary();
      // With a new segment, the server does not panic before the switchover.
      await ask(before, SWITCH_WAL);
      await expectCommits();
      await fill(before);
      await expect.poll(events, WAIT).toContain('disk is full: failover is manual');
      await run(before, 'pgorbit', 'switchover');
      const successor = await primary();
      expect(successor).not.toBe(before);
      // A change takes effect at once, but its command waits until the cluster is healthy.
      const setting = machineOf(before).cli('set', 'max_slot_wal_keep_size=1GB');
      await expect.poll(() => ask(successor, 'show max_slot_wal_keep_size'), WAIT).toBe('1GB');
      await free(before);
      expect(await setting).toMatchObject({ code: 0 });
      await expectRecovery();
    },
    TEST_MS,
  );
});
