/**
 * Turns what can be reached from the README into the generator's input. Every page is there twice,
 * at its path in the repository and below zh/, so that a reader stays in one language's navigation
 * and search. This file needs none of the site's packages, and so `npm test` can test it.
 */
import { existsSync, readdirSync, readFileSync, statSync } from 'node:fs';
import { basename, dirname, extname, join, relative } from 'node:path';

export type Language = 'en' | 'zh';

export interface Section {
  text: string;
  items: { text: string; link: string }[];
}

/** The folder of the site with unchanged copies of the files that pages link to. */
export const DOWNLOADS = 'downloads';

const CHINESE = '.zh-CN.md';
const CODE_BLOCK = /^ *(`{3,})[^]*?^ *\1/gm;
/** Code comes first, so that what looks like a comment or a link in it is left alone. */
const MARKUP = /^ *(`{3,})[^]*?^ *\1|(`+).*?\2|(<!--[^]*?-->)|\]\(([^)\s]+)\)/gm;
const IMAGE = /\.(png|svg|jpe?g|gif|webp)$/;
const SYNTAX = /^(json|sh|ts|ya?ml)$/;
/** Highlighting a longer file takes seconds. */
const HIGHLIGHTED_CHARACTERS = 20_000;

/** The anchor that GitHub gives to a heading. */
export const anchorOf = (heading: string): string =>
  heading
    .toLowerCase()
    .replaceAll(/[^\p{L}\p{M}\p{N} _-]/gu, '')
    .replaceAll(' ', '-');

const headingsOf = (markdown: string): string[] =>
  markdown.replaceAll(CODE_BLOCK, '').match(/(?<=^#+ ).*/gm) ?? [];

/** A heading that is repeated gets a number. */
export const anchorsOf = (markdown: string): string[] =>
  headingsOf(markdown)
    .map(anchorOf)
    .map((anchor, at, all) => {
      const earlier = all.slice(0, at).filter((other) => other === anchor).length;
      return earlier === 0 ? anchor : `${anchor}-${earlier}`;
    });

const inEnglish = (path: string): string => path.replace(CHINESE, '.md');
const prefixOf = (language: Language): string => (language === 'zh' ? 'zh/' : '');

export class Manual {
  readonly #root: string;

  constructor(root: string) {
    this.#root = root;
  }

  /** The generator's input by its paths. Throws if a link leads to no file or no heading. */
  files(): Map<string, string | Buffer> {
    const files = new Map<string, string | Buffer>();
    const dead = new Set<string>();
    const reached = new Set(['README.md']);
    for (const path of reached)
      for (const language of ['en', 'zh'] as const) {
        const source = this.#sourceOf(path, language);
        const follow = (link: string): string => {
          const [file = '', anchor] = decodeURI(link).split('#');
          const target = file === '' ? source : join(dirname(source), file, '.');
          const address = this.#addressOf(target, anchor, source, language);
          if (address === null) dead.add(`${source}: ${link}`);
          else if (IMAGE.test(target)) files.set(target, readFileSync(join(this.#root, target)));
          else reached.add(inEnglish(target));
          return address ?? link;
        };
        const page = path.endsWith('.md')
          ? this.#rewritten(source, follow)
          : this.#described(path, language, follow);
        const untranslated = language === 'zh' && source === path && path.endsWith('.md');
        files.set(
          this.#pageOf(path, language),
          untranslated ? page.replace(/^# .*/m, '$&\n\n> 本页暂无中文版。\n') : page,
        );
        if (!path.endsWith('.md') && !this.#isFolder(path))
          files.set(`public/${DOWNLOADS}/${path}`, readFileSync(join(this.#root, path)));
      }
    if (dead.size > 0) throw new Error(`These links are dead:\n${[...dead].join('\n')}`);
    return files;
  }

  /** The sections of docs/README.md, with each page where the first link to all of it is. */
  navigation(language: Language): Section[] {
    const index = this.#sourceOf('docs/README.md', language);
    const itemOf = (path: string, label: string): Section['items'][number] => {
      const source = this.#sourceOf(path, language);
      // A link's text may be "its reference", so the title is better, if it is in this language.
      const text =
        language === 'zh' && source === path ? `${label}（英文）` : this.#titleOf(source);
      return { text: text.replaceAll('`', ''), link: `/${this.#pageOf(path, language)}` };
    };
    const listed = new Set<string>();
    const [, ...sections] = this.#read(index).split(/^## /m);
    return sections.map((section) => ({
      text: section.slice(0, section.indexOf('\n')),
      items: [...section.matchAll(/\[([^\]]+)\]\(([^):#]+\.md)\)/g)].flatMap(([, label, link]) => {
        const path = inEnglish(join('docs', link!));
        if (listed.has(path)) return [];
        listed.add(path);
        return [itemOf(path, label!)];
      }),
    }));
  }

  /** Where a link in `source` leads in the site, or null if it is dead. */
  #addressOf(
    target: string,
    anchor: string | undefined,
    source: string,
    language: Language,
  ): string | null {
    if (target.startsWith('..') || !existsSync(join(this.#root, target))) return null;
    const path = inEnglish(target);
    if (IMAGE.test(path)) return `./${this.#relative(inEnglish(source), language, path)}`;
    const toOriginal = target !== source && target === inEnglish(source);
    const to = target.endsWith(CHINESE) ? 'zh' : toOriginal ? 'en' : language;
    const page = `/${this.#pageOf(path, to)}`;
    if (anchor === undefined || !path.endsWith('.md')) return page;
    // A translation has the same headings in the same order, which test/docs.test.ts checks.
    const at = anchorsOf(this.#read(target)).indexOf(anchor);
    const translated = anchorsOf(this.#read(this.#sourceOf(path, to)))[at];
    return translated === undefined ? null : `${page}#${translated}`;
  }

  /** The page without its comments, and with the site's addresses in its links. */
  #rewritten(source: string, follow: (link: string) => string): string {
    return this.#read(source).replaceAll(
      MARKUP,
      (all, _block, _span, comment?: string, link?: string) => {
        if (comment !== undefined) return '';
        return link === undefined || /^[a-z]+:/.test(link) ? all : `](${follow(link)})`;
      },
    );
  }

  /** A page for what is not Markdown: a folder's list, or a file's content. */
  #described(path: string, language: Language, follow: (link: string) => string): string {
    const head = `---\naside: false\nsearch: ${path.startsWith('examples')}\n---\n\n# \`${path}\`\n\n`;
    if (this.#isFolder(path)) {
      const item = (name: string): string =>
        `- [\`${name}\`](${follow(join(basename(path), name))})`;
      return head + readdirSync(join(this.#root, path)).map(item).join('\n');
    }
    const content = this.#read(path).trimEnd();
    const ending = extname(path).slice(1);
    const syntax = SYNTAX.test(ending) && content.length < HIGHLIGHTED_CHARACTERS ? ending : '';
    const download = this.#relative(path, language, `${DOWNLOADS}/${path}`);
    const label = language === 'zh' ? '下载此文件' : 'Download this file';
    const fence = '`'.repeat(10);
    return `${head}[${label}](${download} "${DOWNLOADS}")\n\n${fence}${syntax}\n${content}\n${fence}\n`;
  }

  /** The way from the page for `path` to a file of the site. */
  #relative(path: string, language: Language, file: string): string {
    return relative(dirname(this.#pageOf(path, language)), file);
  }

  #pageOf(path: string, language: Language): string {
    if (this.#isFolder(path)) return `${prefixOf(language)}${path}/index.md`;
    // Without the dot, nothing takes the page for the file itself.
    if (!path.endsWith('.md')) return `${prefixOf(language)}${path.replaceAll('.', '-')}.md`;
    return prefixOf(language) + path.replace(/\bREADME\.md$/, 'index.md');
  }

  /** The translation of a page if it is wanted and exists, and otherwise the path itself. */
  #sourceOf(path: string, language: Language): string {
    const translation = path.replace(/\.md$/, CHINESE);
    return language === 'zh' && existsSync(join(this.#root, translation)) ? translation : path;
  }

  #titleOf(source: string): string {
    return headingsOf(this.#read(source))[0] ?? source;
  }

  #isFolder(path: string): boolean {
    return statSync(join(this.#root, path)).isDirectory();
  }

  #read(path: string): string {
    return readFileSync(join(this.#root, path), 'utf8');
  }
}
