/**
 * The console on three machines, by HTTPS. Chromium runs on a fourth, and trusts the cluster's
 * authority in the way that the guide describes. The tests depend on each other.
 */
import { mkdir, readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { chromium, type Browser, type Page } from 'playwright-core';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { upAndJoin } from '../chaos/machines/join.ts';
import { Lab, whyNoLab } from '../chaos/machines/lab.ts';
import type { Machine } from '../chaos/machines/machine.ts';
import type { State } from '../src/console/api/stream.ts';
import type { StatusDocument } from '../src/model/api.ts';
import type { OrbitEvent } from '../src/system/event.ts';
import { run } from '../src/system/programs.ts';
import { which } from '../src/volume/command.ts';
import { findChromium, QUIET } from './support/browser.ts';

const lacks = async (program: string, owner: string): Promise<string | null> =>
  (await which(program, process.env['PATH'] ?? '')) === null
    ? `${program} is not installed (package ${owner})`
    : null;
const reason =
  (await whyNoLab()) ??
  (await lacks('certutil', 'libnss3-tools')) ??
  (await lacks('wrk', 'wrk')) ??
  (await lacks('curl', 'curl'));
const SOON = { timeout: 90_000, interval: 500 };

async function must<T>(machine: Machine, ...args: string[]): Promise<T> {
  const { code, stdout, stderr } = await machine.cli(...args, '--json');
  expect(code, stderr).toBe(0);
  return JSON.parse(stdout) as T;
}

/** The processes that listen on the console's port, each as `agent` or `console`. */
async function listeners(machine: Machine, port: number): Promise<string[]> {
  const { stdout } = await machine.run(['ss', '-Hltnp', `sport = :${port}`]);
  return Promise.all(
    [...stdout.matchAll(/pid=(\d+)/g)].map(async ([, pid]) => {
      const command = await readFile(machine.path(`/proc/${pid}/cmdline`), 'utf8').catch(() => '');
      return /(\w+)\/main\.js/.exec(command)?.[1] ?? command;
    }),
  );
}

describe.skipIf(reason !== null)(
  `the console on three machines${reason === null ? '' : ` (skipped: ${reason})`}`,
  { timeout: 300_000 },
  () => {
    let lab: Lab;
    let [h1, h2, h3] = [] as unknown as [Machine, Machine, Machine];
    let browser: Browser;
    let page: Page;
    let ca: string;
    let token: string;
    const tickets = new Set<string>();

    const origin = (machine: Machine): string =>
      `https://${machine === h2 ? h2.hostname : machine.address}:${machine === h3 ? 8443 : 7600}`;
    const link = async (machine: Machine, ...args: string[]): Promise<string> =>
      (await must<{ url: string }>(machine, 'console', ...args)).url;
    /** Returns the status, which is 0 without a connection, and the body. */
    async function curl(url: string, ...args: string[]): Promise<[number, string]> {
      const command = ['curl', '-s', '--noproxy', '*', '--cacert', ca, '-w', '%{http_code}'];
      command.push('--resolve', `${h2.hostname}:7600:${h2.address}`);
      const { stdout } = await lab.client('desk').start([...command, ...args, url]).ended;
      return [Number(stdout.slice(-3)), stdout.slice(0, -3)];
    }
    const withToken = (machine: Machine, path: string, ...args: string[]) =>
      curl(origin(machine) + path, '-H', `Authorization: Bearer ${token}`, ...args);
    const sessionStatus = (): Promise<number> =>
      page.evaluate<number>("fetch('/api/session').then(({ status }) => status)");
    async function healthy(machine: Machine): Promise<void> {
      await expect
        .poll(() => must<StatusDocument>(machine, 'status'), SOON)
        .toMatchObject({ groups: [{ state: 'healthy' }] });
    }

    beforeAll(async () => {
      lab = await Lab.create({ machines: ['db1', 'db2', 'db3'], clients: ['desk'] });
      [h1, h2, h3] = [lab.machine('db1'), lab.machine('db2'), lab.machine('db3')];
      const manifest = join(lab.shared, 'shop.yaml');
      await writeFile(
        manifest,
        `cluster: shop
hosts:
  h1: ${h1.address}
  h2: ${h2.hostname}
  h3: { address: ${h3.address}, console_port: 8443 }
groups:
  main:
    storage: local
    commit: quorum
    members:
      n1: { host: h1, role: primary }
      n2: { host: h2, role: replica }
      n3: { host: h3, role: logger }
`,
      );
      await upAndJoin({ h1, h2, h3 }, manifest);
      ca = join(lab.shared, 'ca.crt');
      await writeFile(ca, await readFile(h1.path(join(h1.home, 'shop/admin/ca.crt'))));
      const home = join(lab.shared, 'desk');
      const nss = join(home, '.pki/nssdb');
      await mkdir(nss, { recursive: true });
      await run('certutil', ['-d', `sql:${nss}`, '-N', '--empty-password']);
      await run('certutil', ['-d', `sql:${nss}`, '-A', '-t', 'C,,', '-n', 'pgorbit', '-i', ca]);
      const executablePath = join(home, 'chromium');
      const words = lab.client('desk').command([findChromium()]);
      await writeFile(executablePath, `#!/bin/sh\nexec '${words.join("' '")}' "$@"\n`, {
        mode: 0o755,
      });
      const env = { PATH: process.env['PATH'] ?? '', HOME: home };
      const args = [...QUIET, `--host-resolver-rules=MAP ${h2.hostname} ${h2.address}`];
      browser = await chromium.launch({ executablePath, args, env });
      page = await browser.newPage({ locale: 'en-US' });
      page.setDefaultTimeout(90_000);
      page.on('response', async (response) => {
        if (!response.url().endsWith('/api/tickets')) return;
        const answer = await response.json().catch(() => ({}));
        for (const { host } of answer.tickets ?? []) tickets.add(host);
      });
    }, 400_000);
    afterAll(async () => {
      await browser?.close();
      await lab?.destroy();
    });

    test('opens no port until it is asked for, and starts no process until it is used', async () => {
      expect(await listeners(h1, 7600)).toEqual([]);
      const url = await link(h1);
      expect(url).toContain(`${origin(h1)}/login?code=`);
      expect([await listeners(h1, 7600), await listeners(h2, 7600)]).toEqual([['agent'], []]);
      await page.goto(`${url}&view=actions`);
      await page.locator('main[data-view="actions"]').waitFor();
      expect(await listeners(h1, 7600)).toEqual(['console']);
      expect(await page.context().cookies()).toMatchObject([
        { secure: true, httpOnly: true, sameSite: 'Strict' },
      ]);
      expect((await curl(url))[0]).toBe(401);
    });

    test('has tokens that work at once on every control host, and stores only hashes', async () => {
      const made = await must<{ token: string; urls: string[] }>(h2, 'console', 'token', 'watch');
      token = made.token;
      expect(made.urls.sort()).toEqual([h1, h2, h3].map(origin).sort());
      for (const machine of [h1, h2, h3]) {
        const [status, body] = await withToken(machine, '/api/status');
        expect([status, JSON.parse(body).cluster]).toEqual([200, 'shop']);
        const [cookie] = await page.context().cookies();
        const found = await machine.run([
          'grep',
          '-rlF',
          '-e',
          token,
          '-e',
          cookie!.value,
          machine.home,
        ]);
        expect(found.stdout).toBe('');
      }
      expect((await withToken(h3, '/api/actions/run', '-d', '{}'))[0]).toBe(403);
      const { events } = JSON.parse((await withToken(h3, '/api/events'))[1]) as {
        events: OrbitEvent[];
      };
      expect(events.filter(({ kind }) => kind === 'console-login')).toMatchObject([
        { host: 'h1', message: expect.stringMatching(/^an operator .* from 10\.83\.0\.4$/) },
      ]);
    });

    test('keeps the lease of the primary during a flood', async () => {
      const [before] = (await must<StatusDocument>(h1, 'status')).groups;
      const { length } = await must<OrbitEvent[]>(h1, 'events');
      const flood = (path: string, ...args: string[]) =>
        lab.client('desk').start(['wrk', '-t1', '-d6s', ...args, origin(h1) + path]).ended;
      const floods = await Promise.all([
        flood('/login?code=guessed', '-c200', '-H', 'Connection: close'),
        flood('/api/status', '-c30', '-H', `Authorization: Bearer ${token}`),
      ]);
      for (const { stdout } of floods) expect(stdout).toMatch(/ requests in /);
      const since = (await must<OrbitEvent[]>(h1, 'events')).slice(length);
      expect(since.filter(({ member, level }) => member === 'n1' && level !== 'info')).toEqual([]);
      const [after] = (await must<StatusDocument>(h1, 'status')).groups;
      expect([after!.term, after!.members[0]!.pid]).toEqual([
        before!.term,
        before!.members[0]!.pid,
      ]);
    });

    test('goes on through another host, in the same view, when its machine loses power', async () => {
      await expect.poll(() => [...tickets].sort(), SOON).toEqual(['h2', 'h3']);
      await h1.powerCut();
      await page.waitForURL((url) => url.origin !== origin(h1) && url.hash === '#actions');
      await page.locator('main[data-view="actions"]').waitFor();
      await page.evaluate("location.hash = 'overview'");
      await page.locator('main[data-view="overview"]').waitFor();
      expect(await sessionStatus()).toBe(200);
    });

    test('ends a login and a token also on a host that was away', async () => {
      await expect
        .poll(() => must<StatusDocument>(h2, 'status'), SOON)
        .toMatchObject({
          agents: expect.arrayContaining([expect.objectContaining({ state: 'leader' })]),
        });
      const [first] = await page.context().cookies(origin(h1));
      await page.getByRole('button', { name: 'Log out' }).first().click();
      await expect.poll(sessionStatus, SOON).toBe(401);
      expect(await must(h2, 'console', 'revoke', 'watch')).toMatchObject({ unconfirmed: ['h1'] });
      expect((await withToken(h3, '/api/status'))[0]).toBe(401);
      await h1.boot();
      await must(h1, 'agent', '--background');
      await healthy(h2);
      const old = ['-b', `${first!.name}=${first!.value}`];
      await expect.poll(async () => (await curl(`${origin(h1)}/`, ...old))[0], SOON).toBe(401);
      expect((await withToken(h1, '/api/status'))[0]).toBe(401);
    });

    test('keeps a session when the process or the agent is killed, and the process ends with the agent', async () => {
      const jar = ['-b', join(lab.shared, 'jar'), '-c', join(lab.shared, 'jar')];
      expect((await curl(await link(h1, '--host', 'h3'), ...jar))[0]).toBe(303);
      const status = async () => (await curl(`${origin(h3)}/api/status`, ...jar))[0];
      const { stdout } = await h3.run(['ss', '-Hltnp', 'sport = :8443']);
      await h3.run(['sh', '-c', `kill -9 ${/pid=(\d+)/.exec(stdout)![1]}`]);
      await expect.poll(status, SOON).toBe(200);
      const { agents } = await must<StatusDocument>(h2, 'status');
      const { pid } = agents.find(({ host }) => host === 'h3')!;
      const keeper = `$(for c in $(cat /proc/${pid}/task/${pid}/children); do grep -qx sh /proc/$c/comm && echo $c; done)`;
      await h3.run(['sh', '-c', `kill -9 ${keeper} ${pid}`]);
      await expect.poll(() => listeners(h3, 8443), SOON).toEqual([]);
      await must(h3, 'agent', '--background');
      await expect.poll(status, SOON).toBe(200);
      await healthy(h2);
      expect(await must(h2, 'console', 'logout')).toEqual({ logins: 1, unconfirmed: [] });
      expect(await status()).toBe(401);
    });

    test('is accepted by the browser under the name of its host', async () => {
      await page.goto(await link(h2));
      await page.locator('main[data-view="overview"]').waitFor();
      expect(page.url()).toContain(origin(h2));
    });

    test('follows a replacement of the authority', async () => {
      ({ token } = await must<{ token: string }>(h2, 'console', 'token', 'later'));
      expect((await withToken(h3, '/api/status'))[0]).toBe(200);
      await must(h2, 'rotate', 'certificates', '--ca');
      const { caFile } = await must<{ caFile: string }>(h2, 'console');
      await writeFile(ca, await readFile(h2.path(caFile)));
      const unreachable = async () =>
        JSON.parse((await withToken(h3, '/api/events'))[1]).unreachable;
      await expect.poll(unreachable, SOON).toEqual([]);
    });

    test('admits a login, and gives the last known status, while no agent leads', async () => {
      await Promise.all([h1.powerCut(), h3.powerCut()]);
      const jar = ['-b', join(lab.shared, 'jar'), '-c', join(lab.shared, 'jar')];
      expect((await curl(await link(h2, '--role', 'viewer'), ...jar))[0]).toBe(303);
      const lastState = async (): Promise<State> => {
        const [, text] = await curl(`${origin(h2)}/api/stream`, '-m', '10', ...jar);
        return JSON.parse([...text.matchAll(/^event: state\ndata: (.*)\n/gm)].at(-1)![1]!);
      };
      await expect.poll(lastState, SOON).toMatchObject({
        live: { status: { cluster: 'shop' } },
        ageMs: expect.toSatisfy((ms: number) => ms > 3_000),
        leaderless: {
          local: {
            agents: expect.arrayContaining([
              expect.objectContaining({ host: 'h1', state: 'unreachable' }),
            ]),
          },
        },
      });
    });
  },
);
