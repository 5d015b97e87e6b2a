/** The part of a change that gives the servers their declared roles and databases. */
import { leaderless } from '../../common/rpc/silence.ts';
import { changeDocument } from '../../consensus/change.ts';
import { declaredKey } from '../../consensus/store.ts';
import { onlyFollows } from '../../decide/adoption/view.ts';
import { named } from '../../engine/declared/step.ts';
import type { ConvergeAnswer, ConvergeNews } from '../../jobs/declared/converge.ts';
import { startJob } from '../../jobs/start.ts';
import type { StatusDocument } from '../../model/api.ts';
import type { Accepted } from '../../model/change.ts';
import {
  type AppliedDeclarations,
  type Declared,
  declaredIn,
  type DeclaredReport,
  declares,
  nodesOf,
  NOTHING_APPLIED,
  withEntries,
} from '../../model/declared.ts';
import type { GroupSpec } from '../../model/spec.ts';
import { same } from '../../system/same.ts';
import { whileLeading } from '../leading/while-leading.ts';
import { lastDriftOf } from './last-drift.ts';
import { inTurn, storePasswords, tellOfPassword } from './passwords.ts';
import { type DeclaredNeeds, writerOf } from './servers.ts';
import { knownOf, surveyJob, touchedBy } from './survey.ts';

interface Work {
  agent: DeclaredNeeds;
  status: StatusDocument;
  group: GroupSpec;
  by: string | null;
  signal: AbortSignal;
}

type Outcome = { waiting: string[] } | { warnings: string[] };

/**
 * May be repeated. Returns what it waits for, or else the warnings for those who have asked.
 * @throws `agent-unreachable` as soon as this agent no longer leads
 */
export async function applyDeclared(
  agent: DeclaredNeeds,
  status: StatusDocument,
  requests: readonly Accepted[],
  signal: AbortSignal,
): Promise<Outcome> {
  const groups = Object.values(agent.view.cluster!.document.spec.groups);
  const changes = requests.flatMap((one) => one.changes);
  if (onlyFollows(status))
    return {
      warnings: groups.some((group) => declares(touchedBy(changes, group)))
        ? [
            'this cluster only follows another: `roles` and `databases` apply at an `up` after it has taken over',
          ]
        : [],
    };
  const down = groups
    .filter(declares)
    .flatMap(nodesOf)
    .filter((node) => writerOf(status, node) === undefined);
  if (down.length > 0) return { waiting: down.map((node) => `group ${node} accepts no writes`) };
  const isWhole = requests.some((one) => one.declares === 'all');
  const by = requests.at(-1)?.begun?.by ?? null;
  const warnings: string[] = [];
  for (const group of groups) {
    const work = { agent, status, group, by, signal };
    const declared = isWhole ? declaredIn(group) : touchedBy(changes, group);
    if (declares(declared)) {
      const outcome = await inTurn(agent, () =>
        lastDriftOf(agent).during(group, isWhole ? 'all' : declared, () =>
          converge(work, declared),
        ),
      );
      if ('waiting' in outcome) return { waiting: outcome.waiting };
      warnings.push(...outcome.warnings);
    }
    await record(work, (before) => appliedAfter(before, declared, isWhole));
  }
  return { warnings };
}

async function converge(
  work: Work,
  declared: Declared,
): Promise<Outcome & { report: DeclaredReport | null }> {
  const { agent, status, group, by } = work;
  const repaired = new Set<string>();
  const answer = async (news: ConvergeNews): Promise<ConvergeAnswer> => {
    if ('store' in news) return store(work, news.store);
    for (const one of news.repaired ?? []) repaired.add(one);
    for (const role of news.newPasswords ?? [])
      tellOfPassword(agent, { group: group.name, role }, by);
    return {};
  };
  try {
    const outcome = await whileLeading(agent.store, work.signal, async (ending) => {
      const input = {
        ...(await surveyJob(agent, status, group, declared)),
        isSharded: group.sharding !== undefined,
        usesCitus: group.usesCitus === true,
      };
      const { result, send } = startJob('converge', input, ending.signal, (news) => {
        answer(news).then(
          (reply) => (agent.store.leadership().self ? send(reply) : ending.abort(leaderless())),
          (error: unknown) => ending.abort(error),
        );
      });
      return result;
    });
    if ('waiting' in outcome) return { ...outcome, report: null };
    const told = [...repaired].map((one) => `repaired: ${one}`);
    return { ...outcome, warnings: [...outcome.warnings, ...told] };
  } finally {
    if (repaired.size > 0) {
      const message = `repaired what differed from the manifest: ${[...repaired].join('; ')}`;
      agent.tell({ level: 'warning', kind: 'drift-repaired', group: group.name, message, by });
    }
  }
}

async function store(
  work: Work,
  { passwords, creates }: Extract<ConvergeNews, { store: unknown }>['store'],
): Promise<ConvergeAnswer> {
  const { name: group } = work.group;
  const roles = passwords.map((one) => ({ ...one, group }));
  await storePasswords(work.agent, (stored) => withEntries(stored, roles, (_, role) => role));
  await record(work, (before) => ({
    ...before,
    created: [...new Set([...before.created, ...creates])],
  }));
  return { known: await knownOf(work.agent, group) };
}

function appliedAfter(
  before: AppliedDeclarations,
  done: Declared,
  isWhole: boolean,
): AppliedDeclarations {
  const merged = <T extends { name: string }>(old: T[], now: T[]): T[] =>
    isWhole ? now : [...old.filter(({ name }) => !named(now, name)), ...now];
  return {
    roles: merged(before.roles, done.roles),
    databases: merged(before.databases, done.databases),
    created: before.created.filter((name) => !isWhole || named(done.databases, name)),
  };
}

async function record(
  { agent, group }: Work,
  edit: (before: AppliedDeclarations) => AppliedDeclarations,
): Promise<void> {
  await changeDocument<AppliedDeclarations>(agent.store, declaredKey(group.name), (before) => {
    const after = edit(before ?? NOTHING_APPLIED);
    return same(after, before ?? NOTHING_APPLIED) ? before : after;
  });
}
