/**
 * The guide for production on three machines. Their names have no reverse records, and two of them
 * have Debian's line with 127.0.1.1 in /etc/hosts.
 */
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { upAndJoin } from '../chaos/machines/join.ts';
import { Lab, whyNoLab } from '../chaos/machines/lab.ts';
import type { Machine } from '../chaos/machines/machine.ts';
import type { StatusDocument } from '../src/model/api.ts';
import { which } from '../src/volume/command.ts';
import { productionExample } from './support/production-example.ts';
import { startNameServer } from './support/name-server.ts';

const reason =
  (await whyNoLab()) ??
  ((await which('psql', process.env['PATH'] ?? '')) === null ? 'there is no psql' : null);
/** Each attempt starts a command, which takes the processor from the agents. */
const SOON = { timeout: 90_000, interval: 2_000 };

async function must(machine: Machine, script: string) {
  const { code, stdout, stderr } = await machine.run(['sh', '-ec', script]);
  expect(code, stderr).toBe(0);
  return stdout.trim();
}
const statusOn = async (machine: Machine) =>
  JSON.parse(await must(machine, 'pgorbit status --json')) as StatusDocument;
const groupOn = async (machine: Machine) => (await statusOn(machine)).groups[0]!;
async function healthy(machine: Machine) {
  await expect.poll(() => groupOn(machine), SOON).toMatchObject({ state: 'healthy', reason: '' });
}

