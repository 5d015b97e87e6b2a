import { readdirSync, readFileSync } from 'node:fs';
import { basename } from 'node:path';
import { describe, expect, it } from 'vitest';
import { isOlder, RELEASE, requireRelease } from './release.ts';

it('has the version of the package as its release', () => {
  const text = readFileSync(new URL('../../package.json', import.meta.url), 'utf8');
  expect(RELEASE).toBe(JSON.parse(text).version);
});

it('compares releases by their numbers', () => {
  expect(isOlder('0.9.0', '0.10.0')).toBe(true);
  expect(isOlder('1.0.0', '0.10.3')).toBe(false);
  expect(isOlder('0.2.0', '0.2.0')).toBe(false);
});

it('refuses while a host runs an older or an unknown release, and names those hosts', () => {
  const agents = [
    { host: 'h1', release: '0.2.0' },
    { host: 'h2', release: '0.3.0' },
    { host: 'h3', release: '0.1.0' },
    { host: 'h4', release: null },
  ];
  expect(() => requireRelease(agents.slice(0, 2), 'changes', 'this')).not.toThrow();
  expect(() => requireRelease(agents, 'changes', 'this')).toThrow(
    'this needs agents of pgorbit 0.2.0 or later, but h3 runs 0.1.0, the release of h4 is not known',
  );
});

describe('the past', () => {
  const src = new URL('../', import.meta.url);
  const files = readdirSync(src, { recursive: true, encoding: 'utf8' })
    .filter((file) => /\.(tsx?|sh)$/.test(file) && !/\.test\.|\btesting\b/.test(file))
    .map((file) => ({ file, text: readFileSync(new URL(file, src), 'utf8') }));
  const compat = files.filter(({ file }) => basename(file) === 'compat.ts');
  const present = files.filter((one) => !one.file.startsWith('contract/') && !compat.includes(one));
  // Neither a part of an IP address, nor 0.0.4, which is the version of Prometheus's format.
  const NAMES_RELEASE = /(?<![\d.])0\.[1-9]\d*\.\d+(?!\.?\d)|\bFIRST_RELEASE\b/;
  // "An earlier agent" is a process before a restart, and "an older version" one of PostgreSQL.
  const TELLS_PAST =
    /\b(?:(?:earlier|older|first) (?:releases?|pgorbit)|(?:earlier|older) versions? of pgorbit|of earlier versions|older (?:leading )?(?:agent|command|router|coordinator|supervisor|worker|document|report)s?)\b/i;

  /** The comments of TypeScript, SQL and the shell, joined into one line. */
  const commentsIn = (text: string): string =>
    [...text.matchAll(/(?:^\s*(?:\*|--|#)|\/\*+|\/\/) (.*)/gm)].map(([, line]) => line).join(' ');

  it('is named only in src/contract and in the files compat.ts', () => {
    expect(RELEASE).toMatch(NAMES_RELEASE);
    expect(present.length).toBeGreaterThan(compat.length);
    const naming = present.filter(({ text }) => NAMES_RELEASE.test(text));
    expect(naming.map(({ file }) => file)).toEqual([]);
  });

  it('is told by no other comment', () => {
    expect(commentsIn('/**\n * Agents of an earlier\n * release send none.\n */')).toMatch(
      TELLS_PAST,
    );
    const telling = present.flatMap(({ file, text }) => {
      const [words] = TELLS_PAST.exec(commentsIn(text)) ?? [];
      return words === undefined ? [] : `${file}: ${words}`;
    });
    expect(telling).toEqual([]);
  });

  it('says for each export of a compat.ts which earlier release needs it', () => {
    const exported = compat.flatMap(({ file, text }) =>
      [...text.matchAll(/^(\/\*\*(?:(?!\*\/)[^])*\*\/\n)?(export .*)/gm)].map(
        ([, comment = '', line]) => ({ where: `${file}: ${line}`, words: commentsIn(comment) }),
      ),
    );
    expect(exported).not.toEqual([]);
    const unexplained = exported.filter(({ words }) => {
      const [, release = RELEASE] = /^Needed [^.:]*?(\d+\.\d+\.\d+)/.exec(words) ?? [];
      return !isOlder(release, RELEASE);
    });
    expect(unexplained.map(({ where }) => where)).toEqual([]);
  });
});
