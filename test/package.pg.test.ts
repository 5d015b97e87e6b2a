/**
 * Installs, upgrades and removes the package with dpkg. The commands run in namespaces with
 * overlays, so that this machine does not change, and all their processes end with the test.
 */
import { once } from 'node:events';
import { existsSync } from 'node:fs';
import { readFile, rm } from 'node:fs/promises';
import { basename } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { endOfLifeWarning } from '../scripts/package/node.ts';
import { COMMANDS } from '../src/cli/commands/index.ts';
import { RELEASE } from '../src/contract/release.ts';
import { ROOT } from './support/built.ts';
import { nodeLicenseOptions } from './support/node-license.ts';
import { type Ended, mustRun, runProgram, type Running, startProgram } from './support/program.ts';
import { makeFolder } from './support/stale.ts';

const CONDAS_NODE = process.env['PGORBIT_SHARED_NODE'];
const IS_POSSIBLE =
  process.getuid?.() === 0 &&
  existsSync('/usr/bin/dpkg-deb') &&
  !process.config.variables.node_shared_openssl;
const MAINTAINER = 'Database team <db@example.com>';
const LIB = '/usr/lib/pgorbit';
const AS_NOBODY = 'setpriv --reuid=65534 --regid=65534 --clear-groups';

const MACHINE = `mkdir layers; mount -t tmpfs tmpfs layers
for dir in usr var etc; do
  mkdir -m 755 layers/$dir layers/$dir.work
  mount -t overlay overlay -o lowerdir=/$dir,upperdir=layers/$dir,workdir=layers/$dir.work /$dir
done
# The triggers, exclusions and clusters of this machine stay out of the test.
for dir in /var/lib /etc/dpkg /usr/local; do mount -t tmpfs -o mode=755 tmpfs $dir; done
mkdir /var/lib/dpkg; cp status /var/lib/dpkg
echo ready; exec sleep 3600`;

const build = (...args: string[]): Promise<Ended> =>
  runProgram('npm', ['run', '-s', 'package', '--', '--quick', ...args], { cwd: ROOT });

test.each([
  ['--revision=0', 'must be a positive integer'],
  ['--only=rpm', 'must be deb or tar'],
  ['--maintainer=nobody', 'must have the form'],
  ['--node=/bin/true', 'is not a Node'],
])('the build refuses %s', async (option, message) => {
  expect(await build(option)).toMatchObject({ code: 1, stderr: expect.stringContaining(message) });
});

test.skipIf(CONDAS_NODE === undefined)(
  'the build refuses a Node with libraries of its own (needs PGORBIT_SHARED_NODE)',
  async () => {
    expect((await build('--node', CONDAS_NODE!)).stderr).toMatch(/not self-contained.*libuv/);
  },
);

