/** The main program of a load client. Its parent sends it commands, and it exits with the parent. */
import { Lifecycle } from '../../src/system/lifecycle.ts';
import { startLoad } from './load.ts';
import { emptyHistory, type ClientMessage, type ClientCommand } from './protocol.ts';
import { count } from './session.ts';

const COUNT_MS = 250;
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
  startLoad(life, fresh, order.places, order.session);
}

async function stop(): Promise<void> {
  await life?.stop();
  tell({ kind: 'history', history });
}
