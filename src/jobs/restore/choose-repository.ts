/** Finds the first of a group's repositories that can reach a target. Only that one is then read. */
import { readComplete } from '../../backup/archive/complete.ts';
import { withExactEnd } from '../../backup/archive/end.ts';
import { readDescriptions, readTimelines } from '../../backup/holdings.ts';
import { ifDamaged } from '../../backup/info.ts';
import { readOwner } from '../../backup/owner.ts';
import type { SystemFolder } from '../../backup/repository.ts';
import {
  type Aim,
  type Extent,
  rankByMoment,
  rankRepositories,
} from '../../backup/restore/ranking.ts';
import { checkReachable } from '../../backup/restore/reachable.ts';
import { checkRestorable } from '../../backup/restore/restore.ts';
import { parseTarget, type Target } from '../../backup/restore/target.ts';
import type { Store } from '../../backup/store.ts';
import { chooseInSuccession, lastSuccession, relativesOf } from '../../backup/succession.ts';
import { chainOf } from '../../backup/verify.ts';
import type { Control } from '../../common/control.ts';
import { PgorbitError, toReport } from '../../system/errors.ts';
import { parseLsn } from '../../system/lsn.ts';
import { placeOfBackups } from '../repository.ts';
import { readEach } from '../several.ts';
import { openPlace, type Selected, type StoredBackup, type StoredOptions } from '../stored.ts';
import { Replaced } from './replaced.ts';
import { findSharded } from './sharded.ts';

/**
 * `among` has all that can be read if there is a choice of repositories, and is otherwise null.
 * `doubts` says why another one may have later commits.
 */
type Attempt<T> = (selected: Selected, among: Store[] | null, doubts: string[]) => Promise<T>;

interface Search extends Aim {
  /** The folder that is meant, if the caller knows it. */
  systemIn?: ((selected: Selected) => SystemFolder) | undefined;
  /** For a sharded cluster: the time to which this repository would restore it. */
  momentIn?: (selected: Selected) => Promise<number>;
}

/** For a target as a person has typed it. */
export function aimOf(backup: string, text: string, timeline: number | undefined): Aim {
  const isNamed = backup !== 'latest' || timeline !== undefined;
  if (text === 'latest') return { target: 'latest', isNamed };
  try {
    const target = parseTarget(text);
    return { target: target.kind === 'time' ? target.ms : 'point', isNamed };
  } catch {
    // It may be the name of a restore point. If not, the attempt says what is wrong.
    return { target: 'point', isNamed };
  }
}

/**
 * Makes the attempt in one repository after the other, until it succeeds. It must change nothing.
 * With one repository, or one that is named, there is one attempt, whose errors stay as they are.
 */
export async function inFirstRepository<T>(
  control: Control,
  options: StoredOptions,
  search: Search,
  attempt: Attempt<T>,
): Promise<T> {
  const { progress, signal, wantedCluster } = control;
  const place = options.among
    ? { where: '', cluster: wantedCluster, among: options.among }
    : await placeOfBackups(control, options.repo, options.group, true);
  if (place.among === undefined) return attempt(await openPlace(control, options, place), null, []);

  progress.step('compare the repositories');
  const whose = { cluster: place.cluster, group: options.group };
  const { read, failed } = await readEach(control, place.among, options, async (store) => {
    const selected = { store, whose };
    const [gtm] = (search.momentIn && (await findSharded(control, store, whose, 'latest'))) ?? [];
    const system =
      search.systemIn?.(selected) ?? gtm?.system ?? (await chooseInSuccession(store, whose));
    return { ...(await readExtent(system.snapshot())), selected, isSharded: gtm !== undefined };
  });
  progress.done();
  if (read.length === 0) throw noneReaches(failed);
  const leftOut = [...failed].map(
    ([where, error]) => `${where} is left out, and may have later WAL: ${toReport(error).message}`,
  );
  for (const one of leftOut) progress.warn(one);

  let ranking = rankRepositories(read, search);
  const isSharded = read.some((one) => one.isSharded);
  if (read.length > 1 && isSharded) {
    // The gtm's WAL does not tell: a datanode's may be behind, or the marks of some time may be missing.
    const moments = await Promise.all(
      read.map(({ selected }) => search.momentIn!(selected).catch(() => null)),
    );
    ranking = rankByMoment(read, moments, search);
  }
  const { usable, behind } = ranking;
  const refused = new Map<string, unknown>();
  for (const { where, selected } of usable) {
    const lag = behind.has(where) ? [`${where} is behind: ${behind.get(where)}`] : [];
    try {
      const result = await attempt(
        selected,
        read.map((one) => one.selected.store),
        search.target === 'latest' ? [...leftOut, ...lag] : [],
      );
      for (const [other, error] of refused)
        progress.note(`${other} can't be used: ${toReport(error).message}`);
      const [first] = read;
      if (first!.where !== where && !refused.has(first!.where) && behind.has(first!.where))
        progress.note(`${first!.where} is behind: ${behind.get(first!.where)}`);
      if (search.target === 'latest' || isSharded) for (const one of lag) progress.warn(one);
      progress.note(`the repository is ${where}`);
      return result;
    } catch (error) {
      signal.throwIfAborted();
      if (error instanceof Replaced) throw error;
      refused.set(where, error);
    }
  }
  for (const { where } of read.filter((one) => !usable.includes(one)))
    refused.set(where, new PgorbitError('target-unreachable', behind.get(where) ?? 'it is behind'));
  throw noneReaches(new Map([...refused, ...failed]));
}

function noneReaches(errors: ReadonlyMap<string, unknown>): unknown {
  const reports = [...errors].map(([where, error]) => ({ where, ...toReport(error) }));
  const [cause] = errors.values();
  const { code, message, hint } = reports[0]!;
  if (reports.every((one) => one.message === message)) return cause;
  return new PgorbitError(
    code,
    `no repository can be used${reports.map((one) => `; ${one.where}: ${one.message}`).join('')}`,
    {
      hint: [hint, 'with --repo, one of them is used as far as it goes'].filter(Boolean).join('\n'),
      cause,
    },
  );
}

async function readExtent(system: SystemFolder): Promise<Extent> {
  const recorded = await readComplete(system).catch(() => null);
  const { infos } = await readDescriptions(system);
  const { histories } = await readTimelines(system, infos);
  const timeline = Math.max(1, ...histories.map((one) => one.timeline));
  // A position on an earlier timeline may lie beyond the fork.
  const complete = recorded && {
    at: recorded.at,
    lsn: recorded.timeline === timeline ? parseLsn(recorded.lsn) : 0n,
  };
  let end = complete?.lsn ?? 0n;
  for (const info of infos.toReversed()) {
    const chain = await chainOf(system, info).catch(ifDamaged(null));
    if (chain === null || chain.abandoned || chain.history.timeline < timeline) continue;
    const exact = (await withExactEnd(system, info, chain)).end;
    if (exact > end) end = exact;
    break;
  }
  return {
    where: system.store.where,
    system: system.name,
    relatives: (await relativesOf(system)).map(({ name }) => name),
    since: await lastSuccession(system),
    owner: (await readOwner(system).catch(ifDamaged(null)))?.clusterId ?? null,
    histories,
    end,
    complete,
  };
}

/**
 * Refuses at once what a restore would find out only after its copy, when it is too late for another
 * repository. It does not read the backup's files.
 */
export async function requireReach(
  { signal }: Control,
  { system, info }: StoredBackup,
  target: Target,
): Promise<void> {
  const verdict = await checkRestorable(system, info, target, { signal, reads: false });
  await checkReachable(system, verdict, target, signal);
}
