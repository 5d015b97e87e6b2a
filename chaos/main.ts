/**
 * `npm run chaos` injects faults into real clusters; options.ts has its arguments. For each cluster,
 * this program creates a lab, runs driver.ts there, and always cleans up.
 */
import { fork } from 'node:child_process';
import { mkdir } from 'node:fs/promises';
import { join } from 'node:path';
import { findPgBouncer } from '../src/engine/pgbouncer.ts';
import { volumeFacts } from '../src/volume/facts.ts';
import { whyNoNetworkVolumes } from '../src/volume/testing/network.ts';
import { whyNoCeph } from '../test/ceph/ceph.ts';
import { ensureBuilt, ROOT } from '../test/support/built.ts';
import { cleanUpAll } from '../test/support/cleanup.ts';
import { buildRelease } from '../test/support/releases.ts';
import { whyNoEngine } from '../test/support/scenes.ts';
import { sweepStale } from '../test/support/stale.ts';
import { makeTestVolume } from '../test/support/volume.ts';
import { makeHomes } from './computer.ts';
import { FAULT_KINDS } from './faults/plan.ts';
import { Lab, whyNoLab } from './machines/lab.ts';
import type { Undo } from './machines/network.ts';
import { argumentsFor, readOptions, USAGE, type Options } from './options.ts';
import { noResult, type RoundOrder, type RoundResult } from './round.ts';
import type { Series, SessionMessage, SessionOptions } from './session.ts';
import { CEPH, FAR, NEAR, OPS, topologyOf, type TopologyName } from './topologies.ts';

const VOLUME_SIZE = 3 * 1024 ** 3;

type RoundNews = Omit<SessionMessage & { kind: 'round' }, 'kind'>;

interface Played extends RoundResult {
  topology: TopologyName;
  postgres: number;
  /** The notes of the round, with the time in seconds since its start. */
  timeline: string[];
  evidence: string | null;
  repeat: string;
}

const started = performance.now();
const seconds = (ms: number): string => `${(ms / 1000).toFixed(1)} s`;
const say = (text: string): void =>
  console.error(`${seconds(performance.now() - started).padStart(9)}  ${text}`);

let interrupted = false;
// A terminal and npm may send the same signal several times. The first one starts the cleanup,
// which must not be interrupted.
for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP'] as const)
  process.on(signal, () => (interrupted = true));
process.exitCode = await main();

async function main(): Promise<number> {
  let options: Options;
  try {
    options = readOptions(process.argv.slice(2), whyNoEngine(15) === null ? [18, 15] : [18]);
  } catch (error) {
    console.error(`${(error as Error).message}\n${USAGE}`);
    return 2;
  }
  const has = (name: TopologyName): boolean =>
    options.series.some(({ topology }) => topology === name);
  const reason =
    (await whyNoLab()) ??
    (has('network') ? await whyNoNetworkVolumes() : null) ??
    (has('ceph') ? await whyNoCeph() : null) ??
    (has('pgbouncer') && (await findPgBouncer()) === null ? 'needs pgbouncer' : null);
  if (reason !== null) {
    const nothing = { skipped: reason, rounds: [], passed: 0, failed: 0, acknowledged: 0 };
    console.log(options.json ? JSON.stringify(nothing) : `skipped: ${reason}`);
    return 0;
  }
  await ensureBuilt();
  if (process.env['RELEASE']) await buildRelease(process.env['RELEASE']);
  await sweepStale();
  const played: Played[] = [];
  const waiting = [...options.series];
  const job = async (): Promise<void> => {
    for (let next = waiting.shift(); next !== undefined; next = waiting.shift())
      await runSeries(next, (round) => {
        played.push(round);
        report(round, options.verbose);
      });
  };
  await Promise.all(Array.from({ length: options.jobs }, job));
  if (interrupted) return 130;
  await cleanUpAll();
  return conclude(
    options,
    played.sort((a, b) => a.seed - b.seed),
  );
}

/** After a failed round, the remaining ones get a new cluster, unless that would fail too. */
async function runSeries(series: Series, onRound: (round: Played) => void): Promise<void> {
  const { topology, version } = series;
  const rounds = [...series.rounds];
  let givenUp = false;
  const hear = ({ result, timeline, evidence, hopeless }: RoundNews): void => {
    const repeat = `npm run chaos -- ${argumentsFor(series, rounds.shift() as RoundOrder)}`;
    onRound({ ...result, topology, postgres: version, timeline, evidence, repeat });
    givenUp = hopeless;
  };
  while (rounds.length > 0 && !givenUp && !interrupted) {
    const volume = topology === 'network' ? ` (${series.driver})` : '';
    say(`${topology}${volume}, PostgreSQL ${version}, seeds from ${rounds[0]?.seed}`);
    await runSession({ ...series, rounds: [...rounds] }, hear).catch((error: Error) => {
      if (interrupted) return;
      // After the last round, it is the cleanup that has failed.
      if (rounds.length === 0) rounds.push(series.rounds.at(-1) as RoundOrder);
      const result = { ...noResult(rounds[0]?.seed ?? 0), failures: [error.message] };
      hear({ result, timeline: [], evidence: null, hopeless: true });
    });
  }
}

