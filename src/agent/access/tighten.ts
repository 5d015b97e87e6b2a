/**
 * Gives a running cluster the access rules that a new one has, as soon as that locks nobody out.
 * The leading agent does this, and records the result in the spec.
 */
import { ADMIN } from '../../common/identity/ca.ts';
import { SPEC_KEY } from '../../consensus/store.ts';
import { proxiesOf } from '../../contract/proxies.ts';
import { lacking } from '../../contract/release.ts';
import { isUnheard } from '../../decide/cluster/health.ts';
import { inSession, SqlSession } from '../../engine/sql.ts';
import { looseGroups, routersInTheWay, tightened } from '../../manifest/access.ts';
import type { MemberStatus, StatusDocument } from '../../model/api.ts';
import { reason } from '../../model/health.ts';
import type { ClusterSpec, GroupSpec } from '../../model/spec.ts';
import { dialled } from '../../system/addresses.ts';
import { toReport } from '../../system/errors.ts';
import { printable } from '../../system/printable.ts';
import { same } from '../../system/same.ts';
import { isLocal } from '../../wire/remote-tls.ts';
import type { ChangeRunner } from '../change/runner.ts';
import { serverOf, type DeclaredNeeds } from '../declared/servers.ts';
import type { Needs } from '../needs.ts';
import type { Findings } from '../status/findings.ts';
import { catalogOf, clientsOf, objectionTo, type Client } from './in-the-way.ts';

export type TightenNeeds = DeclaredNeeds &
  Needs<'decider' | 'lastStatus' | 'clientOf' | 'now'> & {
    changes: ChangeRunner;
    findings: Findings;
  };

export const LOOK_EVERY_MS = 1_000;
/** For so long no look may find anything in the way, because clients come and go. */
const QUIET_MS = 20_000;
/** After a longer break, as under another leader, that time begins again. */
const BREAK_MS = 10_000;
const CALL = { onBehalfOf: ADMIN, timeoutMs: 10_000 };
const NAMED = 3;

export const outdated = ({ view }: TightenNeeds): string[] =>
  lacking(
    Object.entries(view.agents ?? {}).map(([host, { release = null }]) => ({ host, release })),
    'strict-access',
  ).map(({ host }) => host);

export const serversOf = (status: StatusDocument | null, group: string): MemberStatus[] =>
  (status?.groups.find(({ name }) => name === group)?.members ?? []).filter(
    ({ role, stoppedSince }) => role !== 'logger' && stoppedSince === undefined,
  );

/** @returns false if the spec is not `checked` any more */
export const restate = (
  { view, store, changes }: TightenNeeds,
  checked: ClusterSpec,
  spec: ClusterSpec,
): Promise<boolean> =>
  changes.inTurn(async () => {
    const { document, revision } = view.cluster!;
    // A change that waits was planned with the present access rules.
    const isPlanned =
      changes.document.pending !== null && spec.strictAccess !== checked.strictAccess;
    if (isPlanned || !same(document.spec, checked)) return false;
    const written = await store.compareAndSet(SPEC_KEY, revision, { ...document, spec });
    if (written.ok) changes.restated.set(revision, written.revision);
    return written.ok;
  });

export class AccessTightener {
  readonly #agent: TightenNeeds;
  #quiet: { since: number; last: number } | null = null;

  constructor(agent: TightenNeeds) {
    this.#agent = agent;
  }

