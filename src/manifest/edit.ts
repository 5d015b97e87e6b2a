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
  isMap,
  isScalar,
  parseDocument,
  stringify,
  type Document,
  type Node,
  type Pair,
  type YAMLMap,
} from 'yaml';
import { PgorbitError } from '../system/errors.ts';
import type { EngineSpec, MemberSpec, Role } from '../model/spec.ts';
import { asWritten } from './parse.ts';
import { booleanOf } from './spelling.ts';
import { formatSize } from './units.ts';
import { appendPair, fillPair, pairOf, removePair, replaceNode } from './splice.ts';

type Data = Record<string, unknown>;
type NodePair = Pair<Node, Node | null>;

/** Adds a member at the end of the group's `members`. */
export function addMember(text: string, group: string, member: MemberSpec): string {
  const own = Object.fromEntries(
    Object.entries({
      port: member.port,
      volume: member.volume,
      path: member.path,
      source: member.source,
      rate: member.rate === null ? null : formatSize(member.rate),
    }).filter(([, v]) => v !== null),
  );
  const value: Data = { host: member.host, role: member.role, ...own };
  const line = `${member.name}: { ${Object.entries(value)
    .map(([k, v]) => `${k}: ${typeof v === 'string' ? yamlText(v) : String(v)}`)
    .join(', ')} }`;
  return edit(text, group, (node, data) => {
    const members = child(data, 'members');
    if (Object.hasOwn(members, member.name)) {
      throw new PgorbitError('usage', `group ${group} already has a member ${member.name}`, {
        hint: 'Choose another name.',
      });
    }
    members[member.name] = value;
    return insert(text, node, 'members', [line]);
  });
}

/** Removes a member. Comments above it are kept. */
export function removeMember(text: string, group: string, name: string): string {
  return edit(text, group, (node, data) => {
    const { members, pair } = memberPair(node, data, group, name);
    delete child(data, 'members')[name];
    return removePair(text, members, pair);
  });
}

/** Changes the role of a member. */
export function setRole(text: string, group: string, name: string, role: Role): string {
  return edit(text, group, (node, data) => {
    const { pair } = memberPair(node, data, group, name);
    const members = child(data, 'members');
    if (isScalar(pair.value) && typeof pair.value.value === 'string') {
      members[name] = role;
      return replaceNode(text, pair.value, role);
    }
    child(members, name)['role'] = role;
    const old = pairOf(pair.value, 'role')?.value;
    if (isScalar(old)) return replaceNode(text, old, role);
    return isMap(pair.value) ? appendPair(text, pair.value, [`role: ${role}`]) : text;
  });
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
  return edit(text, group, (node, data) => {
    const settings = pairOf(node, section);
    // PostgreSQL ignores the case of setting names.
    const written = isMap(settings?.value)
      ? settings.value.items
          .map((p) => String(p.key))
          .find((k) => k.toLowerCase() === name.toLowerCase())
      : undefined;
    const pair = written === undefined ? undefined : pairOf(settings?.value, written);
    if (value === null) {
      if (!pair || written === undefined || !isMap(settings?.value)) return text;
      delete child(data, section)[written];
      return removePair(text, settings.value, pair);
    }
    const plain = yamlText(value);
    const isShort = booleanOf(data[section]) === true;
    if (isShort || data[section] === undefined || data[section] === null) data[section] = {};
    child(data, section)[written ?? name] = parseDocument(plain).toJS() as unknown;
    if (isShort && isScalar(settings?.value))
      return replaceNode(text, settings.value, `{ ${name}: ${plain} }`);
    if (isScalar(pair?.value) && (pair.value.range?.[1] ?? 0) > (pair.value.range?.[0] ?? 0))
      return replaceNode(text, pair.value, blockSafe(text, pair.value, plain));
    return pair ? text : insert(text, node, section, [`${name}: ${plain}`]);
  });
}

/** Returns what the manifest says at a path of keys, or undefined. */
export const writtenAt = (text: string, path: readonly string[]): unknown =>
  path.reduce<unknown>((data, key) => (data as Data | undefined)?.[key], dataOf(read(text)));