describe.skipIf(reason !== null)(
  `three machines with names${reason === null ? '' : ` (skipped: ${reason})`}`,
  { timeout: 300_000 },
  () => {
    let lab: Lab;
    let dns: Awaited<ReturnType<typeof startNameServer>>;
    let [h1, h2, h3] = [] as unknown as [Machine, Machine, Machine];

    beforeAll(async () => {
      lab = await Lab.create({ machines: ['db1', 'db2', 'db3'] });
      [h1, h2, h3] = [lab.machine('db1'), lab.machine('db2'), lab.machine('db3')];
      dns = await startNameServer(lab);
      for (const machine of lab.machines) {
        const own = machine === h3 ? '' : `127.0.1.1 ${machine.hostname}\n`;
        await machine.setEtc('hosts', `127.0.0.1 localhost\n${own}`);
      }
      const manifest = join(lab.shared, 'shop.yaml');
      await writeFile(manifest, productionExample());
      await upAndJoin({ h1, h2, h3 }, manifest);
    }, 300_000);
    afterAll(async () => {
      await dns?.stop();
      await lab?.destroy();
    });

    test('have no name in pg_hba.conf, and verify certificates by name', async () => {
      const rules = await must(
        h1,
        `psql "$(pgorbit uri)" -Atc "select distinct address from pg_hba_file_rules where address is not null"`,
      );
      expect(rules.split('\n').sort()).toEqual(
        [
          h1.address,
          h2.address,
          h3.address,
          '127.0.0.1',
          '127.0.1.1',
          '127.80.71.1',
          '::1',
          'all',
        ].sort(),
      );
      const uri = await must(h3, 'pgorbit uri --member n2');
      expect(uri).toMatch(/@db2\.lab:5433\/postgres\?sslmode=verify-full/);
      expect(await must(h3, `psql '${uri}' -Atc 'select inet_server_addr()'`)).toBe(h2.address);
      expect((await h2.cli('doctor')).stdout).toContain(`also listens on ${h2.address}`);
    });

    test('are managed from a joined machine without a login', async () => {
      expect(await groupOn(h2)).toMatchObject({ state: 'healthy', primary: 'n1' });
      expect(await must(h2, 'pgorbit logs n1 -n 1000')).toContain('ready to accept connections');
      expect(await must(h2, 'pgorbit events')).toContain('host-joined');
      expect(await must(h3, 'pgorbit agent install-service --print 2>&1')).not.toContain('warning');
      expect(await must(h2, 'pgorbit status')).not.toContain('waits for a restart');
      expect(await must(h2, 'pgorbit up --dry-run')).toContain('has only joined');
      expect(await must(h2, 'pgorbit uri --all-hosts')).toMatch(
        /@db2\.lab:6432,db1\.lab:6432,db3\.lab:6432\/postgres\?connect_timeout=5&/,
      );
    });

    test('keep a session whose password has changed, through the router beside the primary', async () => {
      const uri = await must(h2, 'pgorbit uri');
      await must(h2, `psql '${uri}' -c "create role eve login password 'first'"`);
      const admin = await must(h2, 'pgorbit uri --db pgorbit');
      const steps = [
        "alter role eve password 'second'",
        `\\! psql -q '${admin}' -c pause -c resume`,
        'select client_dn from pg_stat_ssl where pid = pg_backend_pid()',
      ].map((step) => `-c "${step}"`);
      const asEve = uri.replace(/\/\/[^@]*@/, '//eve:first@');
      expect(await must(h2, `psql -qAt '${asEve}' ${steps.join(' ')}`)).toBe('/CN=eve');
    });

    test('fail over and come back from a power cut while the name server is silent', async () => {
      await dns.fallSilent();
      await h1.powerCut();
      await expect.poll(async () => (await groupOn(h2)).primary, SOON).toMatch(/^n[23]$/);
      // Each agent checks its router at another moment, and `uri` prefers one that has passed.
      let uri = '';
      await expect
        .poll(async () => (uri = await must(h2, 'pgorbit uri')), SOON)
        .toContain('@db2.lab:6432/');
      await must(h2, `psql '${uri}' -c 'create table t as select 1 as i'`);
      // The change is accepted at once, and ends when h1 is back.
      const setting = h3.run(['pgorbit', 'set', 'work_mem=5MB']);
      await expect.poll(() => must(h2, 'pgorbit set'), SOON).toContain('5MB');
      await h1.boot();
      await must(h1, 'pgorbit agent --background');
      expect(await setting).toMatchObject({ code: 0 });
      await healthy(h1);
      expect(await must(h1, `psql "$(pgorbit uri)" -Atc 'table t' -c 'show work_mem'`)).toBe(
        '1\n5MB',
      );
    });

    test('tell pg_isready when a router is cut off', async () => {
      const isReady = async () =>
        (await h1.run(['pg_isready', '-h', 'db1.lab', '-p', '6432'])).code;
      expect(await isReady()).toBe(0);
      await h1.place.setPlugged(false);
      await expect.poll(isReady, SOON).toBe(1);
      const { members } = await groupOn(h1);
      expect(members.slice(1).map(({ state }) => state)).toEqual(['unknown', 'unknown']);
      await h1.place.setPlugged(true);
      await expect.poll(isReady, SOON).toBe(0);
    });

    test('are stopped and started from a joined machine', async () => {
      await healthy(h2);
      await must(h2, 'pgorbit down');
      expect(await groupOn(h3)).toMatchObject({ state: 'down' });
      expect(await must(h2, 'pgorbit up')).toContain('is healthy');
    });

    test('are not called stopped by a machine that is cut off', async () => {
      await healthy(h2);
      await h1.place.setPlugged(false);
      await expect.poll(async () => (await groupOn(h1)).members[1]!.state, SOON).toBe('unknown');
      const { code, stderr } = await h1.run(['pgorbit', 'down']);
      await h1.place.setPlugged(true);
      expect([code, stderr]).toEqual([1, expect.stringContaining('only this machine is stopped')]);
      await must(h1, 'pgorbit up');
    });

    test('stay manageable when another machine has replaced the authority', async () => {
      await must(h3, 'pgorbit rotate certificates --ca');
      for (const machine of [h1, h2]) {
        await healthy(machine);
        await must(machine, `psql "$(pgorbit uri)" -c 'table t'`);
      }
    });

    test('show a host that does not vote its status, and nothing more', async () => {
      await dns.answer();
      for (const n of [4, 5, 6]) {
        const added = await must(h2, `pgorbit host add h${n} db3.lab --json`);
        await must(h3, `PGORBIT_HOME=/srv/h${n} ${JSON.parse(added).command}`);
        await expect
          .poll(async () => (await statusOn(h2)).agents.filter(({ voter }) => voter).length, SOON)
          .toBe(Math.min(n, 5));
      }
      const on6 = (command: string) => `export PGORBIT_HOME=/srv/h6; ${command}`;
      expect(await must(h3, on6('pgorbit status'))).toMatch(/n2 .* db2\.lab:5433/);
      expect(await must(h3, on6(`psql "$(pgorbit uri)" -Atc 'table t'`))).toBe('1');
      await must(h3, on6('pgorbit events'));
      for (const command of ['down', 'logs n1', 'set work_mem=1MB', `up ${lab.shared}/shop.yaml`]) {
        const { code, stderr } = await h3.run(['sh', '-c', on6(`pgorbit ${command}`)]);
        expect([code === 0, stderr]).toEqual([
          false,
          expect.stringContaining('not a control host'),
        ]);
      }
      expect(await must(h3, 'ls /srv/h6/shop')).toBe('h6');
    });

    test('follow a change of address, and say what is left to do', async () => {
      // A primary would lose its replicas, and the failover would restart it by itself.
      await healthy(h1);
      if ((await groupOn(h1)).primary === 'n2') await must(h1, 'pgorbit switchover n1');
      await healthy(h1);
      await must(h2, 'ip address add 10.83.0.22/24 dev eth0');
      await dns.answer({ 'db2.lab': '10.83.0.22' });
      const why = async () => (await groupOn(h1)).reason;
      await expect.poll(why, SOON).toContain('give db2.lab the address 10.83.0.22 in /etc/hosts');
      await h2.setEtc('hosts', '127.0.0.1 localhost\n');
      await expect.poll(why, SOON).toContain('run `pgorbit restart n2`');
      // Members admit replication only from a host's own address, so the route has to use it, too.
      await must(h2, 'ip route replace 10.83.0.0/24 dev eth0 src 10.83.0.22');
      await must(h1, 'pgorbit restart n2');
      await healthy(h1);
      const address = `psql "$(pgorbit uri --member n2)" -Atc 'select inet_server_addr()'`;
      expect(await must(h3, address)).toBe('10.83.0.22');
    });

    test("follow a change of the primary's address", async () => {
      await must(h1, 'pgorbit switchover n2');
      await healthy(h1);
      await must(h2, 'ip address add 10.83.0.23/24 dev eth0');
      await dns.answer({ 'db2.lab': '10.83.0.23' });
      await must(h2, 'ip route replace 10.83.0.0/24 dev eth0 src 10.83.0.23');
      const address = `psql "$(pgorbit uri --member n2)" -Atc 'select inet_server_addr()'`;
      const followAdvice = async () => {
        // A failover may come first, which refuses the restart and makes it unnecessary.
        if ((await groupOn(h1)).reason.includes('run `pgorbit restart n2`'))
          await h1.cli('restart', 'n2');
        return must(h3, address);
      };
      await expect.poll(followAdvice, SOON).toBe('10.83.0.23');
      await healthy(h1);
      const write = `psql "$(pgorbit uri)" -qAtc 'insert into t values (2)' -c 'select sum(i) from t'`;
      expect(await must(h3, write)).toBe('3');
    });
  },
);
