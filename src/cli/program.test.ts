import { readdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { Readable } from 'node:stream';
import { beforeEach, describe, expect, it } from 'vitest';
import { COMMANDS } from './commands/index.ts';
import { commandIn, runCommandLine, wantsJson } from './program.ts';
import { temporaryFolder } from '../system/testing/fixtures.ts';

let home: string;
/** The text on standard input. */
let input = '';
beforeEach(() => {
  home = temporaryFolder();
});

/** Runs the command line in-process, with an empty PGORBIT_HOME and without a terminal. */
async function pgorbit(...argv: string[]): Promise<{ code: number; out: string; err: string }> {
  let out = '';
  let err = '';
  const code = await runCommandLine(argv, {
    env: { PGORBIT_HOME: join(home, 'h'), PATH: process.env['PATH'], HOME: home },
    cwd: home,
    stdin: Object.assign(Readable.from([input]), { isTTY: false }) as unknown as NodeJS.ReadStream,
    stdout: { write: (text) => void (out += text) },
    stderr: { write: (text) => void (err += text) },
    signal: new AbortController().signal,
  });
  return { code, out, err };
}

describe('the command line', () => {
  const nested = [
    'add replica',
    'add logger',
    'add standby',
    'wal ls',
    'wal verify',
    'volume create',
    'volume ls',
    'volume du',
    'volume reclaim',
    'volume grow',
    'volume check',
    'host add',
    'host ls',
    'host token',
    'host rm',
    'host replace',
    'host admin-token',
    'agent install-service',
    'rotate certificates',
    'rotate credentials',
    'standby follow',
    'standby reinit',
    'site switchover',
    'site promote',
    'site detach',
    'add backup',
    'undo ls',
    'engine ls',
    'engine install',
    'notify test',
    ...['create', 'ls', 'uri', 'reset', 'rm'].map((sub) => `branch ${sub}`),
  ];
  const parents = new Set([
    'add',
    'volume',
    'wal',
    'host',
    'rotate',
    'standby',
    'site',
    'branch',
    'engine',
    'notify',
  ]);
  const single = COMMANDS.map(({ name }) => name).filter((name) => !parents.has(name));

  it.each([...single, ...nested])('has help with an example for %s', async (name) => {
    const { code, out, err } = await pgorbit(...name.split(' '), '--help');
    expect(code).toBe(0);
    expect(err).toBe('');
    expect(out).toMatch(/Examples?:\n {2}(psql "\$\()?pgorbit /);
    expect(out).toContain('--json');
  });

  it.each([
    ...['backup', 'branch', 'engine', 'host', 'undo', 'volume', 'wal'].map((group) => [
      group,
      'ls',
      'list',
    ]),
    ...['backup', 'branch', 'host'].map((group) => [group, 'rm', 'remove']),
  ])('takes `%s %s` also as `%s`, and shows only the first', async (group, shown, alias) => {
    const help = await pgorbit(group, shown, '--help');
    expect(help.out).toMatch(`Usage: pgorbit ${group} ${shown} [options]`);
    expect(await pgorbit(group, alias, '--help')).toEqual(help);
    const terms = (await pgorbit(group, '--help')).out.match(/^ {2}[a-z|]+/gm);
    expect(terms).toContain(`  ${shown}`);
    expect(terms).not.toContain(`  ${alias}`);
  });

  it.each(COMMANDS.map(({ name }) => name))(
    'has no heading of the main help for %s',
    async (name) => {
      expect((await pgorbit(name, '--help')).out).not.toContain('This machine:');
    },
  );

  it('takes `remove` also as `rm`', async () => {
    const help = await pgorbit('remove', '--help');
    expect(help.out).toMatch('Usage: pgorbit remove [options] <member...>');
    expect(await pgorbit('rm', '--help')).toEqual(help);
  });

  it('takes --from of `add standby` as its group', async () => {
    const { code, err } = await pgorbit('add', 'standby', '--from', 'a', '--group', 'b');
    expect(code).toBe(2);
    expect(err).toContain('--from names group a, and --group names b');
  });

  it.each([
    ['statsu', 'did you mean `pgorbit status`?'],
    ['switch', 'did you mean `pgorbit switchover`?'],
    ['branch delete', 'did you mean `pgorbit branch rm`?'],
    ['host remov', 'did you mean `pgorbit host remove`?'],
    ['uri --databas x', 'did you mean `pgorbit uri --database`?'],
    ['uri --membr=n1', 'did you mean `pgorbit uri --member`?'],
    ['uri --dbname x', 'did you mean `pgorbit uri --db`?'],
    ['failover', '`pgorbit switchover` replaces'],
    ['create', '`pgorbit up` creates'],
    ['user', '`pgorbit add database NAME`'],
    ['town', 'see `pgorbit --help`'],
    ['status --user', 'see `pgorbit status --help`'],
    ['switchover n2 --to n3', 'name the new primary once'],
    ['uri --format xml', 'it may be uri or env or jdbc'],
  ])('answers `%s` with the hint: %s', async (line, hint) => {
    expect(await pgorbit(...line.split(' '))).toMatchObject({
      code: 2,
      err: expect.stringContaining(`\nhint: ${hint}`),
    });
  });

  it('lists every command', async () => {
    const { code, out } = await pgorbit('--help');
    expect(code).toBe(0);
    const listed = COMMANDS.filter(
      ({ name, summary }) => out.includes(`  ${name} `) && out.includes(summary),
    );
    expect(listed).toEqual(COMMANDS);
  });

  it.each([
    ['an unknown command', ['explode']],
    ['an unknown option', ['status', '--explode']],
    ['a missing operand', ['promote']],
    ['too many operands', ['down', 'now']],
    ['a bad time-out', ['status', '--timeout', 'soon']],
    ['a negative number of replicas', ['scale', '--replicas', '-1']],
    ['a number of replicas that is none', ['scale', '--replicas', 'two']],
    ['an endpoint that there is not', ['uri', '--endpoint', 'rx']],
    ['a member and an endpoint', ['uri', '--endpoint', 'rw', '--member', 'n1']],
    ['settings that are none', ['set', 'main', 'work_mem']],
    ['a shell that there is not', ['completion', 'csh']],
    ['a size that is none', ['volume', 'create', 'v', '--size', 'huge']],
    ['following as one document', ['events', '-f', '--json']],
    ['a role that there is not', ['add', 'arbiter']],
    ['a volume for a replica', ['add', 'replica', '--volume', 'v']],
    ['WAL of nothing', ['wal', 'ls']],
    ['WAL of two things', ['wal', 'verify', '--member', 'n1', 'x']],
    ['a command of commands alone', ['volume']],
    ['a file that is not there', ['up', 'nowhere.yaml']],
    ['a folder as manifest', ['up', '.']],
  ])('refuses %s with a usage error, and changes nothing', async (_what, argv) => {
    const { code, out, err } = await pgorbit(...argv);
    expect(code).toBe(2);
    expect(out.replace(/^\{[^]*\}\n$/, '')).toBe('');
    expect(err).toMatch(/^error: .+\nhint: .+/m);
    expect(readdirSync(home)).toEqual([]);
  });

  it.each([
    ['status'],
    ['sql', '-c', 'select 1'],
    ['switchover'],
    ['down'],
    ['destroy', '--yes'],
    ['logs', 'n1'],
    ['events'],
    ['uri'],
    ['volume', 'du'],
    ['restart'],
    ['add', 'logger'],
    ['wal', 'ls', '--member', 'n1'],
  ])('says that there is no cluster: %s', async (...argv) => {
    const { code, err } = await pgorbit(...argv);
    expect(code).toBe(2);
    expect(err).toContain('there is no cluster');
    expect(err).toContain('pgorbit up');
  });

  it('removes nothing from the default repository if an empty one is named', async () => {
    const { code, err } = await pgorbit('backup', 'rm', '--keep', '1', '--repo', '');
    expect(code).toBe(2);
    expect(err).toContain('--repo is empty');
  });

  it('prints an error as a single JSON document', async () => {
    const { code, out, err } = await pgorbit('status', '--json');
    expect(code).toBe(2);
    expect(JSON.parse(out)).toMatchObject({ error: { code: 'no-such-cluster' } });
    expect(err).toContain('error: ');
    expect(JSON.parse((await pgorbit('--json', 'status', '--explode')).out)).toMatchObject({
      error: { code: 'usage' },
    });
  });

  it('shows every error of a manifest with its position, and writes nothing', async () => {
    writeFileSync(
      join(home, 'bad.yaml'),
      'cluster: shop\nhosts: { h1: 127.0.0.1 }\nvolumes: { main: ./v }\ngroups:\n  main:\n    storage: shared\n    volume: mian\n    members:\n      n1: { host: h1, role: primray }\n',
    );
    const { code, err } = await pgorbit('up', 'bad.yaml');
    expect(code).toBe(2);
    expect(err).toContain('bad.yaml:7:');
    expect(err).toContain('bad.yaml:9:');
    expect(err).toContain('nothing was changed');
    expect(readdirSync(home)).toEqual(['bad.yaml']);
  });

  it('reads a token from standard input or a file, where no process list shows it', async () => {
    input = 'pgorbit-login-abc\n';
    writeFileSync(join(home, 'token'), input);
    for (const place of ['-', '@token', 'pgorbit-login-abc'])
      expect(await pgorbit('login', place)).toMatchObject({
        code: 2,
        err: expect.stringContaining('incomplete'),
      });
    expect((await pgorbit('agent', '--join', '@none')).err).toContain('there is no file');
  });

  it('gives version as text and as JSON', async () => {
    expect((await pgorbit('version')).out).toMatch(/^pgorbit \d+\.\d+\.\d+\n$/);
    expect(JSON.parse((await pgorbit('version', '--json')).out)).toHaveProperty('version');
    expect((await pgorbit('--version')).out).toMatch(/^\d+\.\d+\.\d+\n$/);
  });
});

describe('commandIn and wantsJson', () => {
  it('find the command after options that take a value', () => {
    expect(commandIn(['--cluster', 'status', 'up'])).toBe('up');
    expect(commandIn(['--json', 'status'])).toBe('status');
    expect(commandIn(['help', 'up'])).toBe('up');
    expect(commandIn(['--help'])).toBeUndefined();
  });

  it('treat --json after -- as an operand', () => {
    expect(wantsJson(['status', '--json'])).toBe(true);
    expect(wantsJson(['psql', '--', '--json'])).toBe(false);
  });
});
