/** Edits of the manifest in force that need to know the running cluster. Pure. */
import { isDeepStrictEqual } from 'node:util';
import { checkSetting } from '../../engine/settings.ts';
import type { ClusterDocument, ClusterEdit, NewMember, StatusDocument } from '../../model/api.ts';
import type { Edited } from '../../model/change.ts';
import { countErrors, formatErrors } from '../../manifest/format.ts';
import { isObject } from '../../model/schema.ts';
import { isGroupKey, type ClusterSpec, type MemberSpec } from '../../model/spec.ts';
import {
  addHost,
  addMember,
  removeHost,
  removeMember,
  setGroupKey,
  setRole,
  setSetting,
} from '../../manifest/edit.ts';
import { loadManifest } from '../../manifest/load.ts';
import { needsRestart } from '../../manifest/restart.ts';
import { PgorbitError } from '../../system/errors.ts';
import { failedMembers } from './health.ts';
import { chooseGroup, chooseMember, nextHost, nextName, planScale, primaryOf } from './names.ts';
import { NEWEST_BY_DEFAULT } from '../../model/versions.ts';
import { refuseHostWithMembers, refuseStorageHost } from './hosts.ts';
import { answers, refuseLosing, withNewMachine, withoutReferences } from './lost-hosts.ts';
import { coordinatorsOf } from '../../manifest/routers.ts';
import { withCoordinator, withDatanode, withoutNodes } from './shards.ts';

/** The cluster as it is when its manifest is edited. */
export interface Current {
  /** The text of the manifest in force. */
  text: string;
  spec: ClusterSpec;
  status: StatusDocument;
}

/**
 * The text of the manifest after `edit`. Throws `no-such-group`, `no-such-member`, `no-such-host`,
 * `remove-primary`, `usage`, and `manifest-invalid` for a text that can't be edited safely.
 */
export function editCluster(edit: ClusterEdit, current: Current): Edited & { text: string } {
  const nothing = { added: [], removed: [], restarts: [] };
  const { text, spec, status } = current;
  if (edit.kind === 'remove') {
    // If the command is repeated, skip the datanodes that the agents are already deleting.
    const names = edit.members.filter((name) => !status.leaving?.includes(name));
    const { text: rest, others } = withoutNodes(text, spec, names);
    return { ...nothing, text: without(others, { ...current, text: rest }), removed: edit.members };
  }
  if (edit.kind === 'add-host') {
    const host = { ...edit, port: edit.port ?? null };
    return { ...nothing, text: addHost(text, host), added: [edit.name] };
  }
  if (edit.kind === 'replace-host') {
    const edited = withNewMachine(text, spec, edit);
    refuseLosing(status, edit.name);
    return { ...nothing, text: edited };
  }
  if (edit.kind === 'remove-host') {
    refuseStorageHost(spec, edit.name);
    if (edit.force === true && !answers(status, edit.name))
      return { ...nothing, text: withoutLostHost(edit.name, current), removed: [edit.name] };
    refuseHostWithMembers(spec, status, edit.name);
    return { ...nothing, text: removeHost(text, edit.name), removed: [edit.name] };
  }
  if (edit.kind === 'add-node') {
    const grown = (edit.role === 'datanode' ? withDatanode : withCoordinator)(text, spec, edit);
    return { ...nothing, text: grown.text, added: [grown.name] };
  }
  const group = spec.groups[chooseGroup(Object.keys(spec.groups), edit.group)]!;
  if (edit.kind === 'set') {
    // `consistency` belongs to the group's router.
    const { consistency, ...others } = edit.settings;
    if (consistency !== undefined && !group.router)
      throw new PgorbitError(
        'usage',
        `group ${group.name} has no router, so it has no consistency`,
        {
          hint: 'name a group with `router` or `sharding` in the manifest',
        },
      );
    const routed =
      consistency === undefined
        ? text
        : setSetting(text, group.name, 'consistency', consistency, 'router');
    const settings = Object.entries(others);
    return {
      ...nothing,
      text: settings.reduce(
        (t, [name, value]) =>
          (isGroupKey(name) ? setGroupKey : setSetting)(t, group.name, name, value),
        routed,
      ),
      restarts: settings
        .filter(
          ([name, value]) =>
            (group.settings[name] ?? null) !== value && needsRestart(name, spec.engine.version),
        )
        .map(([name]) => name),
    };
  }
  if (edit.kind === 'add') {
    const host = edit.host ?? nextHost(spec, group, [], edit.role);
    if (spec.hosts[host] === undefined)
      throw new PgorbitError(
        'no-such-host',
        `there is no host ${JSON.stringify(host)} in the manifest`,
        { hint: `the hosts are: ${Object.keys(spec.hosts).join(', ')}` },
      );
    const name = edit.name ?? nextName(spec);
    const member = memberSpec({ ...edit, name, host });
    return { ...nothing, text: addMember(text, group.name, member), added: [name] };
  }
  const now = status.groups.find((one) => one.name === group.name);
  if (now === undefined)
    throw new PgorbitError('no-such-group', `group ${group.name} is not known to the agents yet`, {
      hint: 'see `pgorbit status`',
    });
  const { primary } = now;
  const plan = planScale(spec, group, edit.replicas, {
    primary,
    failed: failedMembers(status, now),
  });
  const grown = plan.add.reduce(
    (edited, one) => addMember(edited, group.name, memberSpec({ ...one, role: 'replica' })),
    text,
  );
  return {
    ...nothing,
    text: withoutMembers(grown, group.name, plan.remove, primary),
    added: plan.add.map((one) => one.name),
    removed: plan.remove,
  };
}