/** Sets a key of the mapping at `path`, or removes it if `value` is undefined. */
export function setEntry(
  text: string,
  path: readonly string[],
  key: string,
  value: unknown,
): string {
  const doc = read(text);
  const intended = dataOf(doc);
  const data = path.reduce((parent, name) => child(parent, name), intended);
  if (value === undefined) delete data[key];
  else data[key] = value;
  const map = doc.getIn(path);
  const pair = pairOf(map, key);
  let edited = text;
  if (isMap(map) && pair === undefined)
    edited = appendPair(
      text,
      map,
      map.flow ? [`${key}: ${flowText(value)}`] : blockLines(key, value),
    );
  else if (isMap(map) && pair?.value)
    edited =
      value === undefined
        ? removePair(text, map, pair)
        : replaceNode(text, pair.value, blockSafe(text, pair.value, flowText(value)));
  return checked(edited, intended, `\`${path.join('.')}\``);
}

const isData = (value: unknown): value is Data =>
  typeof value === 'object' && value !== null && !Array.isArray(value);

function flowText(value: unknown): string {
  if (Array.isArray(value)) return `[${value.map(flowText).join(', ')}]`;
  if (isData(value))
    return `{ ${Object.entries(value)
      .map(([key, one]) => `${key}: ${flowText(one)}`)
      .join(', ')} }`;
  const isPlain =
    typeof value === 'string' && yamlText(value) === value && parseDocument(value).toJS() === value;
  return isPlain ? value : JSON.stringify(value);
}

/** A mapping that contains other mappings gets a line for each key. */
function blockLines(key: string, value: unknown): string[] {
  if (!isData(value) || !Object.values(value).some(isData)) return [`${key}: ${flowText(value)}`];
  return [
    `${key}:`,
    ...Object.entries(value)
      .flatMap((entry) => blockLines(...entry))
      .map((line) => `  ${line}`),
  ];
}

export function addHost(
  text: string,
  host: { name: string; address: string; port: number | null },
): string {
  const { name, address, port } = host;
  return editHosts(text, (hosts, data) => {
    if (Object.hasOwn(data, name))
      throw new PgorbitError('usage', `the manifest already has a host ${name}`, {
        hint: 'Choose another name.',
      });
    data[name] = port === null ? address : { address, port };
    const value =
      port === null ? yamlText(address) : `{ address: ${yamlText(address)}, port: ${port} }`;
    return appendPair(text, hosts, [`${name}: ${value}`]);
  });
}

/** Removes a host. Comments above it are kept. */
export function removeHost(text: string, name: string): string {
  return editHosts(text, (hosts, data) => {
    const pair = pairOf(hosts, name);
    if (!pair)
      throw new PgorbitError('no-such-host', `the manifest has no host ${name}`, {
        hint: `It has ${Object.keys(data).join(', ')}.`,
      });
    delete data[name];
    return removePair(text, hosts, pair);
  });
}

/** Sets `engine.version` and `engine.bin`. The layout is given up if that is the only way. */
export function setEngine(text: string, { version, bin }: EngineSpec): string {
  const withKey = (before: string, key: string, value: string | number | null): string => {
    const doc = read(before);
    const intended = dataOf(doc);
    const engine = pairOf(doc.contents, 'engine')?.value;
    const pair = pairOf(engine, key);
    if (value === null && (intended['engine'] as Data | undefined)?.[key] === undefined)
      return before;
    const data = child(intended, 'engine');
    if (value === null) delete data[key];
    else data[key] = value;
    const plain = typeof value === 'string' ? yamlText(value) : String(value);
    const spliced = (): string => {
      if (value === null) return pair && isMap(engine) ? removePair(before, engine, pair) : before;
      if (isScalar(pair?.value)) return replaceNode(before, pair.value, plain);
      return isMap(doc.contents)
        ? insert(before, doc.contents, 'engine', [`${key}: ${plain}`])
        : before;
    };
    try {
      return checked(spliced(), intended, 'the engine');
    } catch {
      return stringify(intended);
    }
  };
  return withKey(withKey(text, 'version', version), 'bin', bin);
}

