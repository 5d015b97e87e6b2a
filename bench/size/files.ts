/**
 * The part `files`: a new replica, a backup, a rewind and both restores in place, of a database with
 * many files. Empty files stand for relations. They are all in one folder, which is the worst case.
 */
import { chown, link, stat, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { runningAgent } from '../../src/common/process/pid-file.ts';
import { agentDir } from '../../src/system/home.ts';
import { sleep } from '../../src/system/lifecycle.ts';
import { childrenOf, commandOf } from '../../src/system/proc.ts';
import { askMember } from '../../test/support/ask.ts';
import { TestCluster } from '../../test/support/cluster.ts';
import { runProgram } from '../../test/support/program.ts';
import type { BenchContext } from '../lib/bench.ts';
import { VERSION } from '../lib/pgbench.ts';
import { residentBytes } from '../lib/proc.ts';
import type { Comparison, SizePart } from './part.ts';

const HOSTS = ['h1', 'h2', 'h3'];
const STEP_MS = 3_600_000;
const SAMPLE_MS = 200;
/** By this factor, the agent's memory may differ between runs that have the same needs. */
const SAME = 1.2;
/** ext4 allows 65,000 links to a file. */
const LINKS = 50_000;
const FIRST_FILE = 10_000_000;

/** The peaks of resident memory during a step, in MB. */
interface Peaks {
  agent: number;
  /** The largest of the processes that do the work: jobs, tasks and the command. */
  worker: number;
}

const manifest = ({ firstPort }: TestCluster): string => `cluster: test
engine: { kind: postgres, version: ${VERSION} }
hosts:
${HOSTS.map((host, at) => `  ${host}: { address: 127.0.0.1, port: ${firstPort + at} }`).join('\n')}
groups:
  main:
    storage: local
    members: { n1: { host: h1, role: primary, port: ${firstPort + 20} } }
`;

async function addFiles(cluster: TestCluster, count: number): Promise<void> {
  const folder = (await askMember(
    cluster,
    `select current_setting('data_directory') || '/base/' || oid from pg_database where datname = 'postgres'`,
  ))!;
  const { uid, gid } = await stat(folder);
  const file = (at: number): string => join(folder, String(FIRST_FILE + at));
  for (let at = 0; at < count; at++) {
    if (at % LINKS > 0) await link(file(at - (at % LINKS)), file(at));
    else await writeFile(file(at), '').then(() => chown(file(at), uid, gid));
  }
}

async function command(cluster: TestCluster, ...args: string[]): Promise<void> {
  const { code, stderr } = await cluster.start(args, { timeoutMs: STEP_MS }).ended;
  if (code !== 0) throw new Error(`pgorbit ${args.join(' ')}: ${stderr}${await cluster.story()}`);
}

/** The replica is promoted by hand. It gets no commit, for which its data would be kept. */
async function rewind(cluster: TestCluster): Promise<void> {
  await askMember(cluster, 'select pg_promote(false)', 'n2');
  for (const end = performance.now() + STEP_MS; performance.now() < end; await sleep(1_000)) {
    const events = await cluster.events();
    if (events.some(({ kind }) => kind === 'rewind-impossible')) break;
    if (events.some(({ kind, message }) => kind === 'rewound' && /rewound to/.test(message)))
      return;
  }
  throw new Error(`n2 was not rewound: ${await cluster.story()}`);
}

function stepsOf(cluster: TestCluster): Record<string, () => Promise<void>> {
  const repo = ['--repo', join(cluster.folder, 'backups')];
  const timeout = ['--timeout', `${STEP_MS / 1_000}s`];
  const restore = ['restore', '--in-place', '--at', 'end', '--yes', ...repo, ...timeout];
  const replica = ['--host', 'h2', '--port', String(cluster.firstPort + 21)];
  return {
    'new replica': () => command(cluster, 'add', 'replica', ...replica, ...timeout),
    rewind: () => rewind(cluster),
    backup: () => command(cluster, 'backup', ...repo),
    'delta restore': () => command(cluster, ...restore, '--delta'),
    restore: () => command(cluster, ...restore),
  };
}

/** The processes of Node below these. Servers and their backends are left out. */
const workersOf = (parents: number[]): number[] =>
  parents
    .flatMap(childrenOf)
    .flatMap((pid) => (commandOf(pid)[0] === process.execPath ? [pid, ...workersOf([pid])] : []));

function largestMb(pids: number[]): number {
  const sizes = pids.map((pid) => {
    try {
      return residentBytes(pid);
    } catch {
      return 0; // The process has exited meanwhile.
    }
  });
  return Math.round(Math.max(0, ...sizes) / 1e6);
}

/** @throws if the step fails, or an agent dies in it */
async function measureStep(cluster: TestCluster, step: () => Promise<void>): Promise<Peaks> {
  const agentsNow = (): Promise<number[]> =>
    Promise.all(
      HOSTS.map(
        async (host) => (await runningAgent(agentDir(cluster.home, cluster.name, host)))?.pid ?? -1,
      ),
    );
  const agents = await agentsNow();
  const peaks: Peaks = { agent: 0, worker: 0 };
  const sampling = setInterval(() => {
    peaks.agent = Math.max(peaks.agent, largestMb(agents));
    peaks.worker = Math.max(peaks.worker, largestMb(workersOf([...agents, process.pid])));
  }, SAMPLE_MS);
  try {
    await step();
    await cluster.waitHealthy({ members: 2, timeoutMs: STEP_MS });
  } finally {
    clearInterval(sampling);
  }
  if (String(await agentsNow()) !== String(agents)) throw new Error('an agent has died');
  return peaks;
}

async function measure({ say }: BenchContext, files: number): Promise<Map<string, Peaks>> {
  const cluster = await TestCluster.open();
  try {
    await cluster.up(manifest(cluster));
    await addFiles(cluster, files);
    const results = new Map<string, Peaks>();
    for (const [name, step] of Object.entries(stepsOf(cluster))) {
      results.set(name, await measureStep(cluster, step));
      say(`${files} files, ${name}: ${JSON.stringify(results.get(name))}`);
    }
    return results;
  } finally {
    // Node's rm() would need memory for each file.
    await runProgram('find', [cluster.folder, '-name', '10??????', '-type', 'f', '-delete']);
    await cluster.destroy();
  }
}

export const part: SizePart = async (context) => {
  const sizes = context.quick ? ([300, 3_000] as const) : ([100_000, 1_000_000] as const);
  const [few, many] = [await measure(context, sizes[0]), await measure(context, sizes[1])];
  return [...few].flatMap(([name, small]): Comparison[] => {
    const large = many.get(name)!;
    return [
      {
        measure: `files, ${name}: largest agent (MB)`,
        sizes,
        values: [small.agent, large.agent],
        goal: {
          text: `finishes, with at most ${SAME} times the memory`,
          met: large.agent <= SAME * small.agent,
        },
      },
      {
        measure: `files, ${name}: largest worker (MB)`,
        sizes,
        values: [small.worker, large.worker],
      },
    ];
  });
};
