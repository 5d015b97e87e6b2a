import { expect, it } from 'vitest';
import { LackingWal } from './lacking-wal.ts';

const ERROR = 'ERROR:  requested WAL segment 000000010000000000000002 has already been removed\n';
const REFUSED = `FATAL:  could not receive data from WAL stream: ${ERROR}`;

it('reports only what the standby itself has been refused lately, at its present position', async () => {
  let log = REFUSED;
  const machine = {
    logSize: async () => log.length,
    readTail: async (_: string, from = 0) => log.slice(from),
  };
  const lacking = new LackingWal(machine, 'log');
  const after = async (logged: string, progress: string, now: number) => {
    log += logged;
    return (await lacking.look('n1', progress, now))?.message;
  };
  const message =
    'n1 has already removed the WAL segment 000000010000000000000002, which this member needs';
  expect(await after('', 'a', 0)).toBe(undefined);
  expect(await after(ERROR, 'a', 100), 'the error of a follower').toBe(undefined);
  expect(await after(REFUSED, 'a', 200)).toBe(message);
  expect(await after('', 'a', 5_000)).toBe(message);
  expect(await after('', 'a', 7_000)).toBe(undefined);
  expect(await after(REFUSED, 'a', 8_000)).toBe(message);
  expect(await after('', 'b', 8_100)).toBe(undefined);
});
