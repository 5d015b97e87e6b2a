/**
 * Checks that the parts of a manifest are consistent with each other. Each check skips the parts in
 * which the schema check (structure.ts) has already found an error.
 */
import { PROXY_KEYS, ROUTER_ENDPOINTS } from '../contract/proxies.ts';
import { coordinatorsOf, proxyHosts } from './routers.ts';
import { checkHbaRule, checkIdentMapping } from '../engine/access-rules.ts';
import { checkArchives } from './check-archive.ts';
import { checkBackup } from './check-backup.ts';
import { checkCommit } from './check-commit.ts';
import { checkDuties } from './check-duties.ts';
import { checkCertificates, checkLimits, checkPgBouncer } from './check-routers.ts';
import { checkSources } from './check-source.ts';
import {
  checkFolders,
  checkGroupVolumes,
  checkOwnStorage,
  checkVolumes,
  checkWal,
} from './check-storage.ts';
import { checkDeclared } from './declared.ts';
import { NAME, checkNames } from './names.ts';
import { checkNotify } from './notify.ts';
import { checkSettings } from './settings.ts';
import { firstProblems, type Problem, valueAt, inKey, inValue, type Problems } from './problem.ts';
import { membersOf, type CheckInput, type GroupInput } from './check-input.ts';
import { suggest } from './words.ts';
import { isOff } from '../engine/settings.ts';
import { volumesOf } from '../contract/volumes.ts';

/** Returns the inconsistencies, in no particular order. */
export function checkConsistency(subject: CheckInput): Problem[] {
  const inGroups = (check: (input: GroupInput) => Problems) =>
    function* (): Problems {
      for (const group of Object.values(subject.spec.groups))
        yield* check({ ...subject, group, at: ['groups', group.name] });
    };
  const checks = [
    checkNames,
    checkTopLevel,
    checkNotify,
    inGroups(checkPrimary),
    checkMemberNames,
    checkHosts,
    checkPorts,
    checkVolumes,
    inGroups(checkGroupVolumes),
    inGroups(checkOwnStorage),
    checkFolders,
    checkWal,
    inGroups(checkSources),
    inGroups(checkDuties),
    inGroups(checkCommit),
    inGroups(checkArchives),
    inGroups(checkBackup),
    inGroups(checkRouters),
    inGroups(checkLimits),
    inGroups(checkCertificates),
    inGroups(checkPgBouncer),
    checkSharding,
    inGroups(checkCitus),
    inGroups(checkCoordinators),
    inGroups(checkSettings),
    inGroups(checkAccess),
    inGroups(checkDeclared),
  ];
  return firstProblems(checks.map((check) => () => check(subject)));
}

function* checkTopLevel({ spec, raw, isValid }: CheckInput): Problems {
  if (isValid('groups') && Object.keys(spec.groups).length === 0)
    yield inKey(
      ['groups'],
      'there are no groups',
      'at least one, with a primary among its `members`',
    );
  if (isValid('standby_of') && spec.standbyOf === spec.cluster)
    yield inValue(
      ['standby_of'],
      'a cluster cannot be its own standby site',
      'the name of another cluster',
    );
  const path = ['engine', 'kind'];
  if (isValid(...path) && valueAt(raw, path) === 'polardb')
    yield inValue(
      path,
      '`kind: polardb` is not supported yet by this version of pgorbit',
      '`kind: postgres`',
    );
}

function* checkPrimary({ group, isValid }: GroupInput): Problems {
  const at = ['groups', group.name, 'members'];
  const members = Object.values(group.members);
  // A role that is not valid may have been meant as `primary`.
  if (!isValid(...at) || members.some((m) => !isValid(...at, m.name, 'role'))) return;
  const names = members.map((m) => `\`${m.name}\``);
  const [first, ...others] = members.filter((m) => m.role === 'primary');
  if (members.length === 0)
    yield inKey(
      at,
      `group \`${group.name}\` has no members`,
      'at least a primary: `n1: { host: h1, role: primary }`',
    );
  else if (!first)
    yield inKey(
      at,
      `group \`${group.name}\` has no primary`,
      `\`role: primary\` for ${names.length === 1 ? names[0] : `one of ${names.join(', ')}`}`,
    );
  else
    for (const m of others)
      yield inValue(
        [...at, m.name, 'role'],
        `\`${m.name}\` is a second primary: group \`${group.name}\` already has \`${first.name}\``,
        '`role: replica`, because a group has exactly one primary',
      );
}

