import { dropStatement } from '../../control/adopt/slot.ts';
import type { Origin } from '../../model/adoption.ts';
import { shellWord } from '../../system/shell-word.ts';

/** What a person has to know and do after `pgorbit adopt --finish`, one paragraph each. Pure. */
export function adviceAfter(origin: Origin, notes: readonly string[]): string[] {
  const { where, slot, patroni, startFile, dataDirectory } = origin;
  const disable =
    patroni !== null
      ? 'run `systemctl disable --now patroni` on every node of the Patroni cluster, then stop PostgreSQL there, and never run `patronictl resume`'
      : startFile !== null
        ? `run \`echo disabled > ${shellWord(startFile)} && systemctl daemon-reload\``
        : 'disable its service, for example with `systemctl disable postgresql`';
  return [
    `Keep ${where} from starting again, or there will be two primaries: ${disable}.`,
    `pgorbit cannot know standbys of the old server that were not connected, or what they do later: none of them may be promoted.${notes.length === 0 ? '' : ` It has found that ${notes.join('; ')}.`}`,
    `The old data in ${dataDirectory} are the way back, without the writes from now on. They still have the slot ${slot}. If you ever start that server, run there: ${dropStatement(origin)}`,
    "Give the account of the adoption a new password: the old one stays in the agents' Raft logs on all hosts until these are compacted.",
    'Unlogged tables, if there are any, are empty.',
  ];
}
