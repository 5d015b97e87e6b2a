/**
 * Converts the bytes of a user's manifest file to the text that the cluster stores, which means the
 * same on every machine, and back. Text that would be misread is refused here and not by the loader,
 * so that a manifest that is in force already always loads. Pure.
 */
import { join } from 'node:path';
import { isScalar, isSeq, visit, type Document, type Scalar } from 'yaml';
import { decodeText } from '../system/text.ts';
import { errorsOf, type ManifestError } from './load.ts';
import { valuesOf } from './locate.ts';
import { type Flaw, parse } from './parse.ts';

export interface ManifestFile {
  text: string;
  /** Mistakes in `text`. The manifest must not be used if there are any. */
  errors: ManifestError[];
  /** Encodes an edited `text` as the file is written: with its encoding, line ends and `~`. */
  encode(text: string): Buffer;
}

/**
 * Throws `manifest-unreadable` if the bytes are not text.
 * @param file the name of the file in messages
 * @param userHome the folder that `~` stands for
 */
export function decodeManifest(bytes: Buffer, file: string, userHome: string): ManifestFile {
  const decoded = decodeText(bytes, file, 'manifest-unreadable');
  const onlyReturns = decoded.text.includes('\r') && !decoded.text.includes('\n');
  const written = decoded.text.replaceAll(/\r(?!\n)/g, '\n');
  const parsed = parse(written);
  const paths = parsed.usable ? pathsIn(parsed.doc) : [];
  const sourceOf = ({ range }: Scalar): string => written.slice(range![0], range![1]);
  const flaws = [
    ...lookAlikes(parsed.doc, sourceOf),
    ...paths.flatMap((path) => variableIn(path, sourceOf(path))),
  ];
  const expansions = (flaws.length > 0 ? [] : paths)
    .filter(({ value }) => /^~(\/|$)/.test(String(value)))
    .sort((a, b) => a.range![0] - b.range![0])
    .map((path) => ({
      range: path.range!,
      short: sourceOf(path).trimEnd(),
      full: JSON.stringify(join(userHome, String(path.value).slice(1))),
    }));
  const endOf = (i: number): number =>
    i < 0 ? 0 : expansions[i]!.range[0] + expansions[i]!.short.length;
  const pieces = expansions.map(
    ({ range, full }, i) => written.slice(endOf(i - 1), range[0]) + full,
  );
  return {
    text: pieces.join('') + written.slice(endOf(expansions.length - 1)),
    errors: errorsOf(
      written,
      parsed,
      file,
      flaws.length > 0 || parsed.usable ? flaws : parsed.flaws,
    ),
    encode(edited) {
      const text = expansions.reduce((t, { short, full }) => t.replace(full, () => short), edited);
      return decoded.encode(onlyReturns ? text.replaceAll('\n', '\r') : text);
    },
  };
}

/** The places where a manifest has paths; `*` is any name, or any entry of a list. */
const PATHS = [
  'engine.bin',
  'volumes.*',
  'volumes.*.path',
  'groups.*.archive',
  'groups.*.archive.to',
  'groups.*.backup.to',
  'groups.*.backup.key_file',
  'groups.*.backup.*.to',
  'groups.*.backup.*.key_file',
  'groups.*.members.*.path',
  'groups.*.roles.*.password_file',
];

function pathsIn(doc: Document.Parsed): Scalar[] {
  const below = (node: unknown, [step, ...rest]: string[]): unknown[] => {
    if (step === undefined) return [node];
    if (step === '*' && isSeq(node)) return node.items.flatMap((one) => below(one, rest));
    const values = valuesOf(doc, node);
    return (step === '*' ? [...values.values()] : [values.get(step)]).flatMap((one) =>
      below(one, rest),
    );
  };
  const nodes = new Set(PATHS.flatMap((path) => below(doc.contents, path.split('.'))));
  return [...nodes].filter(
    (node): node is Scalar => isScalar(node) && typeof node.value === 'string',
  );
}

function variableIn({ range }: Scalar, source: string): Flaw[] {
  const found = /\$(?:\{\w+\}|[A-Za-z_]\w*)|%[A-Z_]{3,}%/.exec(source);
  if (found === null) return [];
  const start = range![0] + found.index;
  const escape = `\\x${found[0].codePointAt(0)!.toString(16)}`;
  return [
    {
      start,
      end: start + found[0].length,
      path: [],
      message: `the path contains \`${found[0]}\`, but variables are not expanded in a manifest`,
      expected: `the full path, or \`~/\` for your home folder. If the folder really has this name, write \`${escape}\` for \`${found[0][0]}\`, in double quotes`,
    },
  ];
}

const BLANKS = String.raw`[\u00a0\u2002-\u200d\u202f\u2060\u3000\ufeff]`;

/**
 * Characters that look like YAML's syntax but are not, where that syntax would stand. A lookbehind
 * follows its character, or it would be tried at every position.
 */
const LOOK_ALIKES: readonly { at: RegExp; what: string; expected: string }[] = [
  {
    at: new RegExp(String.raw`${BLANKS}(?<=(?:^[ \t]*|:).)|${BLANKS}$`, 'mu'),
    what: 'a no-break or invisible space',
    expected: 'an ordinary space',
  },
  { at: /：(?<=^[ \t]*[\w.-]+：)/mu, what: 'a full-width colon', expected: '`:` and a space' },
  {
    at: /^[“”„‘’](?=.*[“”‘’]$)/u,
    what: 'a typographic quotation mark',
    expected: '`"` or `\'`',
  },
];

function lookAlikes(doc: Document.Parsed, sourceOf: (scalar: Scalar) => string): Flaw[] {
  const flaws: Flaw[] = [];
  visit(doc, {
    Scalar(_, scalar) {
      if (scalar.type !== 'PLAIN') return;
      for (const { at, what, expected } of LOOK_ALIKES) {
        const found = at.exec(sourceOf(scalar));
        if (found === null) continue;
        const start = scalar.range![0] + found.index;
        const code = found[0].codePointAt(0)!.toString(16).toUpperCase().padStart(4, '0');
        flaws.push({
          start,
          end: start + 1,
          path: [],
          message: `there is ${what} (U+${code}) here`,
          expected: `${expected}, or quotes around the text if it belongs to the value`,
        });
      }
    },
  });
  return flaws;
}
