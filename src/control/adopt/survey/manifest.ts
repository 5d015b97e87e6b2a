/** Writes the manifest of an adopted cluster. Pure. */
import { isMap, isScalar, Pair, parseDocument, Scalar, YAMLMap, YAMLSeq } from 'yaml';
import type { GroupSpec } from '../../../model/spec.ts';
import { PgorbitError } from '../../../system/errors.ts';
import type { Line } from './access.ts';
import type { SettingsPlan } from './settings.ts';

export const DEFAULT_NAME = 'adopted';

/** The smallest cluster in which a failover loses no commit. */
export const defaultTopology = (
  cluster: string,
): string => `# Made by \`pgorbit adopt\`. To change it, save it, edit it, and give the file to \`pgorbit adopt\`.
cluster: ${JSON.stringify(cluster).replace(/^"([a-z][a-z0-9-]*)"$/, '$1')}

# All hosts are on this machine, and only its own programs can reach them. Give each the address
# of a machine of its own, so that the cluster survives the loss of one.
hosts:
  h1: 127.0.0.1
  h2: 127.0.0.1
  h3: 127.0.0.1

groups:
  main:
    storage: local
    # One address for clients, which stays the same when the primary changes.
    router: true
    # Two copies of the data. The logger stores only WAL. A commit is acknowledged when two of the three have it.
    members:
      n1: { host: h1, role: primary }
      n2: { host: h2, role: replica }
      n3: { host: h3, role: logger }
`;

export interface Additions {
  cluster: string;
  /** Null if the manifest names a version already. */
  major: number | null;
  /** The group as the manifest describes it so far. */
  group: GroupSpec;
  settings: SettingsPlan['entries'];
  hba: readonly Line[];
  ident: readonly Line[];
  /** Whether to add `require_tls: false`. */
  admitsPlain: boolean;
}

/** A value that every reader of YAML takes for the same text. */
function scalar(value: string): Scalar<string> {
  const node = new Scalar(value);
  const isPlain = /^[\w/][\w ./,+-]*$/.test(value) && !/^(null|true|false|0\d.*)$/i.test(value);
  if (!isPlain) node.type = value.includes('"') ? 'QUOTE_SINGLE' : 'QUOTE_DOUBLE';
  return node;
}

function keyed(name: string, value: unknown, comment?: string): Pair {
  const key = new Scalar(name);
  if (comment !== undefined) key.commentBefore = ` ${comment}`;
  return new Pair(key, value);
}

function listOf(lines: readonly Line[]): YAMLSeq {
  const list = new YAMLSeq();
  for (const { text, comment } of lines)
    list.items.push(Object.assign(scalar(text), comment && { commentBefore: ` ${comment}` }));
  return list;
}

/** The mapping under a key. One that an alias or a merge key provides is written out. */
function ownMap(parent: YAMLMap, key: string, present: Readonly<Record<string, string>>): YAMLMap {
  const found = parent.get(key);
  if (isMap(found)) return found;
  const map = new YAMLMap();
  for (const [name, value] of Object.entries(present)) map.items.push(keyed(name, scalar(value)));
  parent.set(key, map);
  return map;
}

/** Adds what the source contributes to a manifest, whose comments are kept. */
export function withSource(text: string, add: Additions): string {
  // With this schema all values stay text, so that `0640` does not become 640.
  const doc = parseDocument(text, { schema: 'failsafe' });
  const root = doc.contents as YAMLMap;
  const group = doc.getIn(['groups', add.group.name]);
  const engine = root.get('engine');
  if (!isMap(group) || (add.major !== null && typeof engine === 'object' && !isMap(engine)))
    throw new PgorbitError(
      'manifest-invalid',
      "the source's settings cannot be added to an alias",
      {
        hint: 'write out the group and `engine` in the manifest',
      },
    );
  root.set('cluster', add.cluster);
  if (add.major !== null && isMap(engine)) engine.set('version', String(add.major));
  else if (add.major !== null) {
    root.delete('engine');
    const map = Object.assign(new YAMLMap(), { flow: true });
    map.set('version', String(add.major));
    const after = root.items.findIndex(({ key }) => String(key) === 'cluster');
    root.items.splice(after + 1, 0, keyed('engine', map));
  }
  for (const map of [root, root.get('groups') as YAMLMap, group]) map.flow = false;
  if (add.admitsPlain)
    group.items.push(keyed('require_tls', 'false', 'The source admits clients without TLS.'));
  if (add.settings.length > 0) {
    const settings = ownMap(group, 'settings', add.group.settings);
    settings.flow = false;
    const replaced = new Set(add.settings.map(({ name }) => name));
    settings.items = settings.items.filter(
      ({ key }) => !isScalar(key) || !replaced.has(String(key.value).toLowerCase()),
    );
    for (const [heading, entries] of [
      ['As on the source:', add.settings.filter(({ why }) => why === undefined)],
      ['For the cluster:', add.settings.filter(({ why }) => why !== undefined)],
    ] as const)
      for (const [i, { name, value, why }] of entries.entries()) {
        const node = Object.assign(scalar(value), why && { comment: ` ${why}` });
        settings.items.push(keyed(name, node, i === 0 ? heading : undefined));
      }
  }
  if (add.hba.length > 0) group.set('pg_hba', listOf(add.hba));
  if (add.ident.length > 0) group.set('pg_ident', listOf(add.ident));
  return doc.toString({ lineWidth: 0 });
}
