/** Checks the commands, manifests, links and names in all pages. test/reference checks the reference. */
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { dirname, join, relative } from 'node:path';
import { fileURLToPath } from 'node:url';
import { describe, expect, it } from 'vitest';
import { Command } from '../src/cli/command.ts';
import { COMMANDS } from '../src/cli/commands/index.ts';
import { goal as goalSchema } from '../src/model/record.ts';
import { RUNBOOKS } from '../src/model/runbooks.ts';
import { RULES } from '../src/decide/group/rules.ts';
import { loadManifest } from '../src/manifest/load.ts';

const root = fileURLToPath(new URL('..', import.meta.url));
const text = (path: string): string => readFileSync(join(root, path), 'utf8');
/** A page without its code blocks. */
const prose = (page: string): string => text(page).replaceAll(/```[\s\S]*?```/g, '');

function markdownIn(folder: string): string[] {
  return readdirSync(join(root, folder), { recursive: true, encoding: 'utf8' })
    .filter((name) => name.endsWith('.md'))
    .map((name) => join(folder, name));
}
const PAGES = ['README.md', 'README.zh-CN.md', 'CHANGELOG.md', ...markdownIn('docs')];

/** The cells of every table row. */
const rows = (path: string): string[][] =>
  text(path)
    .split('\n')
    .filter((line) => line.startsWith('|'))
    .map((line) =>
      line
        .split('|')
        .slice(1, -1)
        .map((cell) => cell.trim()),
    );

/** Finds the union `type` in a source file, and returns the values of its discriminant `word`. */
function kinds(path: string, type: string, word: string): string[] {
  const body = new RegExp(`export type ${type} =([\\s\\S]*?);\\n\\n`).exec(text(path))?.[1] ?? '';
  return [...body.matchAll(new RegExp(`\\b${word}: '([a-z-]+)'`, 'g'))].map((match) => match[1]!);
}

