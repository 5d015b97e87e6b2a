/** The processes of a running server, by the titles that PostgreSQL gives them. */
import { type Activity, activityOf } from '../system/activity.ts';
import { childrenOf, commandOf } from '../system/proc.ts';

export interface ServerChild extends Activity {
  pid: number;
  title: string;
  /**
   * What a shutdown needs of it. It waits first for each `backend` to exit, then for the `writer`
   * of the checkpoint, and last for each `sender` of WAL and the `archiver`.
   */
  kind: 'backend' | 'writer' | 'sender' | 'archiver' | 'other';
}

/** The name follows `cluster_name`, if that is set. A backend's title begins with its role. */
const KINDS: [RegExp, ServerChild['kind']][] = [
  [/: (checkpointer( performing .*)?|startup( (recovering|waiting)\b.*)?)$/, 'writer'],
  [/: walsender /, 'sender'],
  [/: archiver( (archiving|last was|failed on) .*)?$/, 'archiver'],
  [/: (logger|io worker \d+( .*)?)$/, 'other'],
  [/^postgres: /, 'backend'],
];

/** A process without a title may be the checkpointer, which must not be taken for a backend. Pure. */
export const kindOf = (title: string): ServerChild['kind'] =>
  KINDS.find(([pattern]) => pattern.test(title))?.[1] ?? 'writer';

export function serverChildren(postmaster: number): ServerChild[] {
  return childrenOf(postmaster).flatMap((pid) => {
    const title = commandOf(pid)
      .join(' ')
      .replace(/[\s\p{Cc}]+/gu, ' ')
      .trim();
    const activity = activityOf(pid);
    return activity === null ? [] : [{ pid, title, kind: kindOf(title), ...activity }];
  });
}
