/** The views that a release installs in PostgreSQL, with their columns, from a running cluster. */
import { existsSync } from 'node:fs';
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { TestCluster } from '../support/cluster.ts';
import { mustRun } from '../support/program.ts';
import type { Name } from './surface.ts';

/** Objects that initdb creates have lower ids. */
const VIEWS = `select c.oid::regclass, a.attname from pg_class c join pg_attribute a on a.attrelid = c.oid
  where c.relkind = 'v' and c.oid >= 16384 and a.attnum > 0`;

/** @param root the built checkout of a release */
export async function views(root: string): Promise<Name[]> {
  const cluster = await TestCluster.open();
  const port = (above: number): number => cluster.firstPort + above;
  const group = (name: string, above: number, more = ''): string =>
    `  ${name}: { storage: local, ${more}members: { ${name}a: { role: primary, port: ${port(above)} } } }\n`;
  const sharding = `sharding: { datanodes: [dn], coordinators: { co: { port: ${port(3)} } } }, `;
  const groups = existsSync(join(root, 'src/sharding'))
    ? group('main', 1, sharding) + group('dn', 2)
    : group('main', 1);
  const pgorbit = (...args: string[]) =>
    mustRun(process.execPath, [join(root, 'bin/pgorbit'), ...args], {
      env: { PATH: process.env['PATH'], PGORBIT_HOME: cluster.home },
    });
  try {
    const file = join(cluster.folder, 'work', 'pgorbit.yaml');
    await writeFile(
      file,
      `cluster: test\nhosts: { h1: { address: 127.0.0.1, port: ${port(0)} } }\ngroups:\n${groups}`,
    );
    await pgorbit('up', file);
    const { stdout } = await pgorbit('sql', '--json', '--member', 'maina', '-c', VIEWS);
    const { results } = JSON.parse(stdout) as { results: [{ rows: [string, string][] }] };
    return results[0].rows.map(([view, column]) => [`view ${view}`, column]);
  } finally {
    await cluster.destroy();
  }
}