/** Runs rounds on one cluster until a round fails. */
async function runSession(series: Series, onRound: (news: RoundNews) => void): Promise<void> {
  const { hosts, storage } = topologyOf(series.topology);
  const undo: Undo[] = [];
  try {
    const shared = storage === 'shared' ? await makeSharedStorage(undo) : null;
    const lab = await Lab.create({
      machines: shared === null ? [...hosts, OPS] : [OPS],
      clients: [
        NEAR,
        FAR,
        ...(shared === null ? [] : hosts),
        ...(storage === 'ceph' ? [CEPH] : []),
      ],
      ...((storage === 'network' || storage === 'ceph') && { diskSize: '3G' }),
    });
    undo.push(() => lab.destroy());
    await drive(lab, { ...series, lab: lab.folder, shared }, onRound);
  } finally {
    for (const step of undo.toReversed()) await step();
  }
}

/** Creates the folders on this computer's own disk that the hosts use. */
async function makeSharedStorage(undo: Undo[]): Promise<SessionOptions['shared']> {
  const facts = await volumeFacts();
  const image =
    facts.loop && facts.btrfsProgs && facts.kernelBtrfs
      ? await makeTestVolume({ fs: 'btrfs', size: VOLUME_SIZE })
      : null;
  if (image !== null) undo.push(() => image.destroy());
  const { folder, remove } = await makeHomes();
  undo.push(remove);
  if (image !== null) return { folder, volume: { path: image.path, driver: 'btrfs' } };
  const path = join(folder, 'volume');
  await mkdir(path, { mode: 0o755 });
  return { folder, volume: { path, driver: 'copy' } };
}

/**
 * Runs the driver on the switch, and waits until it exits.
 * @throws Error if the driver fails
 */
function drive(lab: Lab, order: SessionOptions, onRound: (news: RoundNews) => void): Promise<void> {
  const [execPath, ...execArgv] = lab.switch.command([process.execPath]);
  const child = fork(join(ROOT, 'chaos', 'driver.ts'), [JSON.stringify(order)], {
    execPath,
    execArgv,
    cwd: ROOT,
    stdio: ['ignore', 'inherit', 'inherit', 'ipc'],
  });
  child.on('message', (news: SessionMessage) => {
    if (news.kind === 'say') say(news.text);
    else onRound(news);
  });
  return new Promise((resolve, reject) => {
    child.once('error', reject);
    child.once('close', (code, signal) =>
      code === 0 ? resolve() : reject(new Error(`the driver ended with ${signal ?? code}`)),
    );
  });
}

function report(round: Played, verbose: boolean): void {
  const verdict =
    round.failures.length === 0
      ? 'passed'
      : `FAILED (${round.evidence ?? 'no evidence'}): ${round.failures.join('; ')}`;
  if (verbose) for (const line of round.timeline) console.error(`${' '.repeat(11)}${line}`);
  say(
    `seed ${round.seed}: ${verdict}; ${round.acknowledged} acknowledged, longest gap ${seconds(round.gapMs)}, healthy ${seconds(round.healedMs)} after: ${round.faults.join(', ')}`,
  );
  for (const remark of round.remarks) say(`         ${remark}`);
}

function conclude(options: Options, rounds: readonly Played[]): number {
  const failed = rounds.filter((round) => round.failures.length > 0);
  const acknowledged = rounds.reduce((sum, round) => sum + round.acknowledged, 0);
  const passed = rounds.length - failed.length;
  const injected = rounds.flatMap((round) => round.injected);
  const faults = Object.fromEntries(
    FAULT_KINDS.map((kind) => [kind, injected.filter((one) => one === kind).length]),
  );
  for (const round of failed) {
    console.error(
      `seed ${round.seed} (${round.topology}, PostgreSQL ${round.postgres}): ${round.failures.join('\n  ')}`,
    );
    console.error(`  to repeat: ${round.repeat}; evidence: ${round.evidence ?? 'none'}`);
  }
  if (options.json) {
    const document = { skipped: null, rounds, faults, passed, failed: failed.length, acknowledged };
    console.log(JSON.stringify(document, null, 2));
  } else {
    const counts = Object.entries(faults).flatMap(([kind, count]) =>
      count > 0 ? `${count} ${kind}` : [],
    );
    const seeds =
      failed.length === 0 ? '' : `; seeds: ${failed.map(({ seed }) => seed).join(', ')}`;
    console.log(`faults: ${counts.join(', ')}`);
    console.log(
      `${passed} passed, ${failed.length} failed, ${acknowledged} acknowledged commits checked${seeds}`,
    );
  }
  return failed.length === 0 ? 0 : 1;
}
