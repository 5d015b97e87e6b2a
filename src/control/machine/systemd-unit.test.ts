import { execFile } from 'node:child_process';
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { unitName } from '../../common/process/systemd.ts';
import { renderUnit, type UnitFacts } from './systemd-unit.ts';
import { temporaryFolder } from '../../system/testing/fixtures.ts';

const facts: UnitFacts = {
  cluster: 'shop',
  host: 'h1',
  needs: ['/var/lib/pgorbit'],
  wants: [],
  command: [
    '/usr/bin/node',
    '--max-old-space-size=128',
    '/opt/pgorbit/dist/agent/main.js',
    '--home',
    '/var/lib/pgorbit',
    '--cluster',
    'shop',
    '--host',
    'h1',
    '--replace',
  ],
  environment: { PATH: '/usr/bin:/bin', HOME: '/root' },
  user: null,
  logFile: '/var/lib/pgorbit/shop/h1/agent/agent.log',
  askedToEnd: 10,
  haltSignal: 'SIGUSR2',
  wantedBy: 'multi-user.target',
};

it('restarts the agent, and leaves the stop of PostgreSQL to it', () => {
  const lines = renderUnit(facts).split('\n');
  expect(lines).toEqual(
    expect.arrayContaining([
      'Type=exec',
      'Restart=always',
      'RestartPreventExitStatus=10',
      'KillMode=process',
      'Delegate=yes',
      'LimitNOFILE=65536',
      'Nice=-15',
      'LimitNICE=-15',
      'CPUSchedulingResetOnFork=yes',
      'After=network-online.target',
      'Wants=network-online.target',
      expect.stringContaining(`" ${facts.logFile} ${facts.command.join(' ')}`),
      'Environment=PATH=/usr/bin:/bin',
      'StandardOutput=journal',
      'WantedBy=multi-user.target',
    ]),
  );
  expect(lines.some((line) => line.startsWith('User='))).toBe(false);
  expect(renderUnit({ ...facts, user: 'pg' })).toContain('\nUser=pg\n');
  expect(unitName(facts)).toBe('pgorbit-shop-h1.service');
});

it('quotes arguments that systemd would split or expand', () => {
  const text = renderUnit({
    ...facts,
    needs: ['/srv/my data'],
    command: ['/usr/bin/node', '/srv/a "b"/100%/$HOME'],
    environment: { TZ: 'a b%' },
  });
  expect(text).toContain(' /usr/bin/node "/srv/a \\"b\\"/100%%/$$HOME"\n');
  expect(text).toContain('RequiresMountsFor="/srv/my data"\n');
  expect(text).toContain('Environment="TZ=a b%%"\n');
});

it('waits for the mount of an archive, but starts without it', () => {
  const lines = renderUnit({ ...facts, wants: ['/mnt/my-nfs/é b/', '/mnt'] }).split('\n');
  const units = String.raw`network-online.target mnt.mount mnt-my\x2dnfs.mount mnt-my\x2dnfs-\xc3\xa9\x20b.mount`;
  expect(lines).toContain(`Wants=${units}`);
  expect(lines).toContain(`After=${units}`);
  expect(lines).toContain('RequiresMountsFor=/var/lib/pgorbit');
});

it("does not let root open the log in another user's folder", () => {
  const text = renderUnit({ ...facts, user: 'pg' });
  expect(text).not.toContain('append:');
  expect(text).toContain(
    String.raw`exec \"$$@\" 3>&1 >>\"$$0\" 2>&1" ${facts.logFile} /usr/bin/node `,
  );
});

/** Returns the result of `systemd-analyze verify`, or null if that program is not installed. */
async function verify(text: string): Promise<{ code: number; said: string } | null> {
  const dir = temporaryFolder();
  const file = join(dir, 'pgorbit-shop-h1.service');
  await writeFile(file, text);
  return new Promise((resolve) => {
    execFile(
      'systemd-analyze',
      ['verify', '--man=no', '--recursive-errors=no', file],
      (error, stdout, stderr) => {
        if ((error as NodeJS.ErrnoException | null)?.code === 'ENOENT') return resolve(null);
        resolve({ code: error === null ? 0 : 1, said: stdout + stderr });
      },
    );
  });
}

it('is accepted by systemd', async ({ skip }) => {
  const command = [process.execPath, '/srv/a b/main.js', '--replace'];
  const own = { ...facts, command, needs: ['/srv/a b', '/srv/c'], wants: ['/.mnt/a-b/é'] };
  const verdict = await verify(renderUnit(own));
  if (verdict === null) return skip('systemd-analyze is not installed');
  expect(verdict).toEqual({ code: 0, said: '' });
  expect(await verify(renderUnit({ ...own, user: '1000' }))).toEqual({ code: 0, said: '' });
  expect((await verify(renderUnit(own).replace('Type=exec', 'Type=exce')))?.said).toContain('exce');
});
