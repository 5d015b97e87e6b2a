/** Decides whether a cluster has all WAL of its stopped source, and may take its place. */
import type { FinishClaims, Origin, SourceAnswer } from '../../model/adoption.ts';
import type { WalPosition } from '../../model/record.ts';
import type { ErrorReport } from '../../system/errors.ts';
import { lsnNumber } from '../group/context.ts';
import type { Watch } from './watch.ts';

export interface Evidence {
  origin: Origin;
  watch: Watch;
  claims: FinishClaims;
  /** The end of the WAL that the cluster has received and replayed. */
  end: WalPosition;
  /** Where the last record begins, if it is a shutdown checkpoint. */
  checkpoint: string | null;
  /** The addresses of other servers of this database system that accept writes. */
  promoted: readonly string[];
}

export const START_AGAIN =
  'nothing was changed; start the old server again, and repeat `pgorbit adopt --finish`';

const unsafe = (message: string, hint = START_AGAIN): ErrorReport => ({
  code: 'unsafe',
  message,
  hint,
});

const followNewPrimary = (what: string): ErrorReport =>
  unsafe(what, 'run `pgorbit adopt URI` with the address of the present primary');

/**
 * Patroni promotes another node within a second of its leader's stop, so a look at that node at the
 * time of the finish proves nothing.
 * @param answer the source's last answer; null if there is none
 */
export function patroniObstacle(
  { where, patroni }: Origin,
  answer: SourceAnswer | null,
): ErrorReport | null {
  const mayFailOver =
    answer === null ? patroni !== null : answer.patroni === 'active' && answer.standbys.length > 0;
  if (!mayFailOver) return null;
  const nodes = answer?.standbys.map(({ name }) => name).join(' or ') ?? 'another node';
  return unsafe(
    `Patroni may promote ${nodes} when ${where} stops, and there would be two primaries`,
    'first run `patronictl pause --wait`, or stop Patroni on the other nodes; with --accept-standbys, you make sure yourself that none of them is promoted',
  );
}

/** Null if the cluster may be promoted. */
export function refusalOfFinish(evidence: Evidence): ErrorReport | null {
  const { origin, watch, claims, end, checkpoint, promoted } = evidence;
  const { where, dataDirectory } = origin;
  const { state, why } = watch.sight;
  const { last } = watch;
  const orProve = `${START_AGAIN}. Or run pg_controldata on ${dataDirectory} there, and if the state is "shut down", pass its "Latest checkpoint location" as --stopped-at`;
  if (promoted.length > 0)
    return followNewPrimary(`${promoted.join(' and ')} has been promoted in place of ${where}`);
  if (state === 'standby' || last?.isStandby === true)
    return followNewPrimary(`${where} has become a standby, so another server may accept writes`);
  if (state !== 'stopped' && state !== 'silent')
    return unsafe(`${where} is running`, 'stop it, and repeat `pgorbit adopt --finish`');
  if (checkpoint === null)
    return unsafe(
      `the WAL from ${where} ends at ${end.lsn} without a shutdown checkpoint, so commits may be missing: the server has crashed, was stopped in immediate mode, or was cut off from this cluster`,
    );
  const isEarlier =
    last !== null &&
    (last.position.timeline > end.timeline || lsnNumber(last.position.lsn) > lsnNumber(checkpoint));
  if (isEarlier)
    return unsafe(
      `the shutdown checkpoint at ${checkpoint} is that of an earlier stop: ${where} has run since, and its WAL up to ${last.position.lsn} has not been received`,
    );
  if (claims.stoppedAt !== undefined) {
    if (lsnNumber(claims.stoppedAt) !== lsnNumber(checkpoint))
      return unsafe(
        `the last checkpoint of ${where} is at ${claims.stoppedAt}, but the last one received is at ${checkpoint}`,
      );
  } else if (state === 'silent')
    return unsafe(`${where} does not answer, and may still be running: ${why}`, orProve);
  else if (!watch.unbroken)
    return unsafe(
      `${where} was out of sight for a while, and may have run again after the shutdown checkpoint at ${checkpoint}`,
      orProve,
    );
  return claims.acceptStandbys === true ? null : patroniObstacle(origin, last);
}