  async look(): Promise<void> {
    const agent = this.#agent;
    const { view, findings } = agent;
    if (view.cluster === null || view.secrets === null) return;
    const { spec, stopped } = view.cluster.document;
    if (spec.strictAccess) return;
    const groups = looseGroups(spec);
    const status = agent.lastStatus();
    const mayLook = outdated(agent).length === 0 && !stopped && !view.isPaused && status !== null;
    const found = await Promise.all(
      groups.map(async (group) => (mayLook ? obstaclesIn(agent, spec, group, status) : [])),
    );
    findings.access.clear();
    for (const [at, { name }] of groups.entries()) {
      const all = [...new Set(found[at])];
      const more = all.length > NAMED ? `; and ${all.length - NAMED} more` : '';
      const detail = printable(`${all.slice(0, NAMED).join('; ')}${more}`);
      findings.access.set(name, [
        all.length === 0 ? reason('access-due', name) : reason('access-loose', name, { detail }),
      ]);
    }
    const [now, quiet] = [agent.now(), this.#quiet];
    const since = quiet !== null && now - quiet.last < BREAK_MS ? quiet.since : now;
    this.#quiet = mayLook && found.flat().length === 0 ? { since, last: now } : null;
    if (this.#quiet === null || (groups.length > 0 && now - since < QUIET_MS)) return;
    if (!(await restate(agent, spec, tightened(spec)))) return;
    for (const { name } of groups)
      agent.tell({
        level: 'info',
        kind: 'access-tightened',
        group: name,
        message: `group ${name} now has the access rules of a new cluster; no connected client was in the way`,
      });
  }
}

async function obstaclesIn(
  agent: TightenNeeds,
  spec: ClusterSpec,
  group: GroupSpec,
  status: StatusDocument,
): Promise<string[]> {
  const { superuser, agent: account, monitor, replication } = agent.view.secrets!;
  const hosts = new Set(Object.values(spec.hosts).map(({ address }) => dialled(address)));
  const isOfHost = (address: string): boolean =>
    address === '127.0.0.1' || address === '::1' || hosts.has(address);
  const own = [account.user, monitor.user, replication.user];
  const on = async (member: MemberStatus): Promise<string[]> => {
    // Nobody is connected to a server that does not run, but its clients may be about to return.
    if (member.pid === null || isUnheard(status, member.host)) throw new Error('it does not run');
    return inSession(new SqlSession(serverOf(agent, group.name, member)), async (sql) => {
      const { address } = member;
      const scene = {
        spec,
        group,
        address,
        superuser: superuser.user,
        own,
        isOfHost,
        catalog: catalogOf(sql),
      };
      let suspects: (Client & { objection: string })[] = [];
      const known = new Map<string, string | null>();
      for (const client of await clientsOf(sql)) {
        const key = JSON.stringify({ ...client, pid: 0 });
        if (!known.has(key)) known.set(key, await objectionTo(client, scene));
        const objection = known.get(key);
        if (objection != null) suspects.push({ ...client, objection });
      }
      const mayBeRouted = ({ address: from }: Client): boolean => isLocal(from) || isOfHost(from);
      if (suspects.some(mayBeRouted)) {
        const routed = await routedPids(agent, status, group.name, member.name);
        // A router does not list a connection that it has closed meanwhile.
        const open = new Set((await clientsOf(sql)).map(({ pid }) => pid));
        suspects = suspects.filter(
          (one) => !routed.has(one.pid) && (open.has(one.pid) || !mayBeRouted(one)),
        );
      }
      return suspects.map(
        (one) => `${one.user} connects from ${one.address} to ${member.name} ${one.objection}`,
      );
    });
  };
  const clients = serversOf(status, group.name).map((member) =>
    on(member).catch((error: unknown) => [
      `the clients of ${member.name} can't be checked: ${toReport(error).message}`,
    ]),
  );
  return [routersInTheWay(spec, group) ?? [], ...(await Promise.all(clients))].flat();
}

/** The member's processes that serve routers or coordinators. */
async function routedPids(
  agent: TightenNeeds,
  { groups }: StatusDocument,
  group: string,
  member: string,
): Promise<Set<number>> {
  const looks = groups
    .filter(({ name, sharding }) => name === group || sharding?.datanodes.includes(group))
    .flatMap((front) => proxiesOf({ ...front, pgbouncers: [] }))
    .map(({ id: router, host }) =>
      agent.clientOf(host).call('GET /v1/top/router', { router }, CALL),
    );
  const processes = (await Promise.all(looks)).flatMap(({ look }) => look.processes);
  return new Set(
    processes.filter((one) => one.group === group && one.member === member).map(({ pid }) => pid),
  );
}
