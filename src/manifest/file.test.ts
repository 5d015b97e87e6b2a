/** A manifest as people type and save it gives the same cluster as a clean one, or names the cause. */
import { describe, expect, it } from 'vitest';
import { setSetting } from './edit.ts';
import { decodeManifest } from './file.ts';
import { formatErrors } from './format.ts';
import { loadManifest } from './load.ts';

const CLEAN = `# my shop
cluster: shop
engine: { version: 18 }
hosts:
  h1: { address: 127.0.0.1, port: 7400 }
volumes:
  main: { path: /home/me/données, size: 1GB }
groups:
  main:
    storage: shared
    volume: main
    require_tls: false
    router: true
    reclone_above: 0.25
    election_timeout: 2min
    settings:
      work_mem: 16MB
      statement_timeout: 5s
      log_file_mode: 0640
    members: { n1: primary, n2: replica }
`;

/** The spec of a file, or its errors as they are printed. */
function read(content: string | Buffer) {
  const file = decodeManifest(Buffer.from(content), 'm.yaml', '/home/me');
  const loaded = loadManifest(file.text, { file: 'm.yaml', baseDir: '/srv' });
  if (file.errors.length > 0) return formatErrors(file.errors, file.text);
  return loaded.ok ? loaded.spec : formatErrors(loaded.errors, file.text);
}

function typed(clean: string, by: string): string {
  expect(CLEAN).toContain(clean);
  return CLEAN.replace(clean, () => by);
}

const SAVED: [string, (text: string) => Buffer][] = [
  ['UTF-8 with a byte order mark', (text) => Buffer.from(`\uFEFF${text}`)],
  ['UTF-16LE', (text) => Buffer.from(`\uFEFF${text}`, 'utf16le')],
  ['UTF-16BE', (text) => Buffer.from(`\uFEFF${text}`, 'utf16le').swap16()],
  ['CRLF', (text) => Buffer.from(text.replaceAll('\n', '\r\n'))],
  ['CR', (text) => Buffer.from(text.replaceAll('\n', '\r'))],
  ['~', (text) => Buffer.from(text.replace('/home/me', '~'))],
];

describe('the same cluster', () => {
  const clean = read(CLEAN);

  it('is what the clean manifest says', () => {
    expect(clean).toMatchObject({
      volumes: { main: { path: '/home/me/données', size: 2 ** 30 } },
      groups: { main: { requireTls: false, settings: { log_file_mode: '0640' } } },
    });
  });

  it.each([
    ['1GB', '1gb'],
    ['1GB', '1GiB'],
    ['1GB', '1024 m'],
    ['2min', '2m'],
    ['2min', '120S'],
    ['16MB', '16mb'],
    ['16MB', '16MiB'],
    ['5s', '5S'],
    ['false', 'off'],
    ['false', '"No"'],
    ['true', 'on'],
    ['true', 'YES'],
    ['18', '"18"'],
    ['7400', "'7400'"],
    ['0.25', '"0.25"'],
    ['shared', 'Shared'],
    ['primary', 'PRIMARY'],
    ['/home/me/données', "'~/données'"],
    ['    volume: main', '    volume: main\n    x-note: { any: thing }'],
  ])('if %j is written as %j', (from, to) => {
    expect(read(typed(from, to))).toEqual(clean);
  });

  it('with anchors under `x-` keys', () => {
    const anchors = 'x-dir: &dir ~/données\nx-a: &a { log_file_mode: 0640 }\nx-b: &b {}\n';
    const text = typed('log_file_mode: 0640', '<<: [*b, *a]').replace('/home/me/données', '*dir');
    expect(read(anchors + text)).toEqual(clean);
  });

  it.each(SAVED)('with %s, which an edit keeps', (_how, save) => {
    expect(read(save(CLEAN))).toEqual(clean);
    const file = decodeManifest(save(CLEAN), 'm.yaml', '/home/me');
    expect(file.encode(setSetting(file.text, 'main', 'work_mem', '8MB'))).toEqual(
      save(typed('16MB', '8MB')),
    );
  });

  it('if a router that is `on` gets a setting', () => {
    const edited = (text: string) => setSetting(text, 'main', 'consistency', 'global', 'router');
    expect(edited(typed('true', 'on'))).toBe(edited(CLEAN));
  });
});

it.each([
  ['search_path', '""', ''],
  ['application_name', '16mb', '16mb'],
  ['app.cache_size', '16mb', '16mb'],
  ['application_name', '"007"', '007'],
  ['application_name', 'Yes', 'Yes'],
  ['log_directory', '~/$HOME', '~/$HOME'],
  ['application_name', 'a\u00a0b', 'a\u00a0b'],
])('the setting %s: %s stays as it is', (name, written, value) => {
  expect(read(typed('work_mem: 16MB', `${name}: ${written}`))).toMatchObject({
    groups: { main: { settings: { [name]: value } } },
  });
});

