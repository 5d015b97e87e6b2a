/** An archiver catches up with a backlog of WAL, while each answer of the bucket takes 200 ms. */
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { createServer, request } from 'node:http';
import type { AddressInfo } from 'node:net';
import { readStatus } from '../../src/backup/archive/files.ts';
import { archivedBy, archiverOf, startedIn } from '../../src/backup/testing/archiver.ts';
import { TestS3 } from '../../src/backup/testing/s3-server.ts';
import { TestPostgres } from '../../src/wal/testing/postgres.ts';
import { cleanUpWith } from '../../test/support/cleanup.ts';
import { cpuSeconds } from '../lib/proc.ts';
import { significant } from '../lib/stats.ts';
import type { Comparison, SizePart } from './part.ts';

const DELAY_MS = 200;
const SEGMENT_MB = 16;
/** Four times the rate of three requests for each segment, one after the other. */
const GOAL = 92;

type Cleanup = (() => unknown)[];

/** What the bucket has seen of complete segments. The times are those of performance.now(). */
interface Uploads {
  firstAt: number;
  lastAt: number;
  count: number;
  most: number;
}

/**
 * Delays the requests to `endpoint`. It discards complete segments, because the speed of that server
 * is not to be measured. Returns its own endpoint.
 */
async function delaying(endpoint: string, seen: Uploads, cleanup: Cleanup): Promise<string> {
  let open = 0;
  const server = createServer((asked, answer) => {
    const { method, headers, url = '' } = asked;
    if (/\/sums\/\w{24}$/.test(url)) seen.firstAt ||= performance.now();
    if (method !== 'PUT' || !/\/wal\/\w{24}$/.test(url)) {
      const passed = request(endpoint + url, { method, headers }, (got) =>
        setTimeout(() => got.pipe(answer.writeHead(got.statusCode!, got.headers)), DELAY_MS),
      );
      return void asked.pipe(passed.on('error', () => answer.destroy()));
    }
    seen.most = Math.max(seen.most, ++open);
    asked.resume().on('end', () =>
      setTimeout(() => {
        answer.writeHead(200, { etag: '"0"' }).end();
        Object.assign(seen, { lastAt: performance.now(), count: seen.count + 1 });
        open--;
      }, DELAY_MS),
    );
  }).listen(0, '127.0.0.1');
  cleanup.push(() => server.close().closeAllConnections());
  await once(server, 'listening');
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
}

type Figures = Record<'rate' | 'atOnce' | 'seconds' | 'megabytes', number>;

async function catchUp(segments: number, cleanup: Cleanup): Promise<Figures> {
  const seen: Uploads = { firstAt: 0, lastAt: 0, count: 0, most: 0 };
  const s3 = (await TestS3.start(cleanup)).settings();
  const server = await TestPostgres.create(18, { settings: { max_wal_size: '8GB' } });
  cleanup.push(() => server.destroy());
  const config = await archiverOf(server, `s3://${s3.bucket}/${s3.prefix}`);
  const folder = await startedIn({ ...config, flushMs: 10_000, overtakes: true }, cleanup, {
    AWS_ENDPOINT_URL: await delaying(s3.endpoint, seen, cleanup),
    AWS_REGION: s3.region,
    AWS_ACCESS_KEY_ID: s3.accessKeyId,
    AWS_SECRET_ACCESS_KEY: s3.secretAccessKey,
  });
  const { pid } = await archivedBy(folder, server, ({ state }) => state === 'streaming');
  process.kill(pid, 'SIGSTOP');
  try {
    for (let i = 0; i < segments; i++)
      await server.value("select pg_logical_emit_message(false, 'x', 'x'), pg_switch_wal()");
  } finally {
    process.kill(pid, 'SIGCONT');
  }
  const before = cpuSeconds(pid);
  await archivedBy(folder, server, () => seen.count >= segments);
  if (seen.count < segments) throw new Error(JSON.stringify(await readStatus(folder)));
  const peak = /^VmHWM:\s+(\d+)/m.exec(readFileSync(`/proc/${pid}/status`, 'utf8'))![1];
  return {
    rate: significant((seen.count * SEGMENT_MB * 1000) / (seen.lastAt - seen.firstAt)),
    atOnce: seen.most,
    seconds: significant(cpuSeconds(pid) - before),
    megabytes: Math.round(Number(peak) / 1024),
  };
}

async function measure(segments: number): Promise<Figures> {
  const cleanup: Cleanup = [];
  const undo = cleanUpWith(async () => {
    for (const step of cleanup.toReversed()) await step();
  });
  return catchUp(segments, cleanup).finally(undo);
}

export const part: SizePart = async ({ quick }) => {
  const sizes = quick ? ([4, 40] as const) : ([10, 100] as const);
  const [few, many] = [await measure(sizes[0]), await measure(sizes[1])];
  const row = (name: string, figure: keyof Figures): Comparison => ({
    measure: `archiver: ${name}`,
    sizes,
    values: [few[figure], many[figure]],
  });
  return [
    {
      ...row('rate (MB/s)', 'rate'),
      goal: { text: `at least ${GOAL} MB/s`, met: many.rate >= GOAL },
    },
    row('most segments under way', 'atOnce'),
    row('processor time (s)', 'seconds'),
    row('peak memory (MB)', 'megabytes'),
  ];
};
