/**
 * The items that agents send to each other on a stream. Received items are checked, although the
 * senders have certificates of the cluster.
 */
import type { StatusDocument } from '../../model/api.ts';
import type { ReportRequest } from '../status/reporter.ts';

export type Item =
  /** A message of the consensus, which checks the content itself (consensus/wire.ts). */
  | { kind: 'raft'; message: object }
  /**
   * A host's reports, sent to the leading agent. `id` increases with each report. An answer to one
   * report also answers all earlier ones.
   */
  | { kind: 'report'; id: number; request: ReportRequest }
  /**
   * The answer to a report. `known`: the receiver was the leading agent, with a valid mandate, when
   * it accepted the report.
   */
  | { kind: 'report-ack'; id: number; known: boolean }
  /**
   * The cluster's status as `pgorbit status` shows it. The leading agent sends it to the other
   * agents, for the views on their nodes.
   */
  | { kind: 'status'; document: StatusDocument }
  /** Sent when nothing else has been sent for a while. */
  | { kind: 'alive' };

/**
 * The items that only a leading agent sends. They are ignored unless they come from a control host,
 * because a forged acknowledgement would extend a primary's lease. RaftStore filters Raft messages.
 */
export const FROM_CONTROL_HOSTS: ReadonlySet<Item['kind']> = new Set(['report-ack', 'status']);

/**
 * Checks and returns the items of a frame, without those that only a newer release knows.
 * @param from the authenticated name of the sender
 * @throws Error that describes an invalid item
 */
export function itemsIn(frame: unknown, from: string): Item[] {
  if (!Array.isArray(frame)) throw new Error('a frame is not a list');
  return frame.filter((item) => isKnownItem(item, from));
}

function isKnownItem(value: unknown, from: string): value is Item {
  if (typeof value !== 'object' || value === null) throw new Error('an item is not an object');
  const item = value as Record<string, unknown>;
  switch (item['kind']) {
    case 'raft':
      if (typeof item['message'] !== 'object' || item['message'] === null)
        throw new Error('a raft item without a message');
      return true;
    case 'report':
      if (!isCount(item['id']) || !isRequest(item['request']))
        throw new Error('a report of another shape');
      for (const { host } of [item['request'], ...item['request'].reports])
        if (host !== from) throw new Error(`a report of host ${host}`);
      return true;
    case 'report-ack':
      if (!isCount(item['id']) || typeof item['known'] !== 'boolean')
        throw new Error('an answer to a report of another shape');
      return true;
    case 'status': {
      const document = item['document'];
      if (
        typeof document !== 'object' ||
        document === null ||
        !Array.isArray((document as Record<string, unknown>)['groups'])
      )
        throw new Error('a status of another shape');
      return true;
    }
    case 'alive':
      return true;
    default:
      return false;
  }
}

const isCount = (value: unknown): boolean => Number.isSafeInteger(value) && (value as number) >= 0;

function isRequest(value: unknown): value is ReportRequest {
  if (typeof value !== 'object' || value === null) return false;
  const { host, pid, started, number, reports } = value as Record<string, unknown>;
  return (
    typeof host === 'string' &&
    isCount(pid) &&
    isCount(started) &&
    isCount(number) &&
    Array.isArray(reports) &&
    reports.every(isReport)
  );
}

function isReport(value: unknown): boolean {
  if (typeof value !== 'object' || value === null) return false;
  const { group, member } = value as Record<string, unknown>;
  return typeof group === 'string' && typeof member === 'string';
}
