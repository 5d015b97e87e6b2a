/** Adds datanodes and coordinators to the manifest of a sharded cluster, and removes them. Pure. */
import { repositoryAt } from '../../contract/repositories.ts';
import { setEntry, writtenAt } from '../../manifest/edit.ts';
import { coordinatorsOf } from '../../manifest/routers.ts';
import type { ClusterSpec, GroupSpec, ShardingSettings } from '../../model/spec.ts';
import { PgorbitError } from '../../system/errors.ts';
import { chooseGroup, nextHost } from './names.ts';

export type Gtm = GroupSpec & { sharding: ShardingSettings };

export interface NewNode {
  /** The gtm; default: the only one. */
  group?: string | undefined;
  name?: string | undefined;
  /** The host and the port of a coordinator, or of a datanode's primary. */
  host?: string | undefined;
  port?: number | undefined;
}

export const gtmsOf = (spec: ClusterSpec): Gtm[] =>
  Object.values(spec.groups).filter((group): group is Gtm => group.sharding !== undefined);

/** Returns the named gtm, or by default the only one. Throws `usage` or `no-such-group`. */
export function chooseGtm(spec: ClusterSpec, wanted: string | undefined): Gtm {
  const names = gtmsOf(spec).map(({ name }) => name);
  if (names.length === 0)
    throw new PgorbitError('usage', `cluster ${spec.cluster} is not sharded`, {
      hint: 'docs/guide/sharded.md shows how to create a sharded cluster',
    });
  return spec.groups[chooseGroup(names, wanted)] as Gtm;
}

/** The datanodes of a gtm that do not archive their WAL to this repository. */
export const unarchivedDatanodes = ({ groups }: ClusterSpec, gtm: string, to: string): string[] =>
  groups[gtm]!.sharding!.datanodes.filter((name) => repositoryAt(groups[name], to) === undefined);

/** Returns the gtms of `after` that gain or lose datanodes. */
export function datanodeChanges(
  before: ClusterSpec,
  after: ClusterSpec,
): { gtm: Gtm; added: string[]; removed: string[] }[] {
  return gtmsOf(after).flatMap((gtm) => {
    const to = gtm.sharding.datanodes;
    const from = before.groups[gtm.name]?.sharding?.datanodes ?? to;
    const added = to.filter((name) => !from.includes(name));
    const removed = from.filter((name) => !to.includes(name));
    return added.length + removed.length === 0 ? [] : [{ gtm, added, removed }];
  });
}

export const removesDatanodes = (before: ClusterSpec, after: ClusterSpec): boolean =>
  datanodeChanges(before, after).some(({ removed }) => removed.length > 0);

/** What a command says before it reads or moves rows. */
export const superuserNotes = ({ usesCitus }: Gtm): string[] =>
  usesCitus
    ? [
        'with Citus, tables are read and copied as a superuser, which can call the functions of any role (docs/security.md#moving-and-verifying-rows)',
      ]
    : [];

export const datanodeNotes = (before: ClusterSpec, after: ClusterSpec): string[] =>
  datanodeChanges(before, after).flatMap(({ gtm }) => superuserNotes(gtm));

/** Adds a datanode with the settings and the roles of the last one, on the least used hosts. */
export function withDatanode(
  text: string,
  spec: ClusterSpec,
  wanted: NewNode,
): { text: string; name: string } {
  const gtm = chooseGtm(spec, wanted.group);
  const { datanodes } = gtm.sharding;
  // An existing datanode is not an error, so that an interrupted command can be repeated.
  if (wanted.name !== undefined && datanodes.includes(wanted.name))
    return { text, name: wanted.name };
  const name = freeName(spec, 'dn', wanted.name);
  const model = spec.groups[datanodes.at(-1)!]!;
  const followers = Object.values(model.members)
    .map(({ role }) => role)
    .filter((role) => role === 'replica' || role === 'logger');
  const hosts: string[] = [];
  const members = ['primary', ...followers].map((role, i) => {
    const own = i === 0 ? wanted : {};
    const host = own.host ?? nextHost(spec, { ...model, members: {} }, hosts);
    hosts.push(host);
    return [`${name}${(10 + i).toString(36)}`, { host, role, ...portOf(own) }];
  });
  const {
    preferred_primary: _,
    router: __,
    ...written
  } = writtenAt(text, ['groups', model.name]) as Record<string, unknown>;
  const grown = setEntry(text, ['groups'], name, {
    ...written,
    members: Object.fromEntries(members),
  });
  return { text: setEntry(grown, shardingPath(gtm), 'datanodes', [...datanodes, name]), name };
}

