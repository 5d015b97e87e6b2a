import { mkdir, writeFile } from 'node:fs/promises';
import { userInfo } from 'node:os';
import { dirname, join } from 'node:path';
import { expect, test } from 'vitest';
import { loginFacts, logoutHarm } from './linger.ts';
import { temporaryFolder } from './testing/fixtures.ts';

const user = { uid: 1000, lingers: false, settings: ['[Login]\n#RemoveIPC=no\n'] };

test('a logout harms an ordinary user who does not linger', () => {
  expect(logoutHarm(user)).toContain('shared memory');
  expect(logoutHarm({ ...user, lingers: true })).toBeNull();
  expect(logoutHarm({ ...user, uid: 104 })).toBeNull();
  expect(logoutHarm({ ...user, settings: ['RemoveIPC=yes', 'RemoveIPC = No'] })).toBeNull();
  const kills = { ...user, lingers: true, settings: ['KillUserProcesses=yes'] };
  expect(logoutHarm(kills)).toContain('kills');
  expect(logoutHarm({ ...kills, uid: 0 })).toBeNull();
});

test("logind's files are read in the order of their precedence", async () => {
  const root = temporaryFolder();
  const write = async (file: string, text = '') => {
    await mkdir(dirname(join(root, file)), { recursive: true });
    await writeFile(join(root, file), text);
  };
  await write('etc/systemd/logind.conf', 'main');
  await write('etc/systemd/logind.conf.d/10-a.conf', 'first');
  await write('usr/lib/systemd/logind.conf.d/10-a.conf', 'hidden');
  await write('usr/lib/systemd/logind.conf.d/20-b.conf', 'second');
  expect(await loginFacts(root)).toBeNull();

  await write(`run/systemd/users/${userInfo().uid}`);
  const facts = await loginFacts(root);
  expect(facts?.settings.filter((text) => text !== '')).toEqual(['main', 'first', 'second']);
  expect(facts?.lingers).toBe(false);
  await write(`var/lib/systemd/linger/${userInfo().username}`);
  expect((await loginFacts(root))?.lingers).toBe(true);
});
