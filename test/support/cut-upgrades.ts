/** A major upgrade loses its command or its machines at every step, and still loses no commit. */
/* oxlint-disable vitest/expect-expect, vitest/no-conditional-tests -- as in test files */
import { readFileSync } from 'node:fs';
import { writeFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test, vi } from 'vitest';
import { upAndJoin } from '../../chaos/machines/join.ts';
import { Lab, whyNoLab } from '../../chaos/machines/lab.ts';
import type { Machine } from '../../chaos/machines/machine.ts';
import { needingBuilds } from '../../src/engine/testing/full-builds.ts';
import type { GroupStatus, StatusDocument } from '../../src/model/api.ts';
import { amcheck, dumpOf, NEW_BIN, SAMPLE, UPGRADE } from './major-upgrade.ts';

const HOSTS = ['h1', 'h2', 'h3'];
/** Each look at the status starts a command, because this process has no route to the machines. */
const PATIENT = { timeout: 240_000, interval: 3_000 };
const LONG = { timeout: 900_000 };

/** What the command has printed at each step. */
const MOMENTS = {
  'the preparation': /create a database system|pg_upgrade --check/,
  'the copy': /copy the data|let the copy catch up|wait for the switch/,
  'the stop': /stop the primary/,
  pg_upgrade: /stop the primary/,
  'the switch': /ends at .* the group continues on PostgreSQL 18/,
  'the start': /is the primary, with the upgraded data/,
};

const runsPgUpgrade = (machine: Machine): boolean =>
  machine.processes().some((pid) => {
    try {
      return readFileSync(`/proc/${pid}/comm`, 'utf8') === 'pg_restore\n';
    } catch {
      return false;
    }
  });

const builds = needingBuilds('an upgrade on machines', 15, 18);
const reason = await whyNoLab();

interface Round {
  /** When all machines lose power. */
  cut: keyof typeof MOMENTS;
  /** When the command of the next upgrade is killed. */
  kill?: keyof typeof MOMENTS;
}

