/**
 * Checks that the parts of a manifest are consistent with each other. Each check ignores parts
 * whose structure is already wrong.
 */
import { coordinatorsOf, ROUTER_ENDPOINTS, routerHosts } from './routers.ts';
import type { GroupSpec } from '../model/spec.ts';
import { checkHbaRule, checkIdentMapping } from '../engine/access-rules.ts';
import { checkArchives } from './check-archive.ts';
import { checkCommit } from './check-commit.ts';
import { checkSources } from './check-source.ts';
import { checkStorage } from './check-storage.ts';
import { NAME, checkNames } from './names.ts';
import { checkSettings } from './settings.ts';
import { type Problem, valueAt } from './problem.ts';
import { membersOf, type CheckInput } from './check-input.ts';
import { suggest } from './words.ts';
import { isOff } from '../engine/settings.ts';

/** Returns all problems between parts, in no particular order. */
export function checkConsistency(subject: CheckInput): Problem[] {
  return [
    ...checkNames(subject),
    ...checkGroups(subject),
    ...checkSite(subject),
    ...checkMemberNames(subject),
    ...checkHosts(subject),
    ...checkPorts(subject),
    ...checkStorage(subject),
    ...checkSources(subject),
    ...checkCommit(subject),
    ...checkArchives(subject),
    ...checkRouters(subject),
    ...checkSharding(subject),
    ...checkCitus(subject),
    ...checkCoordinators(subject),
    ...checkEngine(subject),
    ...checkSettings(subject),
    ...checkAccess(subject),
  ];
}

/** Refuses an engine that manifests can name, but that this version does not support yet. */
function checkEngine({ raw, isValid }: CheckInput): Problem[] {
  const path = ['engine', 'kind'];
  if (!isValid(...path) || valueAt(raw, path) !== 'polardb') return [];
  return [
    {
      path,
      at: 'value',
      message: '`kind: polardb` is not supported yet by this version of pgorbit',
      expected: '`kind: postgres`',
    },
  ];
}

function checkSite({ spec, isValid }: CheckInput): Problem[] {
  if (!isValid('standby_of') || spec.standbyOf !== spec.cluster) return [];
  return [
    {
      path: ['standby_of'],
      at: 'value',
      message: 'a cluster cannot be its own standby site',
      expected: 'the name of another cluster',
    },
  ];
}

function checkGroups({ spec, isValid }: CheckInput): Problem[] {
  if (Object.keys(spec.groups).length === 0 && isValid('groups')) {
    return [
      {
        path: ['groups'],
        at: 'key',
        message: 'there are no groups',
        expected: 'at least one, with a primary among its `members`',
      },
    ];
  }
  return Object.values(spec.groups).flatMap((group) => checkPrimary(group, isValid));
}

function checkPrimary(group: GroupSpec, isValid: CheckInput['isValid']): Problem[] {
  const at = ['groups', group.name, 'members'];
  const members = Object.values(group.members);
  if (!isValid(...at)) return [];
  if (members.length === 0) {
    return [
      {
        path: at,
        at: 'key',
        message: `group \`${group.name}\` has no members`,
        expected: 'at least a primary: `n1: { host: h1, role: primary }`',
      },
    ];
  }
  // A role that is not valid may have been meant as `primary`.
  if (members.some((m) => !isValid(...at, m.name, 'role'))) return [];
  const [first, ...others] = members.filter((m) => m.role === 'primary');
  if (!first) {
    const names = members.map((m) => `\`${m.name}\``);
    return [
      {
        path: at,
        at: 'key',
        message: `group \`${group.name}\` has no primary`,
        expected: `\`role: primary\` for ${names.length === 1 ? names[0] : `one of ${names.join(', ')}`}`,
      },
    ];
  }
  return others.map((m) => ({
    path: [...at, m.name, 'role'],
    at: 'value',
    message: `\`${m.name}\` is a second primary: group \`${group.name}\` already has \`${first.name}\``,
    expected: '`role: replica`, because a group has exactly one primary',
  }));
}

