/**
 * Edits the text of a manifest and keeps its comments, blank lines and order. Each edit is
 * verified: the new text must mean the same as the old one plus the intended change, otherwise the
 * edit is refused.
 *
 * All functions throw PgorbitError: `no-such-group`, `no-such-member`, `no-such-host`; `usage` if a
 * name is already used; `manifest-invalid` if the text is not valid YAML or can't be edited safely,
 * for example because a YAML alias repeats it in another place.
 */
import { isDeepStrictEqual } from 'node:util';
import {
  isAlias,
  isMap,
  isScalar,
  isSeq,
  parseDocument,
  stringify,
  type Document,
  type Node,
} from 'yaml';
import { PgorbitError } from '../system/errors.ts';
import { isObject } from '../model/schema.ts';
import type { EngineSpec, MemberSpec, Role } from '../model/spec.ts';
import { asWritten, parseYaml } from './parse.ts';
import { booleanOf } from './spelling.ts';
import { formatSize } from './units.ts';
import { appendPair, fillPair, pairOf, removePair, replaceNode } from './splice.ts';

type Data = Record<string, unknown>;
type Path = readonly string[];

/** Adds a member at the end of the group's `members`. */
export function addMember(text: string, group: string, member: MemberSpec): string {
  const { name, host, role, port, volume, path, source } = member;
  const rate = member.rate === null ? null : formatSize(member.rate);
  const given = Object.entries({ host, role, port, volume, path, source, rate }).filter(
    ([, value]) => value !== null,
  );
  const members = [...groupPath(text, group), 'members'];
  refuseUsed(keysAt(text, members), name, `group ${group} already has a member`);
  return setEntry(text, members, name, Object.fromEntries(given));
}

/** Removes a member. Comments above it are kept. */
export const removeMember = (text: string, group: string, name: string): string =>
  setEntry(text, membersWith(text, group, name), name, undefined);

/** Changes the role of a member. */
export function setRole(text: string, group: string, name: string, role: Role): string {
  const members = membersWith(text, group, name);
  return typeof writtenAt(text, [...members, name]) === 'string'
    ? setEntry(text, members, name, role)
    : setEntry(text, [...members, name], 'role', role);
}

/**
 * Sets a PostgreSQL setting of the group, or removes it if `value` is null. The value is written as
 * in postgresql.conf, but without quotes.
 */
export function setSetting(
  text: string,
  group: string,
  name: string,
  value: string | null,
  section: 'settings' | 'router' = 'settings',
): string {
  const parent = groupPath(text, group);
  const path = [...parent, section];
  // PostgreSQL ignores the case of setting names.
  const key = keysAt(text, path).find((one) => one.toLowerCase() === name.toLowerCase()) ?? name;
  if (value === null) return setEntry(text, path, key, undefined);
  // The loader reads a value such as 0640 as it is spelt, so it needs no quotes.
  const spelt = yamlText(value);
  const meant = parseDocument(spelt).toJS() as unknown;
  return booleanOf(writtenAt(text, path)) === true
    ? setEntry(text, parent, section, { [key]: meant })
    : setEntry(text, path, key, meant, spelt);
}

/** Sets `memory`, `logs` or a key such as `logs.format`, or removes it if `value` is null. */
export function setGroupKey(
  text: string,
  group: string,
  name: string,
  value: string | null,
): string {
  const parent = groupPath(text, group);
  const meant = value !== null && /^\d+$/.test(value) ? Number(value) : (value ?? undefined);
  if (!name.startsWith('logs') || (name === 'logs' && value === null))
    return setEntry(text, parent, name, meant);
  const key = name.slice('logs.'.length) || 'format';
  const path = [...parent, 'logs'];
  const written = writtenAt(text, path);
  if (typeof written !== 'string') return setEntry(text, path, key, meant);
  if (key === 'format') return setEntry(text, parent, 'logs', meant);
  return value === null ? text : setEntry(text, parent, 'logs', { format: written, [key]: meant });
}

export function addHost(
  text: string,
  {
    name,
    address,
    port,
    zone,
  }: { name: string; address: string; port: number | null; zone?: string | undefined },
): string {
  const hosts = keysAt(text, ['hosts']);
  if (hosts.length === 0) throw uneditable(['hosts']);
  refuseUsed(hosts, name, 'the manifest already has a host');
  const placed = hosts.length === 1 ? nameOnlyHost(text, hosts[0]!) : text;
  const more = { ...(port !== null && { port }), ...(zone !== undefined && { zone }) };
  const isShort = Object.keys(more).length === 0;
  return setEntry(placed, ['hosts'], name, isShort ? address : { address, ...more });
}

