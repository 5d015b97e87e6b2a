/** Checks that a Node can go into a package, and finds out what it needs of a machine. */
import { existsSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { isSupportedNode, REQUIRED_NODE } from '../../src/system/node-version.ts';
import { outputOf } from './output.ts';

export interface NodeBuild {
  program: string;
  license: string;
  major: number;
}

const HINT = 'Unpack a build from nodejs.org, and name its bin/node with --node.';

/** The libraries that every distribution has, with their Debian packages. */
const SYSTEM_LIBRARIES: Readonly<Record<string, string>> = {
  'libc.so.6': 'libc6',
  'libdl.so.2': 'libc6',
  'libm.so.6': 'libc6',
  'libpthread.so.0': 'libc6',
  'librt.so.1': 'libc6',
  'libatomic.so.1': 'libatomic1',
  'libgcc_s.so.1': 'libgcc-s1',
  'libstdc++.so.6': 'libstdc++6',
};

/** The libraries in the output of ldd. Pure. */
const librariesIn = (ldd: string): string[] => ldd.match(/(?<=^\t)lib\S+(?= =>)/gm) ?? [];

export const findLicense = (program: string): string | undefined =>
  ['LICENSE', 'share/doc/nodejs/LICENSE', 'share/doc/nodejs/copyright']
    .map((name) => join(dirname(program), '..', name))
    .find((file) => existsSync(file));

export function examineNode(path: string, givenLicense?: string): NodeBuild {
  // The path may be that of a version manager's script.
  const answer = outputOf(path, ['-p', '`${process.arch} ${process.version} ${process.execPath}`']);
  const [, version, program] = new RegExp(`^${process.arch} v(\\S+) (/.*)\n$`).exec(answer) ?? [];
  if (version === undefined || program === undefined)
    throw new Error(`${path} is not a Node for ${process.arch}. ${HINT}`);
  if (!isSupportedNode(version)) throw new Error(`${path} is not ${REQUIRED_NODE}. ${HINT}`);
  const others = librariesIn(outputOf('ldd', [program])).filter((one) => !SYSTEM_LIBRARIES[one]);
  if (others.length > 0)
    throw new Error(`${path} is not self-contained: it needs ${others.join(', ')}. ${HINT}`);
  const license = givenLicense ?? findLicense(program);
  if (license === undefined || !existsSync(license))
    throw new Error(
      `Node's LICENSE is missing at ${license ?? join(dirname(program), '..')}. Name the file of Node ${version} with --node-license.`,
    );
  return { program, license, major: Number.parseInt(version) };
}

/** The last day of security updates, by the schedule of github.com/nodejs/Release. Pure. */
const endOfLife = (major: number): string => `${2003 + major}-04-30`;

/** Returns null while this Node is supported. Pure. */
export function endOfLifeWarning(major: number, now: Date): string | null {
  const end = endOfLife(major);
  if (now.toISOString().slice(0, 10) <= end) return null;
  return `Node ${major} has had no security updates since ${end}. For servers, package a supported release. ${HINT}`;
}

/** The Debian packages that these programs and libraries need. */
export function dependenciesOf(files: readonly string[]): string[] {
  // What the system's libraries need of each other follows, and is left out.
  const ldd = files.map((file) => outputOf('ldd', ['-v', file]).split(/^\t\/.*:$/m, 2)).join('\n');
  const glibc = Math.max(...(ldd.match(/(?<=\(GLIBC_2\.)\d+/g) ?? []).map(Number));
  return [...new Set(librariesIn(ldd).flatMap((one) => SYSTEM_LIBRARIES[one] ?? []))]
    .sort()
    .map((name) => (name === 'libc6' ? `libc6 (>= 2.${glibc})` : name));
}