function checkMemberNames({ spec }: CheckInput): Problem[] {
  const owner = new Map<string, string>();
  const problems: Problem[] = [];
  for (const group of Object.values(spec.groups)) {
    for (const name of Object.keys(group.members)) {
      const other = owner.get(name);
      if (other === undefined) owner.set(name, group.name);
      else {
        problems.push({
          path: ['groups', group.name, 'members', name],
          at: 'key',
          message: `group \`${other}\` already has a member \`${name}\``,
          expected: 'another name: it must be unique in the cluster',
        });
      }
    }
  }
  return problems;
}

function checkHosts({ spec, raw, isValid }: CheckInput): Problem[] {
  const hosts = Object.keys(spec.hosts);
  if (hosts.length === 0) {
    return isValid('hosts')
      ? [
          {
            path: ['hosts'],
            at: 'key',
            message: 'there are no hosts',
            expected: 'at least one: `h1: 127.0.0.1`',
          },
        ]
      : [];
  }
  return membersOf(spec).flatMap(({ path, member }): Problem[] => {
    if (!isValid(...path, 'host')) return [];
    if (member.host === '') {
      const role = typeof valueAt(raw, path) === 'string' ? `, role: ${member.role}` : '';
      return [
        {
          path,
          at: 'key',
          message: `\`${member.name}\` has no host`,
          expected: `\`{ host: ${hosts[0]}${role} }\`; it can be omitted only if there is a single host`,
        },
      ];
    }
    if (Object.hasOwn(spec.hosts, member.host)) return [];
    return [noSuchHost(member.host, hosts, [...path, 'host'])];
  });
}

const noSuchHost = (name: string, hosts: string[], path: string[]): Problem => ({
  path,
  at: 'value',
  message: `there is no host \`${name}\``,
  expected: suggest(name, hosts, ''),
});

function checkRouters({ spec, isValid }: CheckInput): Problem[] {
  const hosts = Object.keys(spec.hosts);
  return Object.values(spec.groups).flatMap(({ name: group, router }) =>
    (router?.hosts ?? []).flatMap((name, i): Problem[] => {
      const path = ['groups', group, 'router', 'hosts', String(i)];
      return Object.hasOwn(spec.hosts, name) || !isValid(...path)
        ? []
        : [noSuchHost(name, hosts, path)];
    }),
  );
}

function checkCoordinators({ spec, isValid }: CheckInput): Problem[] {
  const hosts = Object.keys(spec.hosts);
  const groups = Object.values(spec.groups);
  return groups.flatMap((group): Problem[] => {
    const list = ['groups', group.name, 'sharding', 'coordinators'];
    if (group.sharding === undefined || !isValid(...list)) return [];
    if (coordinatorsOf(group).length === 0)
      return [
        {
          path: list,
          at: 'value',
          message: 'a sharded cluster needs a coordinator',
          expected: `\`co1: { host: ${hosts[0]} }\``,
        },
      ];
    const taken = new Set([
      ...ROUTER_ENDPOINTS,
      ...groups.flatMap((one) => [one.name, ...Object.keys(one.members)]),
    ]);
    return coordinatorsOf(group).flatMap(({ name, host }): Problem[] => {
      const path = [...list, name];
      if (!NAME.test(name) || taken.has(name))
        return [
          {
            path,
            at: 'key',
            message: `\`${name}\` cannot be the name of a coordinator`,
            expected: 'a name such as `co1` that no group, member or endpoint has',
          },
        ];
      if (host === '')
        return [
          {
            path,
            at: 'key',
            message: `\`${name}\` has no host`,
            expected: `\`{ host: ${hosts[0]} }\``,
          },
        ];
      return hosts.includes(host) ? [] : [noSuchHost(host, hosts, [...path, 'host'])];
    });
  });
}

function checkSharding({ spec, isValid }: CheckInput): Problem[] {
  const owner = new Map<string, string>();
  return Object.values(spec.groups).flatMap(({ name: gtm, sharding, router }) => {
    if (sharding === undefined) return [];
    const path = ['groups', gtm, 'sharding', 'datanodes'];
    const others = Object.keys(spec.groups).filter((group) => group !== gtm);
    const problems = sharding.datanodes.flatMap((name, i): Problem[] => {
      const at = [...path, String(i)];
      if (!isValid(...at)) return [];
      if (!others.includes(name))
        return [
          {
            path: at,
            at: 'value',
            message: `there is no other group \`${name}\``,
            expected: suggest(name, others, ''),
          },
        ];
      const other = owner.get(name);
      owner.set(name, gtm);
      if (other === undefined) return [];
      return [
        {
          path: at,
          at: 'value',
          message: `\`${name}\` is already a datanode of \`${other}\``,
          expected: 'each datanode once',
        },
      ];
    });
    if (!router)
      problems.push({
        path: ['groups', gtm, 'router'],
        at: 'value',
        message: `the sharded group \`${gtm}\` needs a router, which serves as its coordinator`,
        expected: '`router: true`',
      });
    return problems;
  });
}