export function withCoordinator(
  text: string,
  spec: ClusterSpec,
  wanted: NewNode,
): { text: string; name: string } {
  const gtm = chooseGtm(spec, wanted.group);
  const present = coordinatorsOf(gtm);
  if (present.some(({ name }) => name === wanted.name)) return { text, name: wanted.name! };
  const name = freeName(spec, 'co', wanted.name);
  const host =
    wanted.host ??
    nextHost(
      spec,
      { ...gtm, members: {} },
      present.map((one) => one.host),
    );
  return { text: setCoordinator(text, gtm, name, { host, ...portOf(wanted) }), name };
}

/**
 * Removes the datanodes and coordinators among `names`. Throws `unsafe` if no datanode or no
 * coordinator would remain.
 * @returns the new text, and the other names
 */
export function withoutNodes(
  text: string,
  spec: ClusterSpec,
  names: readonly string[],
): { text: string; others: string[] } {
  let others = [...names];
  const take = (kind: string, all: string[]): string[] => {
    const taken = all.filter((name) => others.includes(name));
    if (taken.length === all.length)
      throw new PgorbitError(
        'unsafe',
        `${taken.at(-1)} is the last ${kind}, and cannot be removed`,
        {
          hint: `run \`pgorbit add ${kind}\` first; \`pgorbit destroy\` deletes the whole cluster`,
        },
      );
    others = others.filter((name) => !taken.includes(name));
    return taken;
  };
  for (const gtm of gtmsOf(spec)) {
    const { datanodes, coordinators } = gtm.sharding;
    for (const name of take('coordinator', Object.keys(coordinators)))
      text = setCoordinator(text, gtm, name, undefined);
    const removed = take('datanode', datanodes);
    for (const name of removed) text = setEntry(text, ['groups'], name, undefined);
    if (removed.length > 0)
      text = setEntry(
        text,
        shardingPath(gtm),
        'datanodes',
        datanodes.filter((name) => !removed.includes(name)),
      );
  }
  return { text, others };
}

const shardingPath = (gtm: Gtm): string[] => ['groups', gtm.name, 'sharding'];
const portOf = ({ port }: { port?: number | null | undefined }): { port?: number } =>
  port == null ? {} : { port };

/** Sets or removes a coordinator. If the manifest lists none, the current ones are added first. */
function setCoordinator(text: string, gtm: Gtm, name: string, value: object | undefined): string {
  const path = [...shardingPath(gtm), 'coordinators'];
  const present = coordinatorsOf(gtm).map((one) => [one.name, { host: one.host, ...portOf(one) }]);
  const named =
    writtenAt(text, path) === undefined
      ? setEntry(text, shardingPath(gtm), 'coordinators', Object.fromEntries(present))
      : text;
  return setEntry(named, path, name, value);
}

function freeName(spec: ClusterSpec, prefix: string, wanted: string | undefined): string {
  const used = new Set(
    Object.values(spec.groups)
      .flatMap((group) => [group, ...Object.values(group.members), ...coordinatorsOf(group)])
      .map(({ name }) => name),
  );
  if (wanted !== undefined && used.has(wanted))
    throw new PgorbitError('usage', `the name ${wanted} is in use already`, {
      hint: 'choose another name',
    });
  let number = 1;
  while (used.has(`${prefix}${number}`)) number += 1;
  return wanted ?? `${prefix}${number}`;
}