/**
 * The spec of the edited manifest `text`. Whatever the edit leaves as it is keeps its value in force:
 * ports, the version, and paths that are relative to the user's file.
 */
export function settledSpec(
  { manifest, spec }: ClusterDocument,
  text: string,
  baseDir = '/',
): ClusterSpec {
  return keep(
    spec,
    readSpec(manifest, baseDir, spec),
    readSpec(text, baseDir, spec),
  ) as ClusterSpec;
}

/** Reads a manifest for the cluster that runs with `inForce`. Throws `manifest-invalid`. */
export function readSpec(text: string, baseDir: string, inForce: ClusterSpec): ClusterSpec {
  const loaded = loadManifest(text, {
    file: 'the manifest',
    baseDir,
    checkSetting: (name, value, major) =>
      checkSetting(name, value, major ?? inForce.engine.version ?? NEWEST_BY_DEFAULT),
  });
  if (loaded.ok) return loaded.spec;
  const { errors } = loaded;
  throw new PgorbitError(
    'manifest-invalid',
    `the manifest has ${countErrors(errors)}; nothing was changed\n\n${formatErrors(errors, text).trimEnd()}`,
    { hint: 'name another value, or see docs/manifest.md for the allowed values' },
  );
}

/** Returns `after`, in which each value unchanged from `before` is taken from `settled`. */
function keep(settled: unknown, before: unknown, after: unknown): unknown {
  if (isDeepStrictEqual(before, after)) return structuredClone(settled);
  // A role keeps the path of its password file when another role is added.
  if (Array.isArray(settled) && Array.isArray(before) && Array.isArray(after))
    return after.map((one: unknown) => {
      const at = isObject(one) ? before.findIndex((old) => isDeepStrictEqual(old, one)) : -1;
      return structuredClone(settled[at] ?? one);
    });
  if (!isObject(settled) || !isObject(before) || !isObject(after)) return after;
  return Object.fromEntries(
    Object.entries(after).map(([key, value]) => [
      key,
      Object.hasOwn(before, key) ? keep(settled[key], before[key], value) : value,
    ]),
  );
}

const memberSpec = (wanted: NewMember & { name: string; host: string }): MemberSpec => ({
  name: wanted.name,
  host: wanted.host,
  role: wanted.role,
  port: wanted.port ?? null,
  volume: wanted.volume ?? null,
  path: wanted.path ?? null,
  source: wanted.source ?? null,
  rate: wanted.rate ?? null,
});

/** Removes a host that does not answer, with everything that the manifest places on it. */
function withoutLostHost(host: string, { text, spec, status }: Current): string {
  refuseLosing(status, host);
  // The manifest may have lost the host already, while the agents still wait for it.
  if (!Object.hasOwn(spec.hosts, host) && status.agents.some((agent) => agent.host === host))
    return text;
  const namesOn = (all: readonly { name: string; host: string }[]): string[] =>
    all.filter((one) => one.host === host).map(({ name }) => name);
  const coordinators = namesOn(Object.values(spec.groups).flatMap(coordinatorsOf));
  const edited = Object.values(spec.groups).reduce(
    (before, { name, members }) => {
      // The status of a standby site names no primary.
      const heir = Object.values(members).find(
        (one) => one.role === 'replica' && one.host !== host,
      );
      const primary = status.groups.find((group) => group.name === name)?.primary ?? heir?.name;
      return withoutMembers(before, name, namesOn(Object.values(members)), primary ?? null);
    },
    withoutNodes(text, spec, coordinators).text,
  );
  return removeHost(withoutReferences(edited, spec, host), host);
}

function without(wanted: readonly string[], { text, status }: Current): string {
  const chosen = wanted.map((name) => chooseMember(status.groups, name));
  for (const { group, member } of chosen) {
    if (member.name === group.primary)
      throw new PgorbitError(
        'remove-primary',
        `${member.name} is the primary of group ${group.name}: it can't be removed`,
        {
          hint: `hand over first: \`pgorbit switchover\`, or \`pgorbit promote REPLICA --force\` if its machine is lost; then \`pgorbit remove ${member.name}\``,
        },
      );
  }
  return status.groups.reduce((edited, group) => {
    const names = chosen.filter((one) => one.group === group).map((one) => one.member.name);
    return withoutMembers(edited, group.name, names, group.primary);
  }, text);
}

/**
 * Removes these members from the manifest. If it still names one of them as the primary although a
 * failover has promoted `primary`, the role is first moved to `primary`.
 */
export function withoutMembers(
  text: string,
  group: string,
  names: readonly string[],
  primary: string | null,
): string {
  const loaded = loadManifest(text, { file: 'the manifest', baseDir: '/' });
  const spec = loaded.ok ? loaded.spec.groups[group] : undefined;
  const named = spec === undefined ? null : primaryOf(spec);
  const moved = named !== null && primary !== null && named !== primary && names.includes(named);
  const handed = moved
    ? setRole(setRole(text, group, named, 'replica'), group, primary, 'primary')
    : text;
  return names.reduce((edited, name) => removeMember(edited, group, name), handed);
}
