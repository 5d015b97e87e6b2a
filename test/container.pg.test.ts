/** This checkout as process 1 of containers on one volume. The tests depend on each other. */
import { closeSync, openSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { basename, dirname, join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { Lab, whyNoLab } from '../chaos/machines/lab.ts';
import { commandOf, runsProgram, sendSignal } from '../src/system/proc.ts';
import { longTest, WITH_LONG } from '../src/system/testing/long-tests.ts';
import { Container, makeVolume, type ContainerPlan } from './containers/container.ts';
import { ROOT } from './support/built.ts';

/** Some builds of Node load libraries from the folders beside this one. */
const NODE_BIN = dirname(process.execPath);
const NOBODY = 65_534;
const MANIFEST = `cluster: box
hosts: { h1: 127.0.0.1 }
groups:
  main:
    storage: local
    router: { rw: 6432 }
    archive: /run/volume/archive
    members: { n1: { host: h1, role: primary } }
`;
const reason = await whyNoLab();

describe.skipIf(reason !== null)(
  `a container${reason === null ? '' : ` (skipped: ${reason})`}`,
  () => {
    let lab: Lab;
    let volume: string;
    let box: Container;
    const namespaces: number[] = [];

    const start = (place: string, { env, ...plan }: Partial<ContainerPlan> = {}): Container =>
      new Container(lab.client(place), {
        root: '/',
        uid: NOBODY,
        mounts: [`${ROOT}:/run/source`, `${dirname(NODE_BIN)}:/run/node`, `${volume}:/run/volume`],
        env: {
          PATH: `/run/source/bin:/run/node/${basename(NODE_BIN)}:/usr/bin:/bin`,
          PGORBIT_HOME: '/run/volume/home',
          ...env,
        },
        command: ['pgorbit', 'agent', '--container'],
        ...plan,
      });
    /** Keeps the number of its namespace from the next container, which would need no other proof. */
    const end = (signal: 'SIGTERM' | 'SIGKILL'): ReturnType<Container['stop']> => {
      namespaces.push(openSync(`/proc/${box.pid}/ns/pid`, 'r'));
      return box.stop(signal);
    };
    const signal = (pids: number[], name: NodeJS.Signals): void =>
      pids.forEach((pid) => sendSignal(pid, name));
    const named = (pattern: RegExp): number[] =>
      box.processes().filter((pid) => pattern.test(commandOf(pid).join(' ')));
    const storage = (name = ''): string =>
      join(volume, 'home/box/h1/members/main/n1/storage', name);
    const postmaster = (): number =>
      Number.parseInt(readFileSync(storage('data/postmaster.pid'), 'utf8'));
    const rows = (): Promise<string> => box.eventually('pgorbit', 'sql', '-c', 'table kept');
    const refused = (text: string): object => ({ code: 3, stderr: expect.stringContaining(text) });

    beforeAll(async () => {
      lab = await Lab.create({ machines: [], clients: ['a', 'b'] });
      volume = makeVolume(join(lab.shared, 'volume'), NOBODY);
      writeFileSync(join(volume, 'box.yaml'), MANIFEST);
    });
    afterAll(async () => {
      for (const fd of namespaces) closeSync(fd);
      await lab.destroy();
    });

    test('waits for a cluster, prints its logs, and reaps orphans', async () => {
      box = start('a');
      await box.prints('is no host yet');
      expect((await box.exec('pgorbit', 'agent', '--check')).code).toBe(1);
      await box.must('pgorbit', 'up', '/run/volume/box.yaml');
      await box.must('pgorbit', 'sql', '-c', "create table kept as select 'committed'");
      await box.prints('the agent is up');
      await box.prints('ready to accept connections');
      const orphan = await box.must('sh', '-c', 'sleep 0.2 & echo $!');
      await box.eventually('test', '!', '-e', `/proc/${orphan}`);
    });

    test('keeps a second one out, also while it is frozen', async () => {
      signal(box.processes(), 'SIGSTOP');
      expect(await start('b').ended).toMatchObject(refused('another container'));
    });

    test('comes back after a kill, and neither uses its token nor passes it on', async () => {
      await end('SIGKILL');
      box = start('b', { env: { PGORBIT_JOIN_TOKEN: 'pgorbit-join-used' } });
      await box.eventually('pgorbit', 'agent', '--check');
      expect(await rows()).toContain('committed');
      await expect.poll(() => box.output).toMatch(/"source":"archiver".*streaming/);
      const agent = JSON.parse(readFileSync(join(volume, 'home/box/h1/agent/agent.pid'), 'utf8'));
      for (const pid of [agent.pid, postmaster()])
        expect(await box.must('cat', `/proc/${pid}/environ`)).not.toContain('pgorbit-join-');
    });

    longTest(
      'restarts an agent that has died with its keeper, under the running server',
      async () => {
        const server = postmaster();
        const doomed = named(/pgorbit-keeper|\/agent\/main\.js/);
        signal(doomed, 'SIGSTOP');
        signal(doomed, 'SIGKILL');
        await box.eventually('pgorbit', 'agent', '--check');
        expect(postmaster()).toEqual(server);
      },
    );

    test('shuts PostgreSQL down at SIGTERM', async () => {
      const { code, stdout } = await end('SIGTERM');
      expect(code).toBe(0);
      const messages = stdout
        .trimEnd()
        .split('\n')
        .map((line) => JSON.parse(line).msg as string);
      expect(messages.join('\n')).toMatch(/fast shutdown[^]*database system is shut down/);
    });

    test('is refused while a single process of the server survives in another', async () => {
      box = start('a', {
        command: ['sh', '-c', 'pgorbit agent --background; exec sleep infinity'],
      });
      expect(await rows()).toContain('committed');
      const [survivor] = named(/^postgres: .*checkpointer/);
      const others = (): number[] =>
        box
          .processes()
          .slice(1)
          .filter((pid) => pid !== survivor);
      signal([survivor!, ...others()], 'SIGSTOP');
      await expect.poll(() => others().filter((pid) => sendSignal(pid, 'SIGKILL'))).toEqual([]);
      const before = readFileSync(storage('data/postmaster.pid'), 'utf8');
      const more = WITH_LONG
        ? [
            ['agent', '--container'],
            ['destroy', '--yes'],
          ]
        : [];
      for (const args of [['agent'], ...more])
        expect(await start('b', { command: ['pgorbit', ...args] }).ended).toMatchObject(
          refused('still run in another container'),
        );
      expect(readFileSync(storage('data/postmaster.pid'), 'utf8')).toBe(before);
      await end('SIGKILL');
    });

    longTest('takes no lock over that has the form of release 0.2.0', async () => {
      const locks = readdirSync(storage())
        .filter((name) => name.startsWith('lock.'))
        .map((name) => ({ file: storage(name), text: readFileSync(storage(name), 'utf8') }));
      for (const { file, text } of locks) writeFileSync(file, text.replace(/,"guard":{.*?}/, ''));
      box = start('b');
      await box.prints('is in use by process');
      expect(
        box
          .processes()
          .filter((pid) => runsProgram(pid, 'postgres') && commandOf(pid).includes('-D')),
      ).toEqual([]);
      await box.must('sh', '-c', `rm ${/remove (\S+lock\.\*)/.exec(box.output)![1]}`);
      expect(await rows()).toContain('committed');
    });

    longTest('shuts PostgreSQL down while its agent is dead', async () => {
      const doomed = named(/pgorbit-keeper|\/agent\/main\.js/);
      signal(doomed, 'SIGSTOP');
      signal(doomed, 'SIGKILL');
      const { code, stdout } = await end('SIGTERM');
      expect(code).toBe(0);
      expect(stdout).toContain('database system is shut down');
    });

    longTest(
      'refuses a wrong token, a read-only home, and a root that could not fence',
      async () => {
        const env = { PGORBIT_HOME: '/tmp/home', PGORBIT_JOIN_TOKEN: 'wrong' };
        expect((await start('a', { env }).ended).stderr).toContain('not a pgorbit token');
        expect((await start('a', { env: { PGORBIT_HOME: '/usr' } }).ended).stderr).toContain(
          'may not be written',
        );
        expect((await start('a', { env, uid: 0 }).ended).stderr).toContain('SYS_PTRACE');
      },
    );
  },
);