/** Members and coordinators may omit their host only while the manifest has no other one. */
function nameOnlyHost(original: string, host: string): string {
  const entries = keysAt(original, ['groups'])
    .flatMap((group) => [
      ['groups', group, 'members'],
      ['groups', group, 'sharding', 'coordinators'],
    ])
    .flatMap((path) => keysAt(original, path).map((name) => ({ path, name })));
  // From the end, so that an alias is written out before its anchor changes.
  return entries.reduceRight((text, { path, name }) => {
    const own = [...path, name];
    const written = writtenAt(text, own) as Data | string | null;
    if (typeof written === 'string') return setEntry(text, path, name, { host, role: written });
    if (written?.['host'] !== undefined) return text;
    return isAlias(nodeAt(read(text), own))
      ? setEntry(text, path, name, { host, ...written })
      : setEntry(text, own, 'host', host);
  }, original);
}

/** Removes a host. Comments above it are kept. */
export function removeHost(text: string, name: string): string {
  const hosts = keysAt(text, ['hosts']);
  if (hosts.includes(name)) return setEntry(text, ['hosts'], name, undefined);
  throw new PgorbitError('no-such-host', `the manifest has no host ${name}`, {
    hint: `It has ${hosts.join(', ')}.`,
  });
}

/** Sets `engine.version` and `engine.bin`. The layout is given up if that is the only way. */
export function setEngine(text: string, { version, bin }: EngineSpec): string {
  const withKey = (before: string, key: string, value: unknown): string => {
    try {
      return setEntry(before, ['engine'], key, value);
    } catch {
      return stringify(dataWith(read(before), ['engine'], key, value));
    }
  };
  return withKey(withKey(text, 'version', version ?? undefined), 'bin', bin ?? undefined);
}

/** Returns what the manifest says at a path of keys, or undefined. */
export const writtenAt = (text: string, path: Path): unknown =>
  path.reduce<unknown>((data, key) => (data as Data | undefined)?.[key], dataOf(read(text)));

function keysAt(text: string, path: Path): string[] {
  const written = writtenAt(text, path);
  return isObject(written) ? Object.keys(written) : [];
}

function groupPath(text: string, group: string): Path {
  if (keysAt(text, ['groups']).includes(group)) return ['groups', group];
  throw new PgorbitError('no-such-group', `the manifest has no group ${group}`);
}

/** The path of the group's members, of which one must have this name. */
function membersWith(text: string, group: string, name: string): Path {
  const path = [...groupPath(text, group), 'members'];
  const names = keysAt(text, path);
  if (names.includes(name)) return path;
  throw new PgorbitError('no-such-member', `group ${group} has no member ${name}`, {
    hint: names.length === 0 ? undefined : `It has ${names.join(', ')}.`,
  });
}

function refuseUsed(used: readonly string[], name: string, message: string): void {
  if (used.includes(name))
    throw new PgorbitError('usage', `${message} ${name}`, { hint: 'Choose another name.' });
}

/**
 * Sets a key of the mapping at `path`, which is created if it is missing, or removes the key if
 * `value` is undefined. All other edits consist of this one.
 * @param spelt the value as YAML on one line
 */
export function setEntry(
  text: string,
  path: Path,
  key: string,
  value: unknown,
  spelt: string = flowText(value),
): string {
  if (value === undefined && !keysAt(text, path).includes(key)) return text;
  const doc = read(text);
  const map = nodeAt(doc, path);
  const pair = pairOf(map, key);
  const line = `${flowText(key)}: ${spelt}`;
  let edited = text;
  if (!isMap(map)) edited = createMap(text, doc, path, line);
  else if (pair === undefined)
    edited = appendPair(text, map, isObject(value) && !map.flow ? blockLines(key, value) : [line]);
  else if (value === undefined) edited = removePair(text, map, pair);
  else if (pair.value) edited = replaceNode(text, pair.value, blockSafe(text, pair.value, spelt));
  if (means(edited, dataWith(doc, path, key, value))) return edited;
  throw uneditable(path);
}

