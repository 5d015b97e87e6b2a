/**
 * Runs a golden script: a file in testdata/ with commands and their expected output. Each block
 * consists of a command, `----`, and its output. The commands are defined in COMMANDS below. Nodes
 * are numbered from 0; the election timeout of node n is 10 + 3n ticks, and heartbeats are sent
 * every 3 ticks. A node that has started waits 60 ticks for absent voters.
 */
import { blankDisk, copyOf, SimNode } from './node.ts';
import type { ConfChange, Entry, Message, RaftStart, Ready } from '../types.ts';

export interface Block {
  /** The comments before the command, which are kept. */
  preamble: string;
  command: string;
  output: string;
}

export function parseScript(text: string): Block[] {
  const blocks: Block[] = [];
  let preamble = '';
  let command: string | null = null;
  let output: string[] | null = null;
  const end = (): void => {
    if (command !== null) {
      blocks.push({ preamble, command, output: (output ?? []).join('\n') });
      preamble = '';
    }
    command = output = null;
  };
  for (const line of text.split('\n')) {
    if (output !== null && line !== '') output.push(line);
    else if (line === '') end();
    else if (line === '----') output = [];
    else if (line.startsWith('#')) preamble += `${line}\n`;
    else if (command === null) command = line;
    else {
      end();
      command = line;
    }
  }
  end();
  return blocks;
}

export const formatScript = (blocks: Block[]): string =>
  blocks
    .map(
      ({ preamble, command, output }) =>
        `${preamble}${command}\n----\n${output}${output === '' ? '' : '\n'}`,
    )
    .join('\n');

const entryText = (entry: Entry): string =>
  `${entry.index}/${entry.term}${entry.kind === 'empty' ? '' : entry.kind === 'data' ? `:${entry.data}` : `:${confText(entry.data)}`}`;

const confText = (data: string): string => {
  const { op, id } = JSON.parse(data) as ConfChange;
  return `${op}(${id})`;
};

function messageText(message: Message): string {
  const { from, to, term, type, ...rest } = message;
  const fields = Object.entries(rest).map(([key, value]) => {
    if (key === 'entries') return `entries=[${(value as Entry[]).map(entryText).join(' ')}]`;
    if (message.type === 'snapshot' && key === 'snapshot') {
      const { index, term: at, conf } = message.snapshot;
      return `snapshot=${index}/${at} voters=${conf.voters.join(',')} learners=${conf.learners.join(',')}`;
    }
    return `${key}=${String(value)}`;
  });
  return `${from} -> ${to} ${type} term=${term}${fields.length > 0 ? ` ${fields.join(' ')}` : ''}`;
}

export class Interaction {
  readonly #nodes = new Map<string, SimNode>();
  readonly #queue: Message[] = [];
  readonly #cut = new Set<string>();
  /** Copies of the nodes' disks. */
  readonly copies = new Map<string, RaftStart>();
  #lines: string[] = [];

  /** Runs a command and returns its output. */
  run(line: string): string {
    const quiet = line.startsWith('quiet ');
    const [name, ...args] = (quiet ? line.slice(6) : line).split(/\s+/);
    const command = COMMANDS[name!];
    if (command === undefined) throw new Error(`no command ${name}`);
    this.#lines = [];
    command(this, args);
    return quiet ? '' : this.#lines.join('\n') || 'ok';
  }

  print(line: string): void {
    this.#lines.push(line);
  }

  node(id: string): SimNode {
    const node = this.#nodes.get(id);
    if (node === undefined) throw new Error(`no node ${id}`);
    return node;
  }

  ids(): string[] {
    return [...this.#nodes.keys()];
  }

  create(ids: string[], voters: string[] | null, learners: string[]): void {
    for (const id of ids) {
      const order = this.#nodes.size;
      this.#nodes.set(
        id,
        new SimNode(
          {
            id,
            electionTicks: 10,
            heartbeatTicks: 3,
            maxBatch: 64,
            maxInflight: 2,
            absentTicks: 60,
            vouchTicks: 60,
            random: (limit) => (order * 3) % limit,
          },
          voters === null ? null : { voters: [...voters].sort(), learners: [...learners].sort() },
        ),
      );
    }
  }

