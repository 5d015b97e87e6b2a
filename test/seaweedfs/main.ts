/**
 * `npm run with-s3 -- COMMAND`: runs a command, such as `npm test`, beside a SeaweedFS on loopback,
 * which is a real S3 server that checks signatures. Its program is PGORBIT_WEED, or `weed` on the
 * PATH. The command finds its address in PGORBIT_TEST_S3.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, openSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { textOf, Transport } from '../../src/backup/s3/transport.ts';
import { SEAWEED_KEYS, seaweedSettings } from '../../src/backup/testing/seaweedfs.ts';
import { sleep } from '../../src/system/lifecycle.ts';
import { freePort } from '../../src/wal/testing/postgres.ts';

const PARTS = ['master', 'volume', 'filer', 's3'];
const READY_WITHIN_MS = 120_000;

async function flagsOf(dir: string, port: number): Promise<Record<string, string | number>> {
  const { accessKeyId: accessKey, secretAccessKey: secretKey } = SEAWEED_KEYS;
  const actions = ['Admin', 'Read', 'List', 'Write'];
  const identities = [{ name: 'tester', credentials: [{ accessKey, secretKey }], actions }];
  writeFileSync(join(dir, 's3.json'), JSON.stringify({ identities }));
  const flags: Record<string, string | number> = {
    dir,
    ip: '127.0.0.1',
    'ip.bind': '127.0.0.1',
    'master.telemetry': 'false',
    'master.peers': 'none',
    'master.volumeSizeLimitMB': 256,
    'volume.max': 32,
    'volume.minFreeSpace': '100MiB',
    'filer.localSocket': join(dir, 'filer.sock'),
    s3: 'true',
    's3.config': join(dir, 's3.json'),
    's3.localSocket': join(dir, 's3.sock'),
    's3.port.iceberg': 0,
  };
  for (const part of PARTS) {
    flags[`${part}.port`] = part === 's3' ? port : await freePort();
    flags[`${part}.port.grpc`] = await freePort();
  }
  return flags;
}

/** Creates the bucket. Throws until the server can store an object. */
async function prepare(endpoint: string): Promise<void> {
  const transport = new Transport(seaweedSettings(endpoint));
  const put = async (key: string, text: string): Promise<string> =>
    textOf(
      await transport.send(
        { method: 'PUT', key, body: Buffer.from(text) },
        { signal: undefined, silence: 30_000 },
      ),
    );
  // This fails if an earlier try has created the bucket.
  await put('', '').catch(() => {});
  await put('ready', 'yes');
}

async function main([program, ...args]: string[]): Promise<number> {
  if (program === undefined) throw new Error('usage: npm run with-s3 -- COMMAND');
  const dir = mkdtempSync(join(tmpdir(), 'pgorbit-seaweedfs-'));
  const port = await freePort();
  const endpoint = `http://127.0.0.1:${port}`;
  const log = openSync(join(dir, 'log'), 'a');
  const flags = await flagsOf(dir, port);
  const options = Object.entries(flags).map(([name, value]) => `-${name}=${value}`);
  const weed = spawn(process.env['PGORBIT_WEED'] ?? 'weed', ['server', ...options], {
    cwd: dir,
    env: { HOME: dir, TMPDIR: dir, PATH: process.env['PATH'] },
    stdio: ['ignore', log, log],
  });
  const stop = new AbortController();
  for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP']) process.on(signal, () => stop.abort());
  const ended = once(weed, 'exit').catch((error: Error) => {
    console.error(`${error.message}: install SeaweedFS as docs/testing.md describes`);
  });
  try {
    for (const end = performance.now() + READY_WITHIN_MS; ; await sleep(200)) {
      stop.signal.throwIfAborted();
      try {
        await prepare(endpoint);
        break;
      } catch (cause) {
        if (weed.exitCode === null && performance.now() < end) continue;
        const tail = readFileSync(join(dir, 'log'), 'utf8').slice(-2000);
        throw new Error(`SeaweedFS did not start\n${tail}`, { cause });
      }
    }
    const command = spawn(program, args, {
      stdio: 'inherit',
      env: { ...process.env, PGORBIT_TEST_S3: endpoint },
    });
    stop.signal.addEventListener('abort', () => command.kill());
    const [code] = (await once(command, 'exit')) as [number | null];
    return code ?? 1;
  } finally {
    weed.kill('SIGKILL');
    await ended;
    rmSync(dir, { recursive: true, force: true });
    // No option moves these sockets.
    for (const part of PARTS)
      rmSync(`/tmp/seaweedfs-${part}-grpc-${flags[`${part}.port.grpc`]}.sock`, { force: true });
  }
}

process.exitCode = await main(process.argv.slice(2));