describe('the command line', () => {
  it.each(PAGES)('has every command that %s shows', (page) => {
    const known = new Set([...COMMANDS.map(({ name }) => name), 'help']);
    const code = text(page).match(/```sh\n[^`]*```|`[^`\n]+`/g) ?? [];
    const shown = code.flatMap((piece) =>
      [...piece.matchAll(/(?:^|[`(/])pgorbit ([a-z]+)/gm)].map((match) => match[1]!),
    );
    expect(shown.filter((command) => !known.has(command))).toEqual([]);
  });
});

/** The arguments of each call of pgorbit in shell code, also of one within `$(…)`. */
function callsIn(code: string): string[][] {
  const word = /'[^'\n]*'|"[^"\n]*"|[^\s'"#|&;()<>]+/g;
  const call = new RegExp(`(?:^ *|[(|&;$] ?|bin/)pgorbit((?: +(?:${word.source}))+)`, 'gm');
  return [...code.matchAll(call)].map(([, words]) =>
    words!.match(word)!.map((one) => one.replace(/^(['"])(.*)\1$/, '$2')),
  );
}

/** Parses the arguments without running the command, and returns the parser's complaint, if any. */
async function complaintAbout(argv: string[]): Promise<string | undefined> {
  const accepted = new Error('the command would begin');
  const program = new Command('pgorbit', () => {
    throw accepted;
  })
    .exitOverride()
    .enablePositionalOptions()
    .configureOutput({ writeErr: () => undefined });
  const entry = COMMANDS.find(({ name }) => name === argv[0]);
  if (entry === undefined) return `unknown command ${argv[0]}`;
  (await entry.load()).define(program.sub(entry.name, entry.summary));
  const outcome = await program.parseAsync(argv, { from: 'user' }).catch((error: unknown) => error);
  return outcome === accepted ? undefined : `pgorbit ${argv.join(' ')}: ${String(outcome)}`;
}

describe('the README and the guides', () => {
  const guides = PAGES.filter((page) => /^(README|docs\/guide\/)/.test(page));

  it('are searched for nested commands, and a wrong option is noticed', async () => {
    expect(callsIn(`psql "$(pgorbit uri -d 'a b')" && pgorbit down # pgorbit stops`)).toEqual([
      ['uri', '-d', 'a b'],
      ['down'],
    ]);
    expect(await complaintAbout(['version', '--wrong'])).toContain('unknown option');
  });

  it.each([...guides, ...markdownIn('docs/reference')])(
    '%s shows only commands that the parser accepts',
    async (page) => {
      const complaints = async (pieces: string[]): Promise<string[]> =>
        (await Promise.all(pieces.flatMap(callsIn).map(complaintAbout))).filter(
          (complaint) => complaint !== undefined,
        );
      expect(await complaints(text(page).match(/```sh\n[^`]*```/g) ?? [])).toEqual([]);

      // A sentence may name a command without its operands.
      const named = await complaints([...prose(page).matchAll(/`([^`\n]+)`/g)].map((m) => m[1]!));
      expect(named.filter((one) => !/missing required|required option/.test(one))).toEqual([]);
    },
    120_000,
  );
});

describe('the architecture', () => {
  const decider = 'docs/architecture/decider.md';
  const named = new Set(
    ['docs/architecture.md', decider]
      .flatMap(rows)
      .flatMap(([first]) => [...(first ?? '').matchAll(/`([^`]+)`/g)].map((match) => match[1])),
  );
  const steps = new Set([...text(decider).matchAll(/`([a-z-]+)`/g)].map((match) => match[1]));

  it('has a row for every rule', () => {
    expect(RULES.map((rule) => rule.name).filter((name) => !named.has(name))).toEqual([]);
  });

  it('has a row for every goal', () => {
    const goals = goalSchema.oneOf!.map(({ properties }) => String(properties!['kind']!.enum![0]));
    expect(goals).toContain('promote');
    expect(goals.filter((goal) => !named.has(goal))).toEqual([]);
  });

  it('names every step', () => {
    const all = kinds('src/members/postgres/next-step.ts', 'Step', 'do');
    expect(all).toContain('take-over');
    expect(all.filter((step) => !steps.has(step))).toEqual([]);
  });

  it('names every folder of the sources', () => {
    const folders = readdirSync(join(root, 'src'), { withFileTypes: true })
      .filter((entry) => entry.isDirectory())
      .map((entry) => `src/${entry.name}`);
    const rooms = [...named].map(String);
    expect(
      folders.filter(
        (folder) => !rooms.some((room) => room === folder || room.startsWith(`${folder}/`)),
      ),
    ).toEqual([]);
  });
});

describe('tables', () => {
  it.each(PAGES)('in %s have no row with more cells than the head', (page) => {
    const cells = (row: string): number => row.split(/(?<!\\)\|/).length;
    const tooLong = (prose(page).match(/(?:^\|.*\n)+/gm) ?? []).flatMap((table) => {
      const [head, ...rest] = table.trimEnd().split('\n');
      return rest.filter((row) => cells(row) > cells(head!));
    });
    expect(tooLong).toEqual([]);
  });
});

describe('Chinese pages', () => {
  /** The last section of the concepts, which the English page does not have. */
  const GLOSSARY = /^## 术语对照\n[^]*/m;

  /** What each line outside code is: a heading, an item of a list, a row, or a paragraph. */
  const outline = (page: string): string[] =>
    prose(page)
      .replace(GLOSSARY, '')
      .split('\n')
      .filter((line) => line !== '')
      .map((line) => /^(#+|-|\d+\.|\|) /.exec(line)?.[1] ?? 'text');

  const pages = PAGES.filter((page) => page.endsWith('.zh-CN.md'));

  it.each(pages)('%s has the headings, paragraphs, items and rows of the English page', (page) => {
    expect(outline(page)).toEqual(outline(page.replace('.zh-CN', '')));
  });

  const terms = rows('docs/concepts.zh-CN.md');
  const rejected = terms
    .slice(terms.findIndex(([first]) => first === '英文') + 2)
    .flatMap(([, chosen, others]) =>
      (others!.match(/[^、]+/g) ?? []).map((word) => ({ word, chosen })),
    );

  /** Chinese has no spaces, so a rejected word can appear where two harmless ones meet. */
  const HARMLESS = /[测尝重]试(?=恢复)|提升(?=主)|从(?=库[里中外])|还(?=原[样来地封])/g;

  const mistranslations = (content: string): string[] => {
    const checked = content.replace(GLOSSARY, '').replaceAll(HARMLESS, ' ');
    return rejected
      .filter(({ word }) => checked.includes(word))
      .map(({ word, chosen }) => `${word} → ${chosen}`);
  };

  it('are searched for the translations that the glossary rejects', () => {
    expect(mistranslations('先尝试恢复，再做主备切换')).toEqual(['主备切换 → 主动切换']);
  });

  it('use one translation for each term, and so does the console', () => {
    const sources = readdirSync(join(root, 'src/console'), { recursive: true, encoding: 'utf8' })
      .filter((name) => /\.(tsx?|html)$/.test(name))
      .map((name) => join('src/console', name));
    expect(
      [...pages, ...sources].flatMap((file) =>
        mistranslations(text(file)).map((found) => `${file}: ${found}`),
      ),
    ).toEqual([]);
  });
});

describe('manifests', () => {
  const shown = PAGES.flatMap((page) =>
    [...text(page).matchAll(/```yaml\n([\s\S]*?)```/g)].map((match) => ({
      page,
      block: match[1]!,
    })),
  );

  it.each(shown.filter(({ block }) => block.includes('cluster:')))(
    'in $page are valid',
    ({ page, block }) => {
      expect(loadManifest(block, { file: page, baseDir: '/' })).toMatchObject({ ok: true });
    },
  );
});

describe('source files', () => {
  const files = ['src', 'sim', 'chaos', 'bench', 'test'].flatMap((folder) =>
    readdirSync(join(root, folder), { recursive: true, encoding: 'utf8' }).map(
      (name) => `/${folder}/${name}`,
    ),
  );

  it.each(PAGES.filter((page) => page.startsWith('docs/')))('named in %s exist', (page) => {
    const named = [...text(page).matchAll(/`([\w./-]+\.ts)`/g)].map((match) => match[1]!);
    expect(named.filter((name) => !files.some((file) => file.endsWith(`/${name}`)))).toEqual([]);
  });

  it.each(PAGES.filter((page) => page.startsWith('docs/')))('folders in %s exist', (page) => {
    const layers = readdirSync(join(root, 'src')).join('|');
    const folder = new RegExp(`\`(?:src/)?((?:${layers})(?:/[a-z-]+)+)/?\``, 'g');
    const named = [...text(page).matchAll(folder)].map((match) => match[1]!);
    expect(named.filter((name) => !existsSync(join(root, 'src', name)))).toEqual([]);
  });

  it('have the subfolders that the map of the architecture names', () => {
    const named = rows('docs/architecture.md').flatMap(([first, purpose]) => {
      const parent = /`(src\/[a-z]+)`/.exec(first ?? '')?.[1] ?? '';
      return [...(purpose ?? '').matchAll(/`([a-z-]+)\/`/g)].map(([, sub]) => join(parent, sub!));
    });
    expect(named).toContain('src/agent/host');
    expect(named.filter((folder) => !existsSync(join(root, folder)))).toEqual([]);
  });
});

/** The anchors that GitHub gives to the headings of a page. */
const anchorsOf = (page: string): string[] =>
  [...prose(page).matchAll(/^#+ (.*)$/gm)].map(([, heading]) =>
    heading!
      .toLowerCase()
      .replaceAll(/[^\p{L}\p{N} _-]/gu, '')
      .replaceAll(' ', '-'),
  );

describe('links', () => {
  it.each(PAGES)('of %s lead to headings that exist', (page) => {
    const broken = [...prose(page).matchAll(/\]\(([^):#\s]*)#([^)]+)\)/g)].filter(
      ([, file, anchor]) =>
        !anchorsOf(file === '' ? page : join(dirname(page), file!)).includes(anchor!),
    );
    expect(broken.map(([link]) => link)).toEqual([]);
  });

  it.each(PAGES)('of %s lead to files that exist', (page) => {
    const targets = [...prose(page).matchAll(/\]\(([^)#\s]+)(?:#[^)]*)?\)/g)].map(
      (match) => match[1]!,
    );
    const local = targets
      .filter((target) => !/^[a-z]+:/.test(target))
      .map((target) => join(dirname(page), target));
    expect(
      local
        .filter((target) => !existsSync(join(root, target)))
        .map((target) => relative('.', target)),
    ).toEqual([]);
  });

  it('of `status` can be looked up in the Chinese runbooks', () => {
    const listed = new Set(rows('docs/troubleshooting.zh-CN.md').map((cells) => cells[2]));
    expect(Object.keys(RUNBOOKS).filter((anchor) => !listed.has(`\`#${anchor}\``))).toEqual([]);
  });

  it('reach every page of docs from the README', () => {
    const reached = new Set(['README.md']);
    for (const page of reached) {
      for (const [, target] of text(page).matchAll(/\]\(([^)#\s]+\.md)(?:#[^)]*)?\)/g)) {
        if (!/^[a-z]+:/.test(target!)) reached.add(join(dirname(page), target!));
      }
    }
    expect(PAGES.filter((page) => !reached.has(page))).toEqual([]);
  });
});