describe('a message names the cause', () => {
  it.each([
    [Buffer.from(CLEAN, 'latin1'), 'm.yaml is not valid UTF-8 in line 7'],
    [Buffer.from(CLEAN, 'utf16le'), 'UTF-16 without a byte order mark'],
    [Buffer.from([0xff, 0xfe, 0, 0, 0x61, 0, 0, 0]), 'UTF-32'],
    [Buffer.from('\uFEFFa\uD800b', 'utf16le'), 'm.yaml is not valid UTF-16'],
  ])('of an encoding that is not understood: %#', (bytes, message) => {
    expect(() => read(bytes)).toThrow(message);
  });

  it.each([
    ['/home/me', '$HOME', 'm.yaml:7:17: the path contains `$HOME`'],
    ['/home/me/données', '"/data/${USER}"', 'the path contains `${USER}`'],
    ['/home/me', '~postgres', '`~/` stands for your home folder'],
    ['cluster: ', 'cluster:\u00a0 ', 'm.yaml:2:9: there is a no-break or invisible space (U+00A0)'],
    ['/home/me', '\u200b/home/me', 'invisible space (U+200B)'],
    ['    volume', '\u00a0\u00a0\u00a0\u00a0volume', 'm.yaml:11:1: there is a no-break'],
    ['cluster: ', 'cluster：', 'a full-width colon'],
    ['/home/me/données', '“/data”', 'a typographic quotation mark'],
    ['false', 'maybe', '`require_tls` cannot be "maybe"'],
    ['7400', '"80"', 'a port from 1024 to 65535'],
  ])('if %j is written as %j', (from, to, message) => {
    expect(read(typed(from, to))).toContain(message);
  });

  it.each([
    ['40 brackets', `a: ${'['.repeat(40)}${']'.repeat(40)}`],
    ['10,000 brackets', `a: ${'['.repeat(10_000)}${']'.repeat(10_000)}`],
    ['10,000 lists', `${'- '.repeat(10_000)}a`],
    ['1,000 mappings', Array.from({ length: 1000 }, (_, i) => `${' '.repeat(i)}a:`).join('\n')],
  ])('in a short line for %s', (_what, text) => {
    const printed = read(text) as string;
    expect(printed).toContain('m.yaml:1:1: the manifest is nested more than 32 levels deep');
    expect(printed.length).toBeLessThan(250);
  });
});

describe('a manifest of a hostile size', () => {
  const lines = (count: number, line: (i: number) => string): string =>
    Array.from({ length: count }, (_, i) => `${line(i)}\n`).join('');
  const group =
    'cluster: a\nhosts: { h: 127.0.0.1 }\ngroups:\n main:\n  storage: local\n  members:\n';

  it.each([
    ['400 kB of brackets', `a: ${'['.repeat(400_000)}`, 'nested more than 32 levels'],
    ['2 MB', 'a'.repeat(2_000_000), 'larger than 1 MB'],
    ['10,000 keys', lines(10_000, () => 'a: 1'), 'more than 50000 YAML tokens'],
    [
      'merges that double',
      `a0: &a0 { a: 1 }\n${lines(60, (i) => `a${i + 1}: &a${i + 1} { <<: [*a${i}, *a${i}] }`)}`,
      'more than 50000 YAML nodes',
    ],
    ['2,000 aliases', `a: &a 1\nb:\n${lines(2000, () => '- *a')}`, 'more than 1000 aliases'],
    ['a long key with spaces', `? a${' '.repeat(900_000)}b`, 'unknown key'],
    ['syntax errors', lines(1000, () => ']'), 'at least 50 errors'],
    ['repeated keys', lines(2000, () => 'a: 1'), 'at least 50 errors'],
    ['unknown keys', lines(2000, (i) => `key${i}: 1`), 'at least 50 errors'],
    ['wrong values', group + lines(1000, (i) => `   n${i}: wrong`), 'at least 50 errors'],
    ['contradictions', group + lines(1000, (i) => `   n${i}: primary`), 'at least 50 errors'],
  ])('is refused briefly, from a file and by the API: %s', (_what, text, message) => {
    const loaded = loadManifest(text, { file: 'm.yaml', baseDir: '/' });
    for (const printed of [read(text), loaded.ok || formatErrors(loaded.errors, text)]) {
      expect(printed).toContain(message);
      expect((printed as string).length).toBeLessThan(20_000);
    }
  });

  it('is not edited', () => {
    expect(() => setSetting(`a: ${'['.repeat(400_000)}`, 'main', 'a', '1')).toThrow('nested');
  });
});

it('takes `$` literally if it is escaped, or if the manifest is in force already', () => {
  const literal = { volumes: { main: { path: '/srv/$HOME/données' } } };
  expect(read(typed('/home/me/données', String.raw`"\x24HOME/données"`))).toMatchObject(literal);
  const stored = loadManifest(typed('/home/me', '$HOME'), { file: 'm.yaml', baseDir: '/srv' });
  expect(stored).toMatchObject({ spec: literal });
});

it('looks for variables in the paths of a list of repositories', () => {
  const text = `cluster: shop\nhosts: { h1: 127.0.0.1 }\ngroups:\n  main: { storage: local, members: { n1: primary }, backup: [{ to: /a }, { to: $HOME/b }] }\n`;
  expect(read(text)).toContain('the path contains `$HOME`');
});
