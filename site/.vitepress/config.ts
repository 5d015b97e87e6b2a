/** The settings of VitePress. Loading them also writes its input, to site/.cache/pages. */
import { mkdirSync, rmSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { defineConfig, type DefaultTheme, type MarkdownRenderer } from 'vitepress';
import { anchorOf, anchorsOf, DOWNLOADS, Manual, type Language } from '../pages.ts';

const site = fileURLToPath(new URL('..', import.meta.url));
const manual = new Manual(dirname(site));
const srcDir = join(site, '.cache/pages');

const files = manual.files();

rmSync(srcDir, { recursive: true, force: true });
for (const [path, content] of files) {
  mkdirSync(dirname(join(srcDir, path)), { recursive: true });
  writeFileSync(join(srcDir, path), content);
}

const sidebar = (language: Language): DefaultTheme.SidebarItem[] =>
  manual.navigation(language).map((section) => ({ ...section, collapsed: true }));

// The browser gets the text of these two functions, and no more.

/** Chinese has no spaces between words. An option such as `--at` is also a word of its own. */
const tokenize = (text: string): string[] =>
  [...new Intl.Segmenter('zh', { granularity: 'word' }).segment(text.replaceAll(/[.:]/g, ' '))]
    .filter(({ isWordLike }) => isWordLike)
    .map(({ segment }) => segment)
    .concat(text.match(/--[a-z][\w-]*/g) ?? []);

/** Guides come first, and the pages for developers last. `id` is the address of a section. */
const boostDocument = (id: string): number => {
  if (/\/(docs\/(architecture|decisions|testing)|sim\/|CHANGELOG|CONTRIBUTING)/.test(id))
    return 0.2;
  return id.includes('/docs/guide/') ? 2 : 1;
};

/** A table scrolls on a phone. Without this, its sentences would have one word on each line. */
const STYLE = `@media (max-width: 767px) {
  .vp-doc.vp-doc :is(td, th) { padding: 6px 8px }
  .vp-doc td.sentence { min-width: 16em }
}`;
const SENTENCE_BYTES = 60;

/** The language switch keeps the anchor, so each heading also gets that of its translation. */
function addTranslatedAnchors(md: MarkdownRenderer): void {
  md.core.ruler.push('translated-anchors', ({ tokens, env, Token }) => {
    const path = (env as { relativePath?: string }).relativePath ?? '';
    const translation = files.get(path.startsWith('zh/') ? path.slice('zh/'.length) : `zh/${path}`);
    const headings = tokens.filter(({ type }) => type === 'heading_open');
    const own = new Set(headings.map((heading) => heading.attrGet('id')));
    for (const [at, anchor] of anchorsOf(String(translation ?? '')).entries()) {
      const heading = headings[at];
      if (heading === undefined || own.has(anchor)) continue;
      const alias = new Token('html_inline', '', 0);
      alias.content = `<span id="${anchor}"></span>`;
      tokens[tokens.indexOf(heading) + 1]!.children!.unshift(alias);
    }
  });
}

function adapt(md: MarkdownRenderer): void {
  md.disable('emoji');
  addTranslatedAnchors(md);
  // Vue would evaluate what is between double braces.
  const render = md.render.bind(md);
  md.render = (source, env) => render(source, env).replaceAll('{{', '&#123;&#123;');
  md.core.ruler.push('sentences', ({ tokens }) => {
    for (const [at, { type, children }] of tokens.entries()) {
      const text = type === 'inline' ? children!.map(({ content }) => content).join('') : '';
      if (tokens[at - 1]?.type === 'td_open' && Buffer.byteLength(text) > SENTENCE_BYTES)
        tokens[at - 1]!.attrSet('class', 'sentence');
    }
  });
  md.core.ruler.push(DOWNLOADS, ({ tokens }) => {
    for (const token of tokens.flatMap(({ children }) => children ?? []))
      if (token.attrGet('title') === DOWNLOADS)
        token.attrs = [
          ['href', token.attrGet('href')!],
          ['download', ''],
        ];
  });
}

const CHINESE_LABELS: DefaultTheme.Config = {
  outline: { label: '本页目录', level: [2, 3] },
  docFooter: { prev: '上一页', next: '下一页' },
  sidebarMenuLabel: '目录',
  returnToTopLabel: '回到顶部',
  langMenuLabel: '切换语言',
  skipToContentLabel: '跳到正文',
  darkModeSwitchLabel: '外观',
  lightModeSwitchTitle: '切换到浅色模式',
  darkModeSwitchTitle: '切换到深色模式',
  notFound: { title: '页面不存在', quote: '请试试搜索。', linkText: '回到首页' },
};

const CHINESE_SEARCH: DefaultTheme.LocalSearchOptions['translations'] & {} = {
  button: { buttonText: '搜索', buttonAriaLabel: '搜索' },
  modal: {
    displayDetails: '显示摘要',
    resetButtonTitle: '清空',
    backButtonTitle: '关闭搜索',
    noResultsText: '没有找到',
    footer: { selectText: '打开', navigateText: '选择', closeText: '关闭' },
  },
};

export default defineConfig({
  title: 'pgorbit',
  description: 'The manual of pgorbit, which turns unpatched PostgreSQL into clusters.',
  srcDir,
  outDir: 'dist',
  cacheDir: '.cache/vite',
  metaChunk: true,
  head: [
    ['link', { rel: 'icon', href: 'data:,' }],
    ['style', {}, STYLE],
  ],
  // The largest files are the indexes, which are loaded only for a search.
  vite: { build: { chunkSizeWarningLimit: 3000 } },
  markdown: {
    // <name> and {a, b} are text.
    html: false,
    attrs: { disable: true },
    anchor: { slugify: anchorOf },
    // The blocks that show what a command prints.
    languages: [{ name: 'output', scopeName: 'text.output', patterns: [], repository: {} }],
    config: adapt,
  },
  themeConfig: {
    outline: { level: [2, 3] },
    notFound: { quote: 'Try the search.' },
    search: {
      provider: 'local',
      options: {
        detailedView: true,
        miniSearch: {
          options: { tokenize },
          searchOptions: { combineWith: 'AND', fuzzy: 0.1, boostDocument },
        },
        locales: { zh: { translations: CHINESE_SEARCH } },
      },
    },
  },
  locales: {
    root: {
      label: 'English',
      lang: 'en',
      themeConfig: { nav: [{ text: 'Manual', link: '/docs/' }], sidebar: sidebar('en') },
    },
    zh: {
      label: '中文',
      lang: 'zh-CN',
      description: 'pgorbit 使用手册',
      themeConfig: {
        nav: [{ text: '使用手册', link: '/zh/docs/' }],
        sidebar: sidebar('zh'),
        ...CHINESE_LABELS,
      },
    },
  },
});
