/** Patroni's health checks: whether a member passes the check at a path. Pure. */
import { refusesLogins, writeObstacle } from '../../model/writes.ts';
import { beingRecloned } from '../../model/record.ts';
import {
  isAlive,
  isInQuorum,
  isPrimary,
  isStandbyLeader,
  lagOf,
  serverOf,
  tagsOf,
  type View,
} from './view.ts';

type Check = (view: View, query: URLSearchParams) => boolean;

/** The default of `lag` for /readiness. */
const READY_LAG = 1024 ** 2;

/** Like Patroni, ignores a value that can't be read. Unlike it, also reads `1mb` and `1M`. */
function lagIn(query: URLSearchParams): number | null {
  const [, amount, unit] =
    /^\s*(\d+(?:\.\d+)?)\s*(?:([kmgt])i?)?b?\s*$/.exec(query.get('lag')?.toLowerCase() ?? '') ?? [];
  return amount === undefined ? null : Number(amount) * 1024 ** ' kmgt'.indexOf(unit ?? ' ');
}

const hasTags: Check = (view, query) => {
  const tags = new Map(Object.entries(tagsOf(view, view.name)));
  return [...query].every(([key, wanted]) => {
    if (!key.startsWith('tag_')) return true;
    const value = tags.get(key.slice('tag_'.length));
    return (
      value !== undefined &&
      String(value) === (typeof value === 'string' ? wanted : wanted.toLowerCase())
    );
  });
};

/** Under other goals, a standby is about to be stopped, or to get new data. */
const READABLE: ReadonlySet<string> = new Set(['follow', 'checkpoint', 'promise', 'promote']);

const replica: Check = (view, query) => {
  const { record, name, spec } = view;
  const report = serverOf(view);
  const member = record?.members[name];
  if (report?.inRecovery !== true || member === undefined || isStandbyLeader(view)) return false;
  const [lag, state] = [lagIn(query), query.get('replication_state')];
  return (
    READABLE.has(member.goal.kind) &&
    name !== beingRecloned(record) &&
    report.incarnation === member.incarnation &&
    spec.members[name]?.reads !== false &&
    !view.status?.members.some((one) => one.name === name && one.missesRows) &&
    (lag === null || lagOf(view, report, 'lsn') <= lag) &&
    (state === null || (state === 'streaming' && report.streamingFrom !== null))
  );
};

const primary: Check = (view) =>
  isPrimary(view) && writeObstacle(view.report?.problems ?? []) === undefined;
const leader: Check = (view, query) => primary(view, query) || isStandbyLeader(view);
/** A primary that can't write still serves reads. */
const readableLeader: Check = (view) =>
  (isPrimary(view) || isStandbyLeader(view)) && !refusesLogins(view.report?.problems ?? []);
const quorum: Check = (view, query) => replica(view, query) && isInQuorum(view, view.name);
const async: Check = (view, query) => replica(view, query) && !isInQuorum(view, view.name);
/** With a quorum, no single replica is sure to have a commit. */
const sync: Check = () => false;

const readiness: Check = (view, query) => {
  const report = serverOf(view);
  const by = query.get('mode') === 'write' ? 'received' : 'lsn';
  return (
    readableLeader(view, query) ||
    (report?.streamingFrom != null && lagOf(view, report, by) <= (lagIn(query) ?? READY_LAG))
  );
};

const tagged =
  (...checks: Check[]): Check =>
  (view, query) =>
    checks.some((check) => check(view, query)) && hasTags(view, query);

const TABLE: [paths: string, check: Check][] = [
  ['/ /primary /master /read-write', primary],
  ['/leader', leader],
  ['/standby-leader /standby_leader', isStandbyLeader],
  ['/replica', tagged(replica)],
  ['/read-only', tagged(readableLeader, replica)],
  ['/sync /synchronous', sync],
  ['/quorum', tagged(quorum)],
  ['/async /asynchronous', tagged(async)],
  ['/read-only-sync /read-only-synchronous', tagged(readableLeader, sync)],
  ['/read-only-quorum', tagged(readableLeader, quorum)],
  ['/health', tagged((view) => serverOf(view) !== null)],
  ['/liveness', isAlive],
  ['/readiness', readiness],
];

export const CHECKS: ReadonlyMap<string, Check> = new Map(
  TABLE.flatMap(([paths, check]) => paths.split(' ').map((path) => [path, check] as const)),
);
