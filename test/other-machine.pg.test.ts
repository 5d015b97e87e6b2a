/** Work that is begun on one machine of a cluster, and continued on another. */
import { readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { upAndJoin } from '../chaos/machines/join.ts';
import { Lab, whyNoLab } from '../chaos/machines/lab.ts';
import { productionExample } from './support/production-example.ts';

const reason = await whyNoLab();

describe.skipIf(reason !== null)(`three machines${reason ? ` (skipped: ${reason})` : ''}`, () => {
  let lab: Lab;
  const manifest = () => join(lab.shared, 'shop.yaml');
  const up = () =>
    upAndJoin(Object.fromEntries(lab.machines.map((one, i) => [`h${i + 1}`, one])), manifest());

  async function on(machine: string, script: string) {
    const { code, stdout } = await lab.machine(machine).run(['sh', '-ec', `exec 2>&1; ${script}`]);
    expect(code, stdout).toBe(0);
    return stdout;
  }

  beforeAll(async () => {
    lab = await Lab.create({ machines: ['db1', 'db2', 'db3'] });
    await writeFile(manifest(), productionExample());
    await up();
  });
  afterAll(() => lab?.destroy());

  test("`up` writes another machine's change into the manifest's file", async () => {
    await on('db2', 'pgorbit set work_mem=33MB');
    await on('db1', 'pgorbit up');
    expect(await readFile(manifest(), 'utf8')).toContain('33MB');
  });

  test("after `down` on the primary's machine, the others have all its WAL", async () => {
    await on('db1', 'pgorbit down');
    await expect
      .poll(() => on('db2', 'pgorbit status'), { interval: 1_000 })
      .toMatch(/agent of h1 .*not answer/);
    expect(await on('db2', '! pgorbit logs n1')).toContain('/members/main/n1/log');
    const starting = on('db2', 'pgorbit up');
    await expect.poll(() => on('db3', 'pgorbit events'), { interval: 1_000 }).toContain('promoted');
    await on('db1', 'pgorbit agent --background');
    expect(await starting).toContain('the agent of h1 is not running');
    expect(await on('db1', 'pgorbit events')).not.toContain('wal-lost');
  });

  test("`up` waits for the primary's machine, also if it first has to restore the majority", async () => {
    if ((await on('db1', 'pgorbit up && pgorbit status')).search(/n2 +primary/) === -1)
      await on('db1', 'pgorbit switchover n2');
    await on('db1', `pgorbit sql -c 'create unlogged table cache as select 1 as one'`);
    await on('db1', 'pgorbit down');
    await lab.machine('db2').powerCut();
    const log = join(lab.shared, 'up.log');
    const starting = on('db1', `pgorbit up >${log} 2>&1`);
    await expect.poll(() => readFile(log, 'utf8')).toContain('to start without a failover');
    await lab.machine('db2').boot();
    await on('db2', 'pgorbit agent --background');
    await starting;
    expect(await on('db1', `pgorbit sql -c 'select count(*) + 41 from cache'`)).toContain('42');
  });

  test('a machine with the data of a destroyed cluster does not join the next one', async () => {
    await on('db1', 'pgorbit destroy --yes');
    for (const name of ['db2', 'db3'])
      await expect.poll(() => on(name, 'ls "$PGORBIT_HOME"/shop/h?')).not.toContain('agent');
    await expect(up()).rejects.toThrow('has the data of another cluster');
    for (const name of ['db2', 'db3']) await on(name, 'rm -r "$PGORBIT_HOME"/shop/h?/members');
    expect(await up()).toMatchObject({ code: 0 });
  });
});
