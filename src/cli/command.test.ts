import { describe, expect, it } from 'vitest';
import { Command } from './command.ts';
import { COMMANDS } from './commands/index.ts';

/** Parses a command line without running it. Returns its options or its error, and what it printed. */
async function parse(line: string): Promise<{ outcome: unknown; printed: string }> {
  let printed = '';
  const words = line.split(' ');
  const program = new Command('pgorbit', (options) => {
    throw new Error('parsed', { cause: options });
  })
    .enablePositionalOptions()
    .exitOverride()
    .configureOutput({ writeOut: (text) => void (printed += text) });
  const { name, summary, load } = COMMANDS.find((one) => one.name === words[0])!;
  (await load()).define(program.sub(name, summary));
  const outcome = await program
    .parseAsync(words, { from: 'user' })
    .catch((error: Error) => error.cause ?? error);
  return { outcome, printed };
}

describe.each([
  ['backup', 'to', 'repo'],
  ['backup', 'from', 'parent'],
  ['backup archive', 'to', 'repo'],
  ['backup ls', 'from', 'repo'],
  ['backup verify', 'from', 'repo'],
  ['backup rm', 'from', 'repo'],
  ['backup pin b', 'from', 'repo'],
  ['backup unpin b', 'from', 'repo'],
  ['restore', 'from', 'repo'],
  ['restore', 'to', 'at'],
  ['branch create b', 'from', 'source'],
  ['reinit n2', 'from', 'source'],
  ['standby reinit s1', 'from', 'source'],
  ['standby rebuild s1', 'from', 'source'],
])('%s --%s', (command, former, name) => {
  it(`means --${name}`, async () => {
    const present = await parse(`${command} --${name} x`);
    expect(present.outcome).toMatchObject({ [name]: 'x' });
    expect(await parse(`${command} --${former} x`)).toEqual(present);
  });

  it(`is refused beside --${name}`, async () => {
    const { outcome } = await parse(`${command} --${name} x --${former} y`);
    expect(outcome).toMatchObject({ code: 'usage', hint: `leave out --${former}` });
  });

  it('is not in the help', async () => {
    const { printed } = await parse(`${command} --help`);
    expect(printed).toContain(`--${name} <`);
    expect(printed).not.toContain(`--${former} `);
  });
});

it('gives a former name before a subcommand the meaning that it has there', async () => {
  expect((await parse('backup --from x ls')).outcome).toEqual({ repo: 'x' });
});

describe.each([
  'sql',
  'uri',
  'top',
  'verify',
  'rebalance',
  'restore',
  'drill s1',
  'backup verify',
  'branch uri b',
])('%s --database', (command) => {
  it('means --db', async () => {
    const present = await parse(`${command} --db x --db y`);
    expect(present.outcome).toMatchObject({ db: command === 'restore' ? ['x', 'y'] : 'y' });
    expect(await parse(`${command} --database x --database=y`)).toEqual(present);
    expect(await parse(`${command} --db x --database y`)).toEqual(present);
  });

  it('is not in the help', async () => {
    const { printed } = await parse(`${command} --help`);
    expect(printed).toContain('--db <name>');
    expect(printed).not.toContain('--database');
  });
});