/** Declares a test for each round, all on one cluster of three machines. */
export function describeCutUpgrades(rounds: readonly Round[], { losesPrimary = false } = {}): void {
  describe.skipIf(builds.skip || reason !== null)(
    `${builds.name}${reason ? ` (skipped: ${reason})` : ''}`,
    () => {
      let lab: Lab;
      /** Lists both servers, so it leads to whichever is the primary. */
      let uri: string;
      let dump: string;
      let rows = 0;
      const admin = 'h1';

      const run = (command: string[]) => lab.machine(admin).run(command);
      async function must<T>(...args: string[]): Promise<T> {
        const { code, stdout, stderr } = await lab.machine(admin).cli(...args, '--json');
        if (code !== 0) throw new Error(`${args.join(' ')} ended with ${code}: ${stderr}${stdout}`);
        return JSON.parse(stdout) as T;
      }
      const group = async (): Promise<GroupStatus> =>
        (await must<StatusDocument>('status')).groups[0]!;
      const psql = async (sql: string): Promise<string> => {
        const command = [join(NEW_BIN, 'psql'), '-XAtq', '-c', sql, uri];
        const { code, stdout, stderr } = await run(command);
        if (code !== 0) throw new Error(stderr);
        return stdout.trim();
      };
      const healthy = (): Promise<GroupStatus> =>
        vi.waitFor(async () => {
          const now = await group();
          if (now.restore !== undefined || now.state !== 'healthy')
            throw new Error(`${now.state}: ${now.restore?.doing ?? now.reason}`);
          return now;
        }, PATIENT);

      /** After a crash, sequences skip some values. */
      const sample = async (): Promise<string> =>
        (await dumpOf(run, uri)).replaceAll(/^.*setval\(.*\n/gm, '');

      async function expectData(): Promise<void> {
        expect(await psql('select count(*) from public.ledger')).toBe(String(rows));
        expect(await sample()).toBe(dump);
        await amcheck(run, uri);
      }

      async function returnTo15(): Promise<void> {
        if ((await group()).major !== 15) await must('upgrade', '--rollback', '--accept-loss');
        await healthy();
        await must('upgrade', '--discard', '--yes');
      }

      /** Begins an upgrade from version 15, and returns when it has reached the moment. */
      async function upgradeUntil(moment: RegExp) {
        await psql('insert into public.ledger values (1)');
        rows += 1;
        const running = lab.machine(admin).start(['pgorbit', ...UPGRADE]);
        let printed = '';
        const reached = new Promise((resolve) =>
          running.child.stderr!.on(
            'data',
            (part) => moment.test((printed += String(part))) && resolve(''),
          ),
        );
        await Promise.race([reached, running.ended]);
        expect(printed).toMatch(moment);
        return running;
      }

      async function expectOneVersion(): Promise<GroupStatus['major']> {
        const { major, members } = await healthy();
        const releases = members.flatMap(({ release }) => release?.runs.split('.')[0] ?? []);
        expect(releases).toEqual([String(major), String(major)]);
        await expectData();
        return major;
      }

      async function expectUpgrade(): Promise<void> {
        await must(...UPGRADE);
        expect((await healthy()).major).toBe(18);
        await expectData();
      }

      beforeAll(async () => {
        lab = await Lab.create({ machines: HOSTS, diskSize: '3G', visible: [dirname(NEW_BIN)] });
        const manifest = join(lab.shared, 'shop.yaml');
        await writeFile(
          manifest,
          `cluster: shop
engine: { version: 15 }
hosts: { ${HOSTS.map((name) => `${name}: ${lab.machine(name).address}`).join(', ')} }
groups:
  main:
    storage: local
    commit: quorum
    settings: { shared_buffers: 16MB }
    members: { n1: { host: h1, role: primary }, n2: { host: h2 }, n3: { host: h3, role: logger } }
`,
        );
        await upAndJoin(
          Object.fromEntries(HOSTS.map((name) => [name, lab.machine(name)])),
          manifest,
        );
        ({ uri } = await must<{ uri: string }>('uri'));
        // A crash empties unlogged tables.
        await psql(`${SAMPLE} drop table shop.cache; create table public.ledger (n int)`);
        dump = await sample();
      }, LONG.timeout);
      afterAll(() => lab?.destroy());

      for (const { cut, kill } of rounds)
        test(
          `a power cut of all machines at ${cut}${kill === undefined ? '' : `, and then a kill of the command at ${kill}`}`,
          LONG,
          async () => {
            await returnTo15();
            await upgradeUntil(MOMENTS[cut]);
            if (cut === 'pg_upgrade')
              await vi.waitUntil(() => lab.machines.some(runsPgUpgrade), {
                ...PATIENT,
                interval: 20,
              });
            await Promise.all(lab.machines.map((one) => one.powerCut()));
            for (const machine of lab.machines) await machine.boot();
            await Promise.all(lab.machines.map((one) => one.cli('agent', '--background')));
            const major = await expectOneVersion();
            if (kill !== undefined) {
              // Unless the agents have completed the upgrade, its repetition is the command to kill.
              if (major !== 15) {
                await expectUpgrade();
                await returnTo15();
              }
              await (await upgradeUntil(MOMENTS[kill])).stop('SIGKILL');
              await must(...UPGRADE);
              await expectOneVersion();
            }
            await expectUpgrade();
          },
        );

      if (losesPrimary)
        test("the loss of the primary's machine before a replica has followed", LONG, async () => {
          await returnTo15();
          if ((await group()).primary !== 'n2') await must('switchover', '--to', 'n2');
          const { host } = (await healthy()).members.find(({ role }) => role === 'primary')!;
          const running = await upgradeUntil(MOMENTS['the switch']);
          await lab.machine(host).powerCut();
          await running.stop('SIGKILL');
          const rollBack = () => must('upgrade', '--rollback', '--accept-loss');
          await vi.waitFor(rollBack, { ...PATIENT, interval: 5_000 });
          expect(await group()).toMatchObject({ major: 15, primary: 'n1' });
          await psql('insert into public.ledger values (1)');
          rows += 1;
          await lab.machine(host).boot();
          await lab.machine(host).cli('agent', '--background');
          await expectOneVersion();
          await expectUpgrade();
        });
    },
  );
}