/**
 * Checks that no two programs listen on the same address and port. Ports that are chosen
 * automatically are always free.
 */
function checkPorts({ spec, isValid }: CheckInput): Problem[] {
  const listeners: { path: string[]; who: string; address: string; port: number }[] = [];
  for (const host of Object.values(spec.hosts)) {
    if (host.port !== null)
      listeners.push({
        path: ['hosts', host.name, 'port'],
        who: `the agent of host \`${host.name}\``,
        address: host.address,
        port: host.port,
      });
  }
  for (const { path, member } of membersOf(spec)) {
    const host = Object.hasOwn(spec.hosts, member.host) ? spec.hosts[member.host] : undefined;
    if (host && member.port !== null)
      listeners.push({
        path: [...path, 'port'],
        who: `member \`${member.name}\``,
        address: host.address,
        port: member.port,
      });
  }
  for (const group of Object.values(spec.groups))
    for (const { address, name } of routerHosts(spec, group))
      for (const endpoint of ROUTER_ENDPOINTS) {
        const port = group.router?.ports[endpoint] ?? null;
        if (port !== null)
          listeners.push({
            path: ['groups', group.name, 'router', endpoint],
            who: `the router of group \`${group.name}\` on host \`${name}\``,
            address,
            port,
          });
      }
  for (const group of Object.values(spec.groups))
    for (const { name, host, port } of coordinatorsOf(group))
      if (port !== null)
        listeners.push({
          path: ['groups', group.name, 'sharding', 'coordinators', name, 'port'],
          who: `coordinator \`${name}\``,
          address: spec.hosts[host]?.address ?? '',
          port,
        });
  const taken = new Map<string, string>();
  const problems: Problem[] = [];
  for (const { path, who, address, port } of listeners) {
    if (!isValid(...path) || address === '') continue;
    const key = `${plainAddress(address)} ${port}`;
    const other = taken.get(key);
    if (other === undefined) taken.set(key, who);
    else
      problems.push({
        path,
        at: 'value',
        message: `port ${port} on ${address} is already used by ${other}`,
        expected: 'another port, or none to have a free one chosen',
      });
  }
  return problems;
}

/** A common spelling for the addresses of this machine. */
function plainAddress(address: string): string {
  const lower = address.toLowerCase().replace(/\.$/, '');
  return lower === 'localhost' || lower === '::1' ? '127.0.0.1' : lower;
}

/** Checks the rules for pg_hba.conf and pg_ident.conf. */
function checkAccess({ spec, raw, isValid }: CheckInput): Problem[] {
  return Object.keys(spec.groups).flatMap((group) =>
    [
      { key: 'pg_hba', check: checkHbaRule },
      { key: 'pg_ident', check: checkIdentMapping },
    ].flatMap(({ key, check }) => {
      const at = ['groups', group, key];
      const lines = valueAt(raw, at);
      if (!Array.isArray(lines) || !isValid(...at)) return [];
      return lines.flatMap((line, i): Problem[] => {
        const error = typeof line === 'string' ? check(line) : null;
        return error === null ? [] : [{ path: [...at, i], at: 'value', ...error }];
      });
    }),
  );
}

/** The nodes of Citus recognize each other by a client certificate (engine/node-certificate.ts). */
function checkCitus({ spec }: CheckInput): Problem[] {
  return Object.values(spec.groups).flatMap(({ name, settings, usesCitus }) =>
    Object.entries(usesCitus ? settings : {})
      .filter(([key, value]) => key === 'ssl_ca_file' || (key === 'ssl' && isOff(value)))
      .map(([key]): Problem => ({
        path: ['groups', name, 'settings', key],
        at: 'key',
        message: `the nodes of Citus cannot connect to each other with this value of \`${key}\``,
        expected: 'no such setting, because the nodes use TLS with a client certificate',
      })),
  );
}
