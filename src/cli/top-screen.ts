/** Keeps `pgorbit top` up to date on a terminal. The last picture stays, so that IDs can be copied. */
import { STATEMENT_ORDERS, type StatementOrder, type TopDocument } from '../model/top.ts';
import { PgorbitError } from '../system/errors.ts';
import { sleep } from '../system/lifecycle.ts';
import { printable } from '../system/printable.ts';
import type { Context } from './context.ts';
import { clipped, PARTS, renderTop, type TopLayout } from './print/top.ts';
import { redraw } from './terminal.ts';

const EVERY_MS = 2_000;
const KEYS = 'q quit  space pause  s sort  1 locks 2 sessions 3 statements 4 databases 0 all';
const CTRL_C = '\u0003';

export async function showLive(
  { out, stdin, style, signal }: Context,
  look: (order: StatementOrder) => Promise<TopDocument>,
  order: StatementOrder,
): Promise<void> {
  const { stdout } = process;
  const layout: TopLayout = { order };
  const quit = new AbortController();
  const over = AbortSignal.any([signal, quit.signal]);
  let top = await look(order);
  let wanted = order;
  let failure: string | null = null;
  let isPaused = false;
  let rest = new AbortController();

  const draw = (): void => {
    if (over.aborted) return;
    // A character in the last column would be erased with the rest of the line.
    const [width, height] = [(stdout.columns || 80) - 1, Math.max(1, (stdout.rows || 24) - 2)];
    const foot = isPaused
      ? style.yellow(clipped('Paused: space continues', width))
      : failure === null
        ? style.dim(clipped(KEYS, width))
        : style.red(clipped(`Not up to date: ${printable(failure)}`, width));
    const lines = [...renderTop(top, style, { ...layout, width, height }), foot];
    out.text(redraw(`${lines.join('\n')}\n`));
  };
  const press = (keys: Buffer): void => {
    // Function keys send digits, too.
    for (const key of keys.toString().split('\u001b')[0]!) {
      if (key === CTRL_C) process.kill(process.pid, 'SIGINT');
      else if (key === 'q') quit.abort();
      else if (key === ' ') isPaused = !isPaused;
      else if (/[0-4]/.test(key)) layout.only = PARTS[Number(key) - 1];
      else if (key === 's') {
        wanted = STATEMENT_ORDERS[STATEMENT_ORDERS.indexOf(wanted) + 1] ?? STATEMENT_ORDERS[0];
        rest.abort();
      }
    }
    draw();
  };

  over.addEventListener('abort', () => rest.abort());
  if (stdin.isTTY) stdin.setRawMode(true).on('data', press);
  stdout.on('resize', draw);
  try {
    // What the terminal shows moves into its history.
    out.text('\n'.repeat(stdout.rows || 0));
    while (!over.aborted) {
      if (!isPaused) draw();
      await sleep(EVERY_MS, rest.signal);
      rest = new AbortController();
      if (isPaused || over.aborted) continue;
      try {
        const asked = wanted;
        const next = await look(asked);
        if (!isPaused) [top, layout.order, failure] = [next, asked, null];
      } catch (error) {
        if (!(error instanceof PgorbitError)) throw error;
        failure = error.message;
      }
    }
  } finally {
    stdout.off('resize', draw);
    if (stdin.isTTY) stdin.off('data', press).setRawMode(false).pause();
  }
}