function* checkMemberNames({ spec }: CheckInput): Problems {
  const owner = new Map<string, string>();
  for (const group of Object.values(spec.groups))
    for (const name of Object.keys(group.members)) {
      const other = owner.get(name);
      if (other === undefined) owner.set(name, group.name);
      else
        yield inKey(
          ['groups', group.name, 'members', name],
          `group \`${other}\` already has a member \`${name}\``,
          'another name: it must be unique in the cluster',
        );
    }
}

function* checkHosts({ spec, raw, isValid }: CheckInput): Problems {
  const hosts = Object.keys(spec.hosts);
  if (hosts.length === 0) {
    if (isValid('hosts'))
      yield inKey(['hosts'], 'there are no hosts', 'at least one: `h1: 127.0.0.1`');
    return;
  }
  for (const { path, member } of membersOf(spec)) {
    if (!isValid(...path, 'host')) continue;
    const role = typeof valueAt(raw, path) === 'string' ? `, role: ${member.role}` : '';
    if (member.host === '')
      yield inKey(
        path,
        `\`${member.name}\` has no host`,
        `\`{ host: ${hosts[0]}${role} }\`; it can be omitted only if there is a single host`,
      );
    else if (!hosts.includes(member.host)) yield noSuchHost(member.host, hosts, [...path, 'host']);
  }
  for (const { name, host } of volumesOf(spec)) {
    const path = ['volumes', name, 'host'];
    if (host !== null && !hosts.includes(host) && isValid(...path))
      yield noSuchHost(host, hosts, path);
  }
}

const noSuchHost = (name: string, hosts: string[], path: string[]): Problem =>
  inValue(path, `there is no host \`${name}\``, suggest(name, hosts, ''));

function* checkRouters({ spec, group, at, isValid }: GroupInput): Problems {
  const hosts = Object.keys(spec.hosts);
  for (const key of PROXY_KEYS)
    for (const [i, name] of (group[key]?.hosts ?? []).entries()) {
      const path = [...at, key, 'hosts', String(i)];
      if (!hosts.includes(name) && isValid(...path)) yield noSuchHost(name, hosts, path);
    }
}

function* checkCoordinators({ spec, group, at, isValid }: GroupInput): Problems {
  const hosts = Object.keys(spec.hosts);
  const list = [...at, 'sharding', 'coordinators'];
  if (group.sharding === undefined || !isValid(...list)) return;
  if (coordinatorsOf(group).length === 0)
    yield inValue(list, 'a sharded cluster needs a coordinator', `\`co1: { host: ${hosts[0]} }\``);
  const taken = new Set([
    ...ROUTER_ENDPOINTS,
    ...Object.values(spec.groups).flatMap((one) => [one.name, ...Object.keys(one.members)]),
  ]);
  for (const { name, host } of coordinatorsOf(group)) {
    const path = [...list, name];
    if (!NAME.test(name) || taken.has(name))
      yield inKey(
        path,
        `\`${name}\` cannot be the name of a coordinator`,
        'a name such as `co1` that no group, member or endpoint has',
      );
    else if (host === '') yield inKey(path, `\`${name}\` has no host`, `\`{ host: ${hosts[0]} }\``);
    else if (!hosts.includes(host)) yield noSuchHost(host, hosts, [...path, 'host']);
  }
}

function* checkSharding({ spec, isValid }: CheckInput): Problems {
  const owner = new Map<string, string>();
  for (const { name: gtm, sharding, router } of Object.values(spec.groups)) {
    if (sharding === undefined) continue;
    const others = Object.keys(spec.groups).filter((group) => group !== gtm);
    for (const [i, name] of sharding.datanodes.entries()) {
      const at = ['groups', gtm, 'sharding', 'datanodes', String(i)];
      if (!isValid(...at)) continue;
      const other = owner.get(name);
      if (!others.includes(name))
        yield inValue(at, `there is no other group \`${name}\``, suggest(name, others, ''));
      else if (other !== undefined)
        yield inValue(
          at,
          `\`${name}\` is already a datanode of \`${other}\``,
          'each datanode once',
        );
      else owner.set(name, gtm);
    }
    if (!router)
      yield inValue(
        ['groups', gtm, 'router'],
        `the sharded group \`${gtm}\` needs a router, which serves as its coordinator`,
        '`router: true`',
      );
  }
}