  startWith(id: string, disk: RaftStart): void {
    this.node(id).disk = structuredClone(disk);
    this.node(id).start();
  }

  cut(from: string, to: string): void {
    this.#cut.add(`${from} ${to}`);
  }

  heal(): void {
    this.#cut.clear();
  }

  drop(from: string, to: string): void {
    for (let at = this.#queue.length - 1; at >= 0; at -= 1) {
      const message = this.#queue[at]!;
      if (message.from !== from || message.to !== to) continue;
      this.print(`dropped ${messageText(message)}`);
      this.#queue.splice(at, 1);
    }
  }

  /**
   * Delivers the messages from `from` to `to` that are on their way, but not those that result from
   * them.
   */
  deliver(from: string, to: string): void {
    const due = this.#queue.filter((message) => message.from === from && message.to === to);
    for (const message of due) {
      this.#queue.splice(this.#queue.indexOf(message), 1);
      this.#deliver(message);
    }
  }

  /** Processes Readies and delivers messages until nothing is left to do. */
  stabilize(): void {
    for (;;) {
      const worked = this.ids()
        .map((id) => this.process(id))
        .some(Boolean);
      const message = this.#queue.shift();
      if (message !== undefined) this.#deliver(message);
      else if (!worked) return;
    }
  }

  process(id: string): boolean {
    const node = this.node(id);
    const before = node.raft?.status();
    const ready = node.raft?.ready();
    if (ready === null || ready === undefined || before === undefined) return false;
    this.#printReady(id, before.role, ready);
    node.persist(ready);
    for (const message of ready.messages) this.#queue.push(copyOf(message));
    node.apply(ready);
    node.raft!.advance();
    const { conf } = node.raft!.status();
    if (conf !== before.conf)
      this.print(
        `${id} members voters=${conf.voters.join(',')} learners=${conf.learners.join(',')}`,
      );
    return true;
  }

  #printReady(id: string, role: string, ready: Ready): void {
    const { hardState: hard } = ready;
    if (hard !== null) {
      const lazily = ready.mustSync ? '' : ' (lazily)';
      this.print(
        `${id} ${role} saves term=${hard.term} vote=${hard.vote ?? '-'} commit=${hard.commit}${hard.lost ? ' lost' : ''}${lazily}`,
      );
    }
    if (ready.snapshot !== null)
      this.print(`${id} restores snapshot ${ready.snapshot.index}/${ready.snapshot.term}`);
    if (ready.entries.length > 0)
      this.print(`${id} appends ${ready.entries.map(entryText).join(' ')}`);
    if (ready.committed.length > 0)
      this.print(`${id} applies ${ready.committed.map(entryText).join(' ')}`);
    for (const read of ready.readStates)
      this.print(`${id} may answer ${read.context} at ${read.index}`);
  }

  #deliver(message: Message): void {
    const node = this.#nodes.get(message.to);
    const lost =
      node === undefined || node.raft === null || this.#cut.has(`${message.from} ${message.to}`);
    this.print(`${lost ? 'lost ' : ''}${messageText(message)}`);
    if (!lost) node.raft!.step(message);
  }
}

type Command = (run: Interaction, args: string[]) => void;

