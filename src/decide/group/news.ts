/**
 * What the decider does not know. A new leading agent has no reports, a report gets old, and an agent
 * that has just started has not looked at its member. None of this says anything about the member.
 * Rules wait for the news until a host would count as lost, and then say that nothing is known.
 */
import type { GroupSpec } from '../../model/spec.ts';
import { PgorbitError } from '../../system/errors.ts';
import { FRESH_MS, type Context } from './context.ts';

/** An agent that is silent for FRESH_MS may have sent its last report a second before. */
export const HICCUP_MS = FRESH_MS + 1_000;

/** How long news is waited for. */
export const patienceMs = (spec: GroupSpec): number => Math.max(spec.electionTimeoutMs, HICCUP_MS);

/** For how long nothing has been known about the member's server, in ms; null if something is. */
function unknownFor(context: Context, name: string): number | null {
  const report = context.known(name);
  // A server that has answered before, and is too busy now, is reported like one that starts.
  const answered = report?.ready ? report.pid : context.recall(`answered:${name}`);
  if (answered != null) context.remember(`answered:${name}`, answered);
  const isBusy = report?.state === 'starting' && report.pid === answered && report.error === null;
  if (report !== null && !isBusy) return null;
  return Math.max(context.heldFor(`unknown:${name}`, true), context.silence(name));
}

/** Keeps the timers running, whichever rules ask for them. */
export function noteNews(context: Context): void {
  for (const name of Object.keys(context.record.members)) unknownFor(context, name);
}

/** Whether the state of one of these members is unknown, and may be known in a moment. */
export function awaitsNews(context: Context, ...names: (string | null)[]): boolean {
  return names.some(
    (name) =>
      name !== null &&
      name in context.record.members &&
      (unknownFor(context, name) ?? Infinity) < patienceMs(context.spec),
  );
}

/** Whether news is awaited of a replica that might be able to take over from the primary. */
export const awaitsReplicas = (context: Context): boolean =>
  Object.values(context.record.members).some(
    ({ name, role, joined, stoppedSince }) =>
      role === 'replica' &&
      joined &&
      stoppedSince === undefined &&
      name !== context.record.primary &&
      context.spec.members[name]?.promote !== false &&
      awaitsNews(context, name),
  );

/** Says that nothing is known about the first such member; null if something is about all. */
export function noNews(context: Context, ...names: (string | null)[]): string | null {
  for (const name of names) {
    const host = context.record.members[name ?? '']?.host;
    if (name === null || host === undefined || unknownFor(context, name) === null) continue;
    const why =
      context.report(name) === null
        ? `the agent of ${host} does not report`
        : context.known(name) === null
          ? `the agent of ${host} has not looked at it yet`
          : 'its server does not answer';
    return `nothing is known about ${name}: ${why}`;
  }
  return null;
}

/** For a request that would be refused for a reason that these members may not have. */
export function refuseUnknown(context: Context, ...names: (string | null)[]): void {
  const why = noNews(context, ...names);
  if (why !== null)
    throw new PgorbitError('unsafe', why, {
      hint: 'Try again when `pgorbit status` shows its state. If its machine is down, start it.',
    });
}
