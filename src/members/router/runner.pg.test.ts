/** Tests how an agent supervises and checks a router. Coordinators and PgBouncers have the same runner. */
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { Lifecycle } from '../../system/lifecycle.ts';
import { silentLog } from '../../system/testing/silent-log.ts';
import type { TopologyFeed } from '../../topology/feed.ts';
import { TestPostgres } from '../../wal/testing/postgres.ts';
import { RouterRunner } from './runner.ts';
import { configFor, openPlace, prepareForRouter } from './testing/router-process.ts';

let server: TestPostgres;

beforeAll(async () => {
  server = await TestPostgres.create(18);
  await prepareForRouter(server);
});
afterAll(() => server?.destroy());

async function start(
  servers: TestPostgres[],
  tenure = (): string => '',
): Promise<{ runner: RouterRunner; feed: TopologyFeed }> {
  const { place, feed } = await openPlace(servers);
  const runner = new RouterRunner({
    ...place,
    dir: join(place.dir, 'main'),
    group: 'main',
    host: 'h1',
    tenure,
    onNews: () => undefined,
    tell: () => undefined,
    log: silentLog(),
  });
  const life = new Lifecycle((error) => expect.unreachable(String(error)));
  runner.start(life);
  onTestFinished(async () => {
    await life.stop();
    await runner.halt();
    await feed.close();
    rmSync(place.dir, { recursive: true, force: true });
  });
  return { runner, feed };
}

/** The process ID of the router, once a login through it has passed. */
function working(runner: RouterRunner): number | null {
  const { pid, error, unchecked } = runner.report()!;
  return error === null && !unchecked ? pid : null;
}

test('a router that is turned on while it is being turned off stays supervised', async () => {
  const { runner } = await start([server]);
  const config = await configFor('write');
  runner.obey(config, 1);
  await expect.poll(() => working(runner)).not.toBeNull();
  const first = working(runner);

  runner.obey(null, 2);
  // The round has begun by then, and waits for the process to end.
  await new Promise(setImmediate);
  runner.obey(config, 3);
  await expect.poll(() => working(runner) ?? first).not.toBe(first);
  const second = working(runner)!;

  process.kill(second, 'SIGTERM');
  await expect.poll(() => working(runner) ?? second).not.toBe(second);
});

test('only a login that began under the present primary counts', async () => {
  const servers: TestPostgres[] = [];
  let term = 0;
  let isElecting = true;
  const { runner, feed } = await start(servers, () => String(isElecting ? (term += 1) : term));
  runner.obey(await configFor('write'), 1);
  // By then the first login has timed out, and the second one has begun.
  await expect.poll(() => term).toBeGreaterThanOrEqual(3);
  expect(runner.report()).toMatchObject({ pid: expect.any(Number), error: null, unchecked: true });

  isElecting = false;
  await expect.poll(() => runner.report()!.error?.message).toContain('did not complete the login');
  servers.push(server);
  feed.update();
  await expect.poll(() => working(runner)).not.toBeNull();
  expect(runner.report()!.tenure).toBe(String(term));

  term += 1;
  runner.noteStatus();
  expect(runner.report()!.tenure).toBe(String(term - 1));
  await expect.poll(() => runner.report()!.tenure).toBe(String(term));
});