function editHosts(text: string, change: (node: YAMLMap, data: Data) => string): string {
  const doc = read(text);
  const intended = dataOf(doc);
  const node = pairOf(doc.contents, 'hosts')?.value;
  // Only a mapping can be edited. Otherwise the text stays unchanged, and checked() refuses the
  // edit because the intended change is missing.
  const edited = isMap(node) ? change(node, child(intended, 'hosts')) : text;
  return checked(
    edited,
    isMap(node) ? intended : { ...intended, hosts: null },
    'the list of hosts',
  );
}

/** Adds a line to the mapping `key` of the group. Creates the mapping if it is missing. */
function insert(text: string, group: YAMLMap, key: string, lines: string[]): string {
  const pair = pairOf(group, key);
  if (!pair)
    return appendPair(
      text,
      group,
      group.flow ? [`${key}: { ${lines[0]} }`] : [`${key}:`, ...lines.map((line) => `  ${line}`)],
    );
  if (isMap(pair.value)) return appendPair(text, pair.value, lines);
  return isScalar(pair.value) && pair.value.value === null && pair.value.source === ''
    ? fillPair(text, pair, lines)
    : text;
}

/** A block scalar (`|`) includes its final newline, so its replacement needs one too. */
const blockSafe = (text: string, node: Node, plain: string): string =>
  text.slice(...(node.range!.slice(0, 2) as [number, number])).endsWith('\n')
    ? `${plain}\n`
    : plain;

function edit(text: string, group: string, change: (node: YAMLMap, data: Data) => string): string {
  const doc = read(text);
  const intended = dataOf(doc);
  const groups = intended['groups'];
  const data =
    typeof groups === 'object' && groups !== null && Object.hasOwn(groups, group)
      ? (groups as Data)[group]
      : undefined;
  if (typeof data !== 'object' || data === null) {
    throw new PgorbitError('no-such-group', `the manifest has no group ${group}`);
  }
  const node = pairOf(pairOf(doc.contents, 'groups')?.value, group)?.value;
  const edited = isMap(node) ? change(node, data as Data) : text;
  return checked(edited, intended, `group ${group}`);
}

/** Returns the edited text if it has the intended meaning, and throws otherwise. */
function checked(edited: string, intended: Data, what: string): string {
  const result = parseDocument(edited, { prettyErrors: false, merge: true, logLevel: 'error' });
  if (result.errors.length > 0 || !isDeepStrictEqual(dataOf(result), intended)) {
    throw new PgorbitError(
      'manifest-invalid',
      `${what} is written in a way that cannot be edited without changing more than intended`,
      {
        hint: 'Edit the manifest manually, then run `pgorbit up` with it.',
      },
    );
  }
  return edited;
}

/**
 * Converts a document to plain data in which each YAML alias has its own copy. checked() can then
 * detect that an edit of an anchored value has also changed the aliases that refer to it.
 */
const dataOf = (doc: Document.Parsed): Data => JSON.parse(JSON.stringify(doc.toJS() ?? {})) as Data;

function read(text: string): Document.Parsed {
  const doc = parseDocument(text, { prettyErrors: false, merge: true, logLevel: 'error' });
  const problem = doc.errors[0];
  if (problem) {
    throw new PgorbitError(
      'manifest-invalid',
      `the manifest is not valid YAML: ${problem.message}`,
      {
        hint: 'Edit it manually; `pgorbit up --dry-run` shows its errors.',
      },
    );
  }
  return doc;
}

function memberPair(
  node: YAMLMap,
  data: Data,
  group: string,
  name: string,
): { members: YAMLMap; pair: NodePair } {
  const members = pairOf(node, 'members')?.value;
  const pair = pairOf(members, name);
  if (isMap(members) && pair) return { members, pair };
  const names = Object.keys(child(data, 'members'));
  throw new PgorbitError('no-such-member', `group ${group} has no member ${name}`, {
    hint: names.length === 0 ? undefined : `It has ${names.join(', ')}.`,
  });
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
  if (/^[A-Za-z0-9_.+/-](?:[A-Za-z0-9_.+/ -]*[A-Za-z0-9_.+/-])?$/.test(value)) {
    const { contents, errors } = parseDocument(value);
    if (errors.length === 0 && isScalar(contents) && asWritten(contents) === value) return value;
  }
  return JSON.stringify(value);
}