const COMMANDS: Record<string, Command> = {
  /** voters a b c: creates nodes that form a group. */
  voters: (run, ids) => run.create(ids, ids, []),
  /** blank d: creates a node that belongs to no group. */
  blank: (run, ids) => run.create(ids, null, []),
  campaign: (run, [id]) => run.node(id!).raft!.campaign(),
  /** tick a 5 */
  tick: (run, [id, count]) => {
    for (let at = 0; at < Number(count ?? 1); at += 1) run.node(id!).raft!.tick();
  },
  /**
   * rounds 5 a b: repeats 5 times: one tick of the nodes a and b (default: all nodes), then
   * stabilize.
   */
  rounds: (run, [count, ...ids]) => {
    for (let at = 0; at < Number(count); at += 1) {
      for (const id of ids.length > 0 ? ids : run.ids()) run.node(id).raft?.tick();
      run.stabilize();
    }
  },
  /** propose a data */
  propose: (run, [id, data]) => run.print(JSON.stringify(run.node(id!).raft!.propose(data!))),
  /** conf a promote d */
  conf: (run, [id, op, target]) =>
    run.print(
      JSON.stringify(run.node(id!).raft!.proposeConf({ op: op as ConfChange['op'], id: target! })),
    ),
  /** transfer a b */
  transfer: (run, [id, to]) => run.print(String(run.node(id!).raft!.transferLeader(to!))),
  /** read a context */
  read: (run, [id, context]) => run.print(String(run.node(id!).raft!.readIndex(context!))),
  /** compact a 0 */
  compact: (run, [id, keep]) => run.node(id!).compact(Number(keep)),
  /** process a: handles one Ready and queues its messages. */
  process: (run, [id]) => {
    if (!run.process(id!)) run.print('nothing to do');
  },
  stabilize: (run) => run.stabilize(),
  /** cut a b: blocks messages from a to b. */
  cut: (run, [from, to]) => run.cut(from!, to!),
  /** isolate a: blocks all messages to and from a. */
  isolate: (run, [id]) => {
    for (const other of run.ids()) {
      run.cut(id!, other);
      run.cut(other, id!);
    }
  },
  heal: (run) => run.heal(),
  /** drop a b: discards the messages from a to b that are on their way. */
  drop: (run, [from, to]) => run.drop(from!, to!),
  /** deliver a b: delivers the messages from a to b that are on their way. */
  deliver: (run, [from, to]) => run.deliver(from!, to!),
  /** wipe a: restarts the node with an empty disk. */
  wipe: (run, [id]) => run.startWith(id!, blankDisk()),
  /** copy a: copies the node's disk. */
  copy: (run, [id]) => void run.copies.set(id!, structuredClone(run.node(id!).disk)),
  /** revert a: restarts the node with that copy. */
  revert: (run, [id]) => run.startWith(id!, run.copies.get(id!)!),
  crash: (run, [id]) => run.node(id!).crash(),
  /** restart a [trusted]: with `trusted`, the node believes its disk. */
  restart: (run, [id, how]) => run.node(id!).start(how === 'trusted'),
  status: (run, ids) => {
    for (const id of ids.length > 0 ? ids : run.ids()) {
      const status = run.node(id).raft?.status();
      if (status === undefined) run.print(`${id} down`);
      else {
        const { role, term, leader, committed, applied, lastIndex, mandateStart, ticks } = status;
        const mandate = mandateStart === null ? 'none' : `from tick ${mandateStart} of ${ticks}`;
        run.print(
          `${id} ${role} term=${term} leader=${leader ?? '-'} committed=${committed} applied=${applied} last=${lastIndex}` +
            (role === 'leader' ? ` mandate=${mandate}` : '') +
            (status.recovery === null
              ? ''
              : ` ${status.recovery.lost ? 'lost' : 'recovering'} awaits=${status.recovery.awaited.join(',') || '-'}`),
        );
        for (const { id: peer, match, next, state } of status.progress)
          run.print(`  ${peer} ${state} match=${match} next=${next}`);
      }
    }
  },
  /** log a: prints the contents of its disk. */
  log: (run, [id]) => {
    const { disk } = run.node(id!);
    run.print(
      `snapshot ${disk.snapshot.index}/${disk.snapshot.term}; ${disk.entries.map(entryText).join(' ')}`,
    );
  },
};
