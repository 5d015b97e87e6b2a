/**
 * A step of `npm run test:release`. It follows the production guide on the machines of machines.sh,
 * from the package. Then it upgrades the package, reboots each machine, and removes everything.
 */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { mkdir, mkdtemp, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import type { StatusDocument } from '../../src/model/api.ts';
import { until } from '../../src/system/wait.ts';
import { piecesOf } from '../manual/page.ts';
import { ROOT } from '../support/built.ts';
import { cleanUpAll, cleanUpWith } from '../support/cleanup.ts';
import { nodeLicenseOptions } from '../support/node-license.ts';
import { mustRun, runProgram, startProgram } from '../support/program.ts';

const SCRIPT = join(ROOT, 'test/debian/machines.sh');
const ALL = [1, 2, 3];
const LAB = await mkdtemp('/var/tmp/pgorbit-debian-');
const env = { IMAGE: join(ROOT, '.cache/debian'), ...process.env, LAB };
const options = { env, timeoutMs: 900_000 };

const lab = async (...args: (string | number)[]) =>
  (await mustRun(SCRIPT, args.map(String), options)).stdout.trim();
const on = (n: number, code: string) => lab('on', n, code);
const everywhere = (code: string) => Promise.all(ALL.map((n) => on(n, code)));
const succeeds = async (n: number, code: string) =>
  (await runProgram(SCRIPT, ['on', String(n), code], options)).code === 0;
const unit = (n: number) => `pgorbit-shop-h${n}.service`;
const status = async () => JSON.parse(await on(1, 'pgorbit status --json')) as StatusDocument;
const servers = async () => (await status()).groups[0]!.members.map(({ pid }) => pid);
const query = (sql: string) => on(1, `psql "$(pgorbit uri --user shop)" -Atc "${sql}"`);
const acknowledged: number[] = [];

async function eventually(n: number, code: string) {
  if (!(await until(() => succeeds(n, code), 120_000, 1_000))) await on(n, code);
}
const healthy = () => eventually(1, 'pgorbit status --check');

async function step(title: string, work: () => Promise<unknown>) {
  console.log(`[${Math.round(process.uptime())} s] ${title}`);
  await work();
}

/** Does `work` under clients of all three ports of these machines' routers. */
async function underClients(machines: number[], work: () => Promise<unknown>) {
  const { username, password } = new URL(await on(1, 'pgorbit uri --user shop'));
  const uris = machines.flatMap((n) =>
    [6432, 6433, 6434].map(
      (port) => `postgres://${username}:${password}@10.84.0.${n}:${port}/shop`,
    ),
  );
  const program = [process.execPath, join(ROOT, 'test/debian/clients.mjs')];
  const clients = startProgram(SCRIPT, ['outside', ...program, ...uris], options);
  await once(clients.child.stderr!, 'data');
  await work().finally(() => clients.stop());
  const { code, stdout, stderr } = await clients.ended;
  assert.equal(code, 0, stderr);
  const met = JSON.parse(stdout);
  assert.deepEqual(met.errors, []);
  acknowledged.push(...met.acknowledged);
  console.log(`  longest pause: ${met.longestPauseMs} ms, reconnections: ${met.reconnects}`);
  return met.reconnects as number;
}

/** Nothing of pgorbit may belong to a login session. */
async function assertInUnits() {
  for (const n of ALL) {
    await on(n, `systemctl is-active ${unit(n)}`);
    const listed = `ps -eww -o cgroup:200,args | grep -E '[p]gorbit-(keeper|watchdog)|[m]ain[.]js'`;
    await eventually(n, `${listed} | grep router && ! ${listed} | grep -v /${unit(n)}`);
  }
}

async function makePackages() {
  const args = ['--only', 'deb', '--quick', '--out', join(LAB, 'shared')];
  args.push(...nodeLicenseOptions(LAB));
  for (const revision of ['1', '2'])
    await mustRun('npm', ['run', 'package', '--', ...args, '--revision', revision], { cwd: ROOT });
  await everywhere('cp /mnt/pgorbit_*-1_*.deb . && mkdir -p /mnt/backups');
}

async function followGuide() {
  const pieces = piecesOf('docs/guide/production.md');
  const manifest = pieces.findIndex(({ language }) => language === 'yaml');
  for (const [i, { text }] of pieces.entries()) {
    // test/manual replaces a machine.
    if (text.includes('host replace')) break;
    if (i < manifest || text.includes('install-service')) await everywhere(text);
    else if (i === manifest) {
      await writeFile(join(LAB, 'shared/shop.yaml'), text);
      await on(1, 'cp /mnt/shop.yaml .');
    } else if (text.startsWith('pgorbit up')) {
      const joins = [2, 3].map(async (n) => {
        const printed = `grep -A3 'host h${n} join' /mnt/up | grep -om1 'pgorbit agent --join [^ ]*'`;
        await eventually(n, `grep 'wait for .* to join' /mnt/up`);
        await on(n, await on(n, printed));
      });
      await Promise.all([on(1, `set -o pipefail; ${text} 2>&1 | tee /mnt/up`), ...joins]);
    } else await on(1, text);
  }
  await query('create table orders (id serial primary key)');
}

try {
  await mkdir(join(ROOT, '.cache'), { recursive: true });
  await step('make the machines', async () => {
    cleanUpWith(async () => void (await lab('destroy')));
    await lab('image');
    await lab('create');
  });
  await step('make the packages', makePackages);
  await step('follow the guide', followGuide);

  await step("check PostgreSQL's build, sizing, backups, monitoring and the units", async () => {
    await everywhere('! command -v node && test -d /var/lib/pgorbit/shop && man -w pgorbit');
    assert.match(await query('select version()'), /PostgreSQL 17.*Debian/);
    assert.notEqual(await query('show shared_buffers'), '128MB');
    await eventually(1, 'pgorbit events | grep backup-done');
    await on(2, 'curl -fsS db1.lab:8008/primary');
    await assertInUnits();
  });

  await step('upgrade the package, and restart a unit', async () => {
    const before = await servers();
    await underClients(ALL, async () => {
      for (const n of ALL)
        assert.match(
          await on(n, 'apt-get install -y /mnt/pgorbit_*-2_*.deb && pgorbit up 2>&1'),
          /replace the agent/,
        );
      await on(1, `systemctl restart ${unit(1)}`);
      await on(1, 'pgorbit up');
    });
    assert.deepEqual(await servers(), before);
    await assertInUnits();
  });

  for (const n of ALL)
    await step(`reboot db${n}, which has the primary`, async () => {
      if ((await status()).groups[0]!.primary !== `n${n}`)
        await on(1, `pgorbit switchover --to n${n}`);
      await healthy();
      const others = ALL.filter((one) => one !== n);
      const reconnects = await underClients(others, async () => {
        await lab('halt', n);
        await lab('boot', n);
        await healthy();
      });
      assert.equal(reconnects, 0);
      assert.notEqual((await status()).groups[0]!.primary, `n${n}`);
      assert.match(await on(n, `journalctl -u ${unit(n)}`), /host-stopping/);
    });

  await step('reboot all machines together', async () => {
    await query('create unlogged table kept as select 1');
    await Promise.all(ALL.map((n) => lab('halt', n)));
    await Promise.all(ALL.map((n) => lab('boot', n)));
    await healthy();
    const stored = new Set((await query('table orders')).split('\n').map(Number));
    assert.deepEqual(
      acknowledged.filter((id) => !stored.has(id)),
      [],
    );
    console.log(`  ${acknowledged.length} acknowledged commits are there`);
    assert.equal(await query('table kept'), '1', 'the primary has shut down cleanly');
  });

  await step('stop and start the cluster', async () => {
    await on(1, `pgorbit down && sleep 2 && ! systemctl is-active ${unit(1)} && pgorbit up`);
    await assertInUnits();
  });

  await step('remove the cluster and the package', async () => {
    assert.match(await on(2, '! apt-get remove -y pgorbit 2>&1'), /shop/);
    await on(1, 'pgorbit status --check && pgorbit destroy --yes');
    for (const n of ALL)
      await eventually(
        n,
        `! { systemctl list-units --all --plain 'pgorbit*'; ls -R /etc/systemd; } | grep pgorbit`,
      );
    await everywhere('apt-get purge -y pgorbit && test -d /mnt/backups/shop');
  });
  console.log('Passed.');
} catch (error) {
  console.error(await on(1, 'pgorbit events; pgorbit status').catch(String));
  throw error;
} finally {
  await cleanUpAll();
}