/**
 * Checks that no two programs listen on the same address and port. Ports that are chosen
 * automatically are always free.
 */
function* checkPorts({ spec, isValid }: CheckInput): Problems {
  const taken = new Map<string, string>();
  function* claim(path: string[], who: string, host: string, port: number | null = null): Problems {
    const address = spec.hosts[host]?.address ?? '';
    if (port === null || !isValid(...path) || address === '') return;
    const key = `${plainAddress(address)} ${port}`;
    const other = taken.get(key);
    if (other === undefined) taken.set(key, who);
    else
      yield inValue(
        path,
        `port ${port} on ${address} is already used by ${other}`,
        'another port, or none to have a free one chosen',
      );
  }

  for (const { name, port } of Object.values(spec.hosts))
    yield* claim(['hosts', name, 'port'], `the agent of host \`${name}\``, name, port);
  for (const { path, member } of membersOf(spec))
    yield* claim([...path, 'port'], `member \`${member.name}\``, member.host, member.port);
  for (const group of Object.values(spec.groups))
    for (const { name } of proxyHosts(spec, group, 'router')) {
      const who = `the router of group \`${group.name}\` on host \`${name}\``;
      for (const [endpoint, port] of Object.entries(group.router!.ports))
        yield* claim(['groups', group.name, 'router', endpoint], who, name, port);
    }
  for (const group of Object.values(spec.groups))
    for (const { name } of proxyHosts(spec, group, 'pgbouncer')) {
      const who = `the PgBouncer of group \`${group.name}\` on host \`${name}\``;
      yield* claim(['groups', group.name, 'pgbouncer', 'port'], who, name, group.pgbouncer!.port);
    }
  for (const group of Object.values(spec.groups))
    for (const { name, host, port } of coordinatorsOf(group)) {
      const path = ['groups', group.name, 'sharding', 'coordinators', name, 'port'];
      yield* claim(path, `coordinator \`${name}\``, host, port);
    }
  for (const { name, metricsPort, consolePort } of Object.values(spec.hosts)) {
    yield* claim(
      ['hosts', name, 'metrics_port'],
      `the metrics of host \`${name}\``,
      name,
      metricsPort,
    );
    yield* claim(
      ['hosts', name, 'console_port'],
      `the console of host \`${name}\``,
      name,
      consolePort,
    );
  }
  for (const { path, member } of membersOf(spec)) {
    const who = `the health checks of member \`${member.name}\``;
    yield* claim([...path, 'health_port'], who, member.host, member.healthPort);
  }
}

/** Normalizes an address for comparison; `localhost` and `::1` become 127.0.0.1. */
function plainAddress(address: string): string {
  const lower = address.toLowerCase().replace(/\.$/, '');
  return lower === 'localhost' || lower === '::1' ? '127.0.0.1' : lower;
}

/** Checks the rules for pg_hba.conf and pg_ident.conf. */
function* checkAccess({ raw, at, isValid }: GroupInput): Problems {
  const checks = { pg_hba: checkHbaRule, pg_ident: checkIdentMapping };
  for (const [key, check] of Object.entries(checks)) {
    const lines = valueAt(raw, [...at, key]);
    if (!Array.isArray(lines) || !isValid(...at, key)) continue;
    for (const [i, line] of lines.entries()) {
      const error = typeof line === 'string' ? check(line) : null;
      if (error !== null) yield inValue([...at, key, i], error.message, error.expected);
    }
  }
}

/** Refuses settings that break the client certificates of Citus (engine/node-certificate.ts). */
function* checkCitus({ group: { name, settings, usesCitus } }: GroupInput): Problems {
  for (const [key, value] of Object.entries(usesCitus ? settings : {}))
    if (key === 'ssl_ca_file' || (key === 'ssl' && isOff(value)))
      yield inKey(
        ['groups', name, 'settings', key],
        `the nodes of Citus cannot connect to each other with this value of \`${key}\``,
        'no such setting, because the nodes use TLS with a client certificate',
      );
}
