/** What the site makes of the pages. site.pg.test.ts builds it, and looks at it in a browser. */
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { Manual } from '../site/pages.ts';
import { ROOT } from './support/built.ts';

function manualOf(files: Record<string, string>): Manual {
  const root = mkdtempSync(join(tmpdir(), 'pgorbit-site-'));
  onTestFinished(() => rmSync(root, { recursive: true }));
  for (const [path, content] of Object.entries(files)) {
    mkdirSync(dirname(join(root, path)), { recursive: true });
    writeFileSync(join(root, path), content);
  }
  return new Manual(root);
}

test('no page of the site has a dead link', () => {
  expect([...new Manual(ROOT).files().keys()]).toEqual(
    expect.arrayContaining(['CHANGELOG.md', 'CONTRIBUTING.md', 'zh/SECURITY.md', 'zh/index.md']),
  );
});

test('a link to a missing file or heading, or out of the repository, is dead', () => {
  const manual = manualOf({ 'README.md': '# A\n# A\n[1](no.md) [2](#a-1) [3](#a-2) [4](..)' });
  expect(() => manual.files()).toThrow(/dead:\nREADME.md: no.md\nREADME.md: #a-2\nREADME.md: ..$/);
});

test('a reader stays in one language, unless a link names the other', () => {
  const files = manualOf({
    'README.md': '# Home\n[x](a.md#1-go-on) [中文](a.zh-CN.md)',
    'a.md': '# A\n## 1. Go `on`',
    'a.zh-CN.md': '# 甲\n[English](a.md) [y](README.md)\n## 1. 继续',
  }).files();
  expect(files.get('index.md')).toContain('[x](/a.md#1-go-on) [中文](/zh/a.md)');
  expect(files.get('zh/index.md')).toMatch(/暂无中文版[^]*\(\/zh\/a.md#1-继续\)/);
  expect(files.get('zh/a.md')).toContain('[English](/a.md) [y](/zh/index.md)');
});

test('comments are left out, and code is left alone', () => {
  const code = '`[a](b) <!-- c -->`\n```\n[d](e)\n<!-- f -->\n```';
  expect(
    manualOf({ 'README.md': `<!-- [g](h) -->${code}` })
      .files()
      .get('index.md'),
  ).toBe(code);
});

test('a folder leads to its files, which can be read and downloaded', () => {
  const files = manualOf({ 'README.md': '[x](examples/)', 'examples/a.yaml': 'b: 1\n' }).files();
  expect(files.get('examples/index.md')).toContain('(/examples/a-yaml.md)');
  expect(files.get('zh/examples/a-yaml.md')).toMatch(/\(..\/..\/downloads\/[^]*yaml\nb: 1\n/);
  expect(String(files.get('public/downloads/examples/a.yaml'))).toBe('b: 1\n');
});

test('the navigation has each page of the index once, with a name in its language', () => {
  const manual = manualOf({
    'docs/README.md': '# Index\n## Start\n[its guide](a.md), [b](b.md), [again](a.md)',
    'docs/README.zh-CN.md': '# 目录\n## 入门\n[指南](a.zh-CN.md)、[乙](b.md)、[某节](b.md#b)',
    'docs/a.md': '# A',
    'docs/a.zh-CN.md': '# 甲',
    'docs/b.md': '# B',
  });
  expect(manual.navigation('en')[0]!.items.map(({ text }) => text)).toEqual(['A', 'B']);
  const items = [
    { text: '甲', link: '/zh/docs/a.md' },
    { text: '乙（英文）', link: '/zh/docs/b.md' },
  ];
  expect(manual.navigation('zh')).toEqual([{ text: '入门', items }]);
});
