/**
 * The main program of a client process: `main.ts load
 * watch`. Its parent sends it commands, and it exits together with the parent.
 */
import { Lifecycle } from '../../src/system/lifecycle.ts';
import { startLoad } from './load.ts';
import { emptyHistory, type ClientMessage, type ClientCommand } from './protocol.ts';
import { count } from './session.ts';
import { startWatch } from './watch.ts';

const COUNT_MS = 500;
const begin = process.argv[2] === 'watch' ? startWatch : startLoad;
let history = emptyHistory();
let life: Lifecycle | null = null;

const tell = (news: ClientMessage): void => void process.send?.(news);

process.on('message', (order: ClientCommand) => {
  if (order.kind === 'stop') void stop();
  else start(order);
});
process.on('disconnect', () => process.exit(0));

function start(order: ClientCommand & { kind: 'start' }): void {
  const fresh = emptyHistory();
  history = fresh;
  life = new Lifecycle((error) => count(fresh, error));
  life.every(COUNT_MS, 'telling', () => tell({ kind: 'count', acks: fresh.acks.length }));
  begin(life, fresh, order.places, order.first);
}

async function stop(): Promise<void> {
  await life?.stop();
  tell({ kind: 'history', history });
}
