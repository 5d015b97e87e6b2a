/**
 * Cluster statements, which the router answers itself. `ALTER SYSTEM DMA` changes the members, as
 * in PolarDB's three-node edition; the router passes it to its host's agent.
 */
import { int16, message } from '../../wire/buffer.ts';
import { ClientError } from '../../wire/server.ts';
import { withoutComments } from '../../wire/sql-scanner.ts';
import type { MemberOperation } from '../../topology/member-operation.ts';

const MEMBER = `'([^']+)'`;
const KNOWN: [string, (member: string) => MemberOperation][] = [
  [`add follower ${MEMBER}`, (member) => ({ kind: 'add', role: 'replica', member })],
  [`add learner ${MEMBER}`, (member) => ({ kind: 'add', role: 'standby', member })],
  [`drop (?:follower|learner) ${MEMBER}`, (member) => ({ kind: 'remove', member })],
  [`change leader to ${MEMBER}`, (to) => ({ kind: 'switchover', to })],
];
/** PolarDB commands that pgorbit does not support, each with a hint. */
const OTHERWISE: [string, string][] = [
  [
    `change (?:learner|follower) ${MEMBER} to (?:learner|follower)`,
    'Add a member with the other role, and drop this one.',
  ],
  [`change node .*`, 'Use the key preferred_primary of the manifest.'],
  ['change to singleton mode', 'Use: pgorbit promote MEMBER --as NAME --force'],
  ['force change leader', 'Use: pgorbit promote MEMBER --force'],
  ['change cluster to .*', 'The id of a cluster never changes.'],
  ['(?:force )?purge logs.*', 'Loggers remove WAL by themselves: see the keys of `logger`.'],
];

const START = /^\s*alter\s+system\s+dma\s+/i;

/** @throws ClientError */
export function operationOf(statement: string): MemberOperation {
  const text = withoutComments(statement.replace(START, ''))
    .trim()
    .replace(/[\s;]+$/, '');
  const match = (pattern: string): RegExpExecArray | null =>
    new RegExp(`^${pattern.replaceAll(' ', '\\s+')}$`, 'i').exec(text);
  for (const [pattern, operation] of KNOWN) {
    const found = match(pattern);
    if (found !== null) return operation(found[1]!);
  }
  const instead = OTHERWISE.find(([pattern]) => match(pattern) !== null);
  if (instead !== undefined)
    throw new ClientError('0A000', 'pgorbit does not support this command', { hint: instead[1] });
  throw new ClientError('42601', `syntax error in ALTER SYSTEM DMA at "${text}"`);
}

const HEAD = 5;
const PARSED = message('1');
const BOUND = message('2');
const CLOSED = message('3');
const NO_DATA = message('n');
const NO_PARAMETERS = message('t', int16(0));
/** A length in bytes that no cluster statement reaches. */
const LONGEST = 1_000;

/** Tracks a session's cluster statements, and answers the protocol messages that refer to them. */
export class ClusterStatements {
  readonly #prepared = new Map<string, string>();
  /** The statement that the next Execute message runs. */
  #bound: string | null = null;

  /** Whether the message that begins at `at` has to be given to take(). */
  mayTake(type: string, bytes: Buffer, at: number): boolean {
    return this.#prepared.size > 0 || mayBegin(type, bytes, at + HEAD);
  }

  /**
   * Returns the answer to a message; a statement that is to be carried out before the message is
   * answered; or null if the message is for a server.
   */
  take(type: string, bytes: Buffer): Buffer | string | null {
    const [first = '', second = ''] = bytes.toString('latin1', HEAD, HEAD + LONGEST).split('\0', 2);
    switch (type) {
      case 'Q':
        return START.test(first) ? first : null;
      case 'P':
        this.#prepared.delete(first);
        if (!START.test(second)) return null;
        this.#prepared.set(first, second);
        return PARSED;
      case 'B':
        this.#bound = this.#prepared.get(second) ?? null;
        return this.#bound === null ? null : BOUND;
      case 'E':
        return this.#bound;
      case 'D':
        if (this.#prepared.has(first.slice(1)) && first.startsWith('S'))
          return Buffer.concat([NO_PARAMETERS, NO_DATA]);
        return this.#bound !== null && first.startsWith('P') ? NO_DATA : null;
      case 'C':
        if (first.startsWith('S')) return this.#prepared.delete(first.slice(1)) ? CLOSED : null;
        return this.#bound === null ? null : CLOSED;
      default:
        return null;
    }
  }
}

/** A cheap test that rules out almost all other statements without decoding their text. */
function mayBegin(type: string, bytes: Buffer, body: number): boolean {
  if (type !== 'Q' && type !== 'P') return false;
  const first = bytes[type === 'Q' ? body : bytes.indexOf(0, body) + 1] ?? 0;
  return (first | 0x20) === A || first <= SPACE;
}

const A = 'a'.charCodeAt(0);
const SPACE = ' '.charCodeAt(0);