/** Creates the mapping at `path` with one line, if nothing is written there. */
function createMap(text: string, doc: Document.Parsed, path: Path, line: string): string {
  const parent = nodeAt(doc, path.slice(0, -1));
  if (!isMap(parent)) return text;
  const key = path.at(-1)!;
  const pair = pairOf(parent, key);
  if (pair === undefined)
    return appendPair(
      text,
      parent,
      parent.flow ? [`${key}: { ${line} }`] : [`${key}:`, `  ${line}`],
    );
  return isScalar(pair.value) && pair.value.value === null && pair.value.source === ''
    ? fillPair(text, pair, [line])
    : text;
}

/** Does not follow aliases and merge keys, whose text belongs to another place. */
const nodeAt = (doc: Document.Parsed, path: Path): unknown =>
  path.reduce<unknown>(
    (node, key) => (isSeq(node) ? node.items[Number(key)] : pairOf(node, key)?.value),
    doc.contents,
  );

/** What the document has to mean after setEntry(). */
function dataWith(doc: Document.Parsed, path: Path, key: string, value: unknown): Data {
  const whole = dataOf(doc);
  const data = path.reduce((parent, name) => child(parent, name), whole);
  if (value === undefined) delete data[key];
  else data[key] = value;
  return whole;
}

function means(text: string, intended: Data): boolean {
  try {
    return isDeepStrictEqual(dataOf(read(text)), intended);
  } catch {
    // The edit has broken the syntax, or removed an anchor that is still used.
    return false;
  }
}

const uneditable = (path: Path): PgorbitError =>
  new PgorbitError(
    'manifest-invalid',
    `\`${path.join('.')}\` is written in a way that cannot be edited without changing more than intended`,
    { hint: 'Edit the manifest manually, then run `pgorbit up` with it.' },
  );

function flowText(value: unknown): string {
  if (Array.isArray(value)) return `[${value.map(flowText).join(', ')}]`;
  if (isObject(value) && Object.keys(value).length === 0) return '{}';
  if (isObject(value))
    return `{ ${Object.entries(value)
      .map(([key, one]) => `${key}: ${flowText(one)}`)
      .join(', ')} }`;
  const isPlain =
    typeof value === 'string' && yamlText(value) === value && parseDocument(value).toJS() === value;
  return isPlain ? value : JSON.stringify(value);
}

/** A mapping that contains other mappings gets a line for each key. */
function blockLines(key: string, value: unknown): string[] {
  if (!isObject(value) || !Object.values(value).some(isObject))
    return [`${flowText(key)}: ${flowText(value)}`];
  return [
    `${key}:`,
    ...Object.entries(value)
      .flatMap((entry) => blockLines(...entry))
      .map((line) => `  ${line}`),
  ];
}

/** A block scalar (`|`) includes its final newline, so its replacement needs one too. */
const blockSafe = (text: string, node: Node, plain: string): string =>
  text.slice(...(node.range!.slice(0, 2) as [number, number])).endsWith('\n')
    ? `${plain}\n`
    : plain;

/**
 * Converts a document to plain data in which each YAML alias has its own copy. means() can then
 * detect that an edit of an anchored value has also changed the aliases that refer to it.
 */
const dataOf = (doc: Document.Parsed): Data => JSON.parse(JSON.stringify(doc.toJS() ?? {})) as Data;

function read(text: string): Document.Parsed {
  const { doc, flaws } = parseYaml(text);
  const [problem] = flaws;
  if (problem) {
    throw new PgorbitError(
      'manifest-invalid',
      `the manifest cannot be edited: ${problem.message}`,
      {
        hint: 'Edit it manually; `pgorbit up --dry-run` shows its errors.',
      },
    );
  }
  return doc;
}

/** Returns the mapping under a key, and creates it if it is missing. */
function child(data: Data, key: string): Data {
  const value = data[key];
  if (typeof value === 'object' && value !== null) return value as Data;
  return (data[key] = {}) as Data;
}

/**
 * Returns YAML for a string. The string is quoted unless YAML reads it unchanged without quotes, in
 * both flow and block style.
 */
function yamlText(value: string): string {
  // `- - -` would be parsed as nested lists.
  if (
    !value.startsWith('- ') &&
    /^[A-Za-z0-9_.+/-](?:[A-Za-z0-9_.+/ -]*[A-Za-z0-9_.+/-])?$/.test(value)
  ) {
    const { contents, errors } = parseDocument(value);
    if (errors.length === 0 && isScalar(contents) && asWritten(contents) === value) return value;
  }
  return JSON.stringify(value);
}