describe.skipIf(!IS_POSSIBLE)('the package (needs root, dpkg and a self-contained Node)', () => {
  let folder: string;
  let machine: Running | undefined;
  let init: string;

  const buildHere = (...args: string[]): Promise<Ended> =>
    build('--out', folder, ...nodeLicenseOptions(folder), ...args);
  const attempt = (script: string): Promise<Ended> =>
    runProgram('nsenter', ['-t', init, '-m', '-p', '-n', 'bash', '-ec', `cd; ${script}`], {
      env: { PATH: '/usr/sbin:/usr/bin:/sbin:/bin', HOME: folder },
    });
  async function sh(script: string): Promise<string> {
    const { code, stdout, stderr } = await attempt(script);
    if (code !== 0) throw new Error(`${script} ended with ${code}:\n${stdout}${stderr}`);
    return stdout.trim();
  }
  /** Starts a command that prints a line when it is ready, and returns its process ID. */
  const start = (command: string): Promise<string> =>
    sh(`read -r < <(exec 2>&1; ${command}); echo $!`);
  const IDLE = `${LIB}/node -e 'console.log(); setInterval(() => {}, 1e6)' --`;
  const end = (pid: string): Promise<string> =>
    sh(`kill ${pid}; while grep -qs . /proc/${pid}/cmdline; do sleep 0.05; done`);
  const homeOf = async (command: string): Promise<string | undefined> =>
    /(\/\S*pgorbit)\b/.exec((await attempt(`${command} status`)).stderr)?.[1];
  async function obstacles(): Promise<string[] | null> {
    const { code, stderr } = await attempt('dpkg --remove pgorbit');
    expect(code).toBe(1);
    return stderr.match(/(?<=^ {2})\S.*/gm);
  }

  beforeAll(async () => {
    folder = await makeFolder();
    await mustRun('cp', ['/var/lib/dpkg/status', folder]);
    const unshare = ['--mount', '--net', '--pid', '--mount-proc', '--kill-child'];
    machine = startProgram('unshare', [...unshare, 'sh', '-ec', MACHINE], { cwd: folder });
    const first = await Promise.race([once(machine.child.stdout!, 'data'), machine.ended]);
    if ('stderr' in first) throw new Error(first.stderr);
    const { pid } = machine.child;
    init = (await readFile(`/proc/${pid}/task/${pid}/children`, 'utf8')).trim();
  });
  afterAll(async () => {
    await machine?.stop('SIGKILL');
    await rm(folder, { recursive: true });
  });

  test("is not built without Node's license", async () => {
    expect(await build('--node-license=/none')).toMatchObject({
      code: 1,
      stderr: expect.stringContaining("Node's LICENSE is missing"),
    });
  });

  test('is built and installed, and needs no program of the PATH', async () => {
    const { stdout, stderr } = await buildHere('--maintainer', MAINTAINER);
    const outdated = endOfLifeWarning(Number.parseInt(process.versions.node), new Date());
    expect(stderr).toBe(outdated === null ? '' : `warning: ${outdated}\n`);
    const deb = stdout.trim().split('\n').at(-1)!;
    expect(basename(deb)).toBe(`pgorbit_${RELEASE}-1_${await sh('dpkg --print-architecture')}.deb`);
    expect(await sh('dpkg --install *-1_*.deb')).toContain('pgorbit doctor');
    expect(await sh(`${AS_NOBODY} env PATH=/none /usr/bin/pgorbit --version`)).toBe(RELEASE);
    const native = `require('koffi').load('libc.so.6').func('int abs(int)')(-7)`;
    expect(await sh(`cd ${LIB}/dist; ../node -p "${native}"`)).toBe('7');
    expect(await sh(`find ${LIB} /usr/bin/pgorbit ! -user 0 -o ! -type l -perm /022`)).toBe('');
    expect(await sh('dpkg --verify pgorbit')).toBe('');
    expect(await sh(`dpkg -L pgorbit | grep ^${LIB}/ | grep -v BUILD$`)).toMatch(/stamp$/);
  });

  test('has a manual page, completions and licenses', async () => {
    const page = (await sh('zcat /usr/share/man/man1/pgorbit.1.gz')).replaceAll('\\-', '-');
    for (const name of [...COMMANDS.map((one) => one.name), 'agent install-service'])
      expect(page).toContain(`.SS pgorbit ${name}\n.PP\nUsage: pgorbit ${name}`);
    expect(page).toContain('.TP\n.B --incremental\n');
    for (const [shell, file] of Object.entries({
      bash: 'bash-completion/completions/pgorbit',
      zsh: 'zsh/vendor-completions/_pgorbit',
      fish: 'fish/vendor_completions.d/pgorbit.fish',
    }))
      expect(await sh(`cat /usr/share/${file}`)).toContain(`completion ${shell}`);
    expect(await sh('cat /usr/share/doc/pgorbit/copyright')).toMatch(
      /Apache-2.0[^]*Node.js is licensed[^]*= koffi[^]*= node-addon-api[^]*commander[^]*Lukas Fittl/,
    );
  });

  test('names its maintainer, and has a changelog', async () => {
    expect(await sh("dpkg-query -Wf '${Maintainer}' pgorbit")).toBe(MAINTAINER);
    const changelog = await sh('zcat /usr/share/doc/pgorbit/changelog.Debian.gz');
    expect(changelog).toContain(`pgorbit (${RELEASE}-1)`);
    expect(changelog).toContain(` -- ${MAINTAINER}  `);
  });

  test.skipIf(!existsSync('/usr/bin/lintian'))('follows the policy (needs lintian)', async () => {
    const lintian = ['-c', 'lintian --allow-root --fail-on none *-1_*.deb'];
    const { code, stdout } = await runProgram('sh', lintian, { cwd: folder });
    expect({ code, errors: stdout.match(/^E: .*/gm) }).toEqual({ code: 0, errors: null });
  });

  test("keeps root's clusters in /var/lib/pgorbit, unless ~/.pgorbit has some", async () => {
    expect(await homeOf('pgorbit')).toBe('/var/lib/pgorbit');
    expect(await homeOf('PGORBIT_HOME=/var/pgorbit pgorbit')).toBe('/var/pgorbit');
    expect(await homeOf(`HOME=/var ${AS_NOBODY} pgorbit`)).toBe('/var/.pgorbit');
    await sh('mkdir -p .pgorbit/{engines/18/bin,other/admin}; chown 65534 .pgorbit/other');
    expect(await homeOf('pgorbit')).toBe('/var/lib/pgorbit');
    for (const part of ['admin', 'db1/agent']) {
      await sh(`rm -r .pgorbit; mkdir -p .pgorbit/shop/${part}`);
      expect(await homeOf('pgorbit')).toBe(`${folder}/.pgorbit`);
    }
    await sh('rm -r .pgorbit');
  });

  test('is upgraded under running processes, but not removed', async () => {
    const agent = await start(`exec ${IDLE} ${LIB}/dist/agent/main.js --home /srv --cluster shop`);
    const router = await start(`exec ${AS_NOBODY} ${IDLE}`);
    expect(await obstacles()).toEqual(['cluster shop in /srv']);

    const before = await sh(`cat ${LIB}/dist/BUILD`);
    const { stdout } = await buildHere('--revision=2', '--only=deb');
    expect(stdout).toMatch(/^.*-2_\w+\.deb\n$/);
    expect(await sh('dpkg --install *-2_*.deb')).toContain('pgorbit up');
    expect(await sh(`cat ${LIB}/dist/BUILD`)).not.toBe(before);
    expect(await obstacles()).toEqual(['cluster shop in /srv']);
    await end(agent);
    expect(await obstacles()).toEqual([`process ${router}`]);
    await end(router);
  });

  test('is purged once the last server has stopped, and leaves the data', async () => {
    const data = '/var/lib/pgorbit/shop/db1/members/main/pg1/storage/data';
    await sh(`mkdir -p ${data}; echo 18 >${data}/PG_VERSION`);
    const server = await start(`cd ${data}; exec -a /opt/bin/postgres ${IDLE}`);
    // These do not count: another server, a mere mention of the path, and a container.
    await start(`exec -a /opt/bin/postgres ${IDLE}`);
    await start(`exec sh -c 'echo; sleep 3600; :' ${LIB}/node`);
    const container = await start(`exec unshare --mount ${IDLE}`);
    await sh(`nsenter -t ${container} -m mount -t tmpfs tmpfs ${LIB}`);
    expect(await obstacles()).toEqual(['cluster shop in /var/lib/pgorbit']);
    await end(server);
    await sh(`dpkg --purge pgorbit; test ! -e ${LIB}; test ! -e /usr/bin/pgorbit`);
    expect(await sh(`cat ${data}/PG_VERSION`)).toBe('18');
  });

  test('works from the tarball, also in another folder and through a link', async () => {
    const manual = await readFile(`${ROOT}/docs/install.md`, 'utf8');
    await sh(`tar -xf *.tar.gz ${/^tar -xf \S+ (.*)/m.exec(manual)![1]}`);
    expect(await homeOf('/usr/local/bin/pgorbit')).toBe('/var/lib/pgorbit');
    await sh('cd /usr/local; mkdir "a b"; mv bin lib "a b"; ln -s "a b/bin/pgorbit" link');
    expect(await sh('/usr/local/link --version')).toBe(RELEASE);
  });
});
