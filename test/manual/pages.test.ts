/** Verifies without servers that the scripts account for everything that the pages print. */
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, it } from 'vitest';
import { ROOT } from '../support/built.ts';
import { piecesIn, piecesOf, withoutComments } from './page.ts';
import { stepsOf, type Sitting } from './script.ts';

/** The pages of which no command runs, with the reasons. */
const NOT_RUN = {
  'docs/guide/citus.md': 'Citus is not among the tools that CI installs.',
  'docs/guide/move-to-citus.md': 'Citus is not among the tools that CI installs.',
  'docs/guide/containers.md':
    'It needs a container engine. `npm run test:image` runs its example without one.',
};

/** The pages of the reference whose examples continue a guide. */
const REFERENCE = ['router', 'router-operation', 'sharding'].map(
  (name) => `docs/reference/${name}.md`,
);

const FOLDER = join(ROOT, 'test/manual');
const guides = readdirSync(join(ROOT, 'docs/guide')).filter((name) => !name.includes('.zh-CN'));
const pages = [
  'README.md',
  ...guides.map((name) => `docs/guide/${name}`),
  ...REFERENCE,
  'docs/troubleshooting.md',
];
const files = readdirSync(join(FOLDER, 'scripts'));
const modules = await Promise.all(
  files.map((file) => import(join(FOLDER, 'scripts', file)) as Promise<{ sitting: Sitting }>),
);
const scripts = modules.flatMap(({ sitting }) => sitting.scripts);

describe('the README and the guides', () => {
  it('each have a script, or a reason for having none', () => {
    const known = [...scripts.map(({ page }) => page), ...Object.keys(NOT_RUN)];
    expect(known.sort()).toEqual([...pages].sort());
  });

  it.each(files)('%s is followed by a test', (file) => {
    const test = readFileSync(join(FOLDER, file.replace('.ts', '.pg.test.ts')), 'utf8');
    expect(test).toContain(`./scripts/${file}`);
  });

  it.each(scripts)('$page has nothing that is neither run nor listed', ({ page, notes }) => {
    expect(stepsOf(piecesOf(page), notes)).not.toEqual([]);
  });

  it.each(pages)('%s has no block of output that was not captured', (page) => {
    expect(piecesOf(page).filter(({ output }) => output?.text === '')).toEqual([]);
  });

  it.each(pages)('%s has the same commands in Chinese, but for the time zone', (page) => {
    const code = (path: string): string[] =>
      piecesOf(path).flatMap(({ text, output }) => [
        withoutComments(text).replace('Asia/Shanghai', 'Europe/Berlin'),
        output?.text ?? '',
      ]);
    expect(code(page.replace('.md', '.zh-CN.md'))).toEqual(code(page));
  });
});

describe('a page', () => {
  it('is divided into commands, also in a list', () => {
    const commands = ['a # b', 'c &&\n  d', 'for e in f; do\n  g\ndone', "h <<'I'\nj\nI", 'k'];
    const page = ['```', 'output', '```', '```sh', ...commands, '```'].join('\n');
    for (const markdown of [page, page.replaceAll(/^/gm, '   ')])
      expect(piecesIn(markdown).map(({ text }) => text)).toEqual(commands);
  });

  it('loses only its comments in a comparison', () => {
    expect(withoutComments(`a --b ' # c'  # d's\ne; -- f`)).toBe(`a --b ' # c'\ne;`);
  });

  it('is refused if its notes do not fit', () => {
    const pieces = piecesIn('```sh\na\nb\n```\n```bash\nc\n```');
    expect(() => stepsOf(pieces, [])).toThrow('neither used nor listed');
    expect(() => stepsOf(pieces, [{ at: 'b' }, { at: 'a' }])).toThrow('no further "a"');
    expect(() => stepsOf(pieces, [{ at: 'a', values: { X: '1' } }])).toThrow('no "X"');
  });
});
