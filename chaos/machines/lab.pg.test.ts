/** The machines do what tests rely on. No cluster runs on them here. */
import { once } from 'node:events';
import { existsSync, readFileSync } from 'node:fs';
import { mkdir, rm } from 'node:fs/promises';
import { connect } from 'node:net';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { ROOT } from '../../test/support/built.ts';
import { runProgram, startProgram } from '../../test/support/program.ts';
import { Disk } from './disk.ts';
import { forward } from './forward.ts';
import { Lab, whyNoLab } from './lab.ts';
import type { Machine } from './machine.ts';

const reason = await whyNoLab();

async function sh(machine: Machine, script: string) {
  const { code, stdout, stderr } = await machine.run(['sh', '-ec', script]);
  expect(code, stderr).toBe(0);
  return stdout.trim();
}

describe.skipIf(reason !== null)(`a lab${reason === null ? '' : ` (skipped: ${reason})`}`, () => {
  let lab: Lab;
  let a: Machine;
  let b: Machine;
  beforeAll(async () => {
    lab = await Lab.create({ machines: ['a', 'b'], clients: ['app'], diskSize: '64M' });
    [a, b] = [lab.machine('a'), lab.machine('b')];
  });
  afterAll(() => lab.destroy());

  test('gives each machine its own names, ids and folders', async () => {
    expect(Number(await sh(a, 'echo $$'))).toBeLessThan(5);
    await sh(a, `touch /tmp/x /run/x /dev/shm/x /srv/x ${lab.shared}/x`);
    expect(await sh(b, `find /tmp /run /dev/shm /srv -name x`)).toBe(`${lab.shared}/x`);
    expect(await sh(b, 'uname -n; getent hosts a.lab')).toMatch(/^b\n10\.83\.0\.1 +a\.lab/);
    const boot = 'cat /proc/sys/kernel/random/boot_id';
    expect(await sh(a, boot)).not.toBe(await sh(b, boot));
    const pid = Number(await sh(a, 'sleep 77 >/dev/null 2>&1 & echo $!'));
    await expect.poll(() => readFileSync(`/proc/${a.outerPid(pid)}/comm`, 'utf8')).toBe('sleep\n');
  });

  test('loses at a power cut what was not flushed, and keeps the rest', async () => {
    await sh(a, 'echo old >flushed; echo old >changed; sync flushed changed .');
    await sh(a, 'echo new | dd of=changed conv=notrunc status=none');
    await a.powerCut();
    expect(() => a.command(['true'])).toThrow('machine a is off');
    await a.boot();
    expect(await sh(a, 'cat flushed changed; find /tmp /run -maxdepth 1 -name x')).toBe('old\nold');
  });

  test('does the same to a file system in an image on the disk, and frees its device', async () => {
    const mount = 'mount $(losetup --find --show inner.img) inner';
    await sh(a, `mkdir inner; fallocate -l 8M inner.img; mkfs.ext4 -q inner.img; sync . inner.img`);
    await sh(a, `${mount}; cd inner; echo old >flushed; echo old >changed; sync flushed changed .`);
    await sh(a, 'echo new | dd of=inner/changed conv=notrunc status=none');
    // This fails while a loop device keeps the disk in use.
    await a.powerCut();
    await a.boot();
    expect(await sh(a, `${mount}; cat inner/flushed inner/changed`)).toBe('old\nold');
  });

  test('reverts and wipes a disk', async () => {
    await sh(a, 'echo before >file');
    await a.snapshot();
    await sh(a, 'echo after >file; sync file');
    await a.revert();
    await a.boot();
    expect(await sh(a, 'cat file')).toBe('before');
    await a.wipe();
    await a.boot();
    expect(await sh(a, 'ls')).toBe('lost+found');
  });

  test('holds writes to a frozen disk until a thaw or a power cut', async () => {
    const blocked = async (file: string) => {
      await a.freeze();
      const writing = a.start(['touch', file]);
      const states = () => a.processes().map((pid) => readFileSync(`/proc/${pid}/stat`, 'utf8'));
      await expect.poll(() => states().join()).toContain('(touch) D');
      return writing;
    };
    const first = await blocked('first');
    await a.thaw();
    expect((await first.ended).code).toBe(0);
    const second = await blocked('second');
    await a.powerCut();
    expect((await second.ended).code).not.toBe(0);
    await a.boot();
    expect(await sh(a, 'ls')).toBe('first\nlost+found');
  });

  test('does not freeze a file system that is not in its own image', async () => {
    // The impostor's mount point is a folder on the disk of b.
    await mkdir(b.path('/srv/impostor/disk'), { recursive: true });
    const impostor = new Disk(b.path('/srv/impostor'));
    await expect(impostor.freeze()).rejects.toThrow('is not mounted');
    await impostor.shutDown();
    await rm(b.path('/srv/impostor'), { recursive: true });
  });

  test('blocks one port', async () => {
    const serve = `for (const port of [7001, 7002]) require('net').createServer((s) => s.end(s.remoteAddress)).listen(port, '0.0.0.0', () => port === 7002 && console.log())`;
    await once(b.start(['node', '-e', serve]).child.stdout!, 'data');
    const ask = async (port: number) => {
      const [answer] = await once(connect(await forward(lab.client('app'), b, port)), 'data');
      return String(answer);
    };
    const unblock = await lab.blockPort(b, 7001);
    let answered = false;
    const waiting = ask(7001).finally(() => (answered = true));
    for (let i = 0; i < 2; i += 1) expect(await ask(7002)).toBe(lab.client('app').address);
    expect(answered).toBe(false);
    await unblock();
    expect(await waiting).toBe(lab.client('app').address);
  });

  test.each(['SIGTERM', 'SIGKILL'] as const)(
    'is removed, though frozen, after %s',
    async (signal) => {
      const script = `import { Lab } from '${join(ROOT, 'chaos/machines/lab.ts')}';
      const { folder, machines: [one] } = await Lab.create({ machines: ['one'], diskSize: '64M' });
      await one.freeze();
      one.start(['touch', 'file']);
      console.log(folder);
      setInterval(() => {}, 1000);`;
      const args = ['--input-type=module', '--eval', script];
      const creator = startProgram(process.execPath, args, { cwd: ROOT });
      const folder = String((await once(creator.child.stdout!, 'data'))[0]).trim();
      const processes = new Lab(folder).machine('one').place.processes();
      await creator.stop(signal);
      if (signal === 'SIGKILL') await (await Lab.create({ machines: [] })).destroy();
      await expect.poll(() => existsSync(folder)).toBe(false);
      expect(
        (await runProgram('sh', ['-c', 'cat /sys/block/*/loop/backing_file'])).stdout,
      ).not.toContain(folder);
      await expect.poll(() => processes.filter((pid) => existsSync(`/proc/${pid}`))).toEqual([]);
    },
  );
});
