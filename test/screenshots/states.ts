/**
 * The states that the console has to show, and how a real cluster gets into each. The screenshots
 * and test/console-states.pg.test.ts go through them in this order.
 */
import { join } from 'node:path';
import type { Page } from 'playwright-core';
import { sendSignal } from '../../src/system/proc.ts';
import type { TestCluster } from '../support/cluster.ts';

/** Three members on a shared volume, with quorum commit, routers, an archive and backups. */
export function shopManifest(cluster: TestCluster, volume = cluster.volume): string {
  const port = (above: number): number => cluster.firstPort + above;
  const backups = join(cluster.folder, 'backups');
  const each = (line: (n: number) => string): string => [1, 2, 3].map(line).join(', ');
  return `cluster: shop
hosts: { ${each((n) => `h${n}: { address: 127.0.0.1, port: ${port(n)} }`)} }
volumes: { main: ${volume} }
groups:
  main:
    volume: main
    commit: quorum
    router: { rw: ${port(30)}, ro: ${port(31)}, split: ${port(32)} }
    archive: ${backups}
    backup: { to: ${backups}, full: never }
    members: { ${each((n) => `n${n}: { host: h${n}, role: ${n === 1 ? 'primary' : 'replica'}, port: ${port(20 + n)} }`)} }
`;
}

interface Stage {
  cluster: TestCluster;
  /** It shows the overview, and is served by h1. */
  page: Page;
  /** Waits until the page says this, and looks at it. The state lasts until it returns. */
  look: (name: string, head: RegExp) => Promise<void>;
}

/** Waits until the page's sentence matches. The error shows what it says instead. */
export async function says(page: Page, head: RegExp): Promise<void> {
  await page
    .locator('h1', { hasText: head })
    .waitFor()
    .catch(async (cause: unknown) => {
      throw new Error(`The page does not say ${head}:\n${await page.locator('main').innerText()}`, {
        cause,
      });
    });
}

export const HEALTHY = /^Healthy: n\d takes the writes/;

/** Each but the last leaves the cluster healthy. */
export const STATES: Record<string, (stage: Stage) => Promise<void>> = {
  async loading({ page, look }) {
    const held: (() => Promise<void>)[] = [];
    await page.route('**/api/stream', (route) => void held.push(() => route.abort()));
    await page.reload();
    await look('loading', /^Asking the agents of shop/);
    await page.unroute('**/api/stream');
    await Promise.allSettled(held.map((release) => release()));
  },

  async paused({ cluster, look }) {
    await cluster.must('pause');
    await look('paused', /^The cluster is paused/);
    await cluster.must('resume');
  },

  async 'a member is stopped'({ cluster, look }) {
    const { name } = (await cluster.group()).members.findLast(({ role }) => role === 'replica')!;
    await cluster.must('stop', name);
    await look(
      'member-stopped',
      new RegExp(`^${name} is stopped on request; writes and reads go on`),
    );
    await cluster.must('start', name);
  },

  async failover({ cluster, look }) {
    // No replica can be promoted while its recovery stands still.
    const { primary, members } = await cluster.group();
    const recoveries: number[] = [];
    for (const { name } of members.filter(({ role }) => role === 'replica')) {
      const query = "select pid from pg_stat_activity where backend_type = 'startup'";
      const { stdout } = await cluster.cli('sql', '--member', name, '-c', query);
      recoveries.push(Number(/\d{2,}/.exec(stdout)![0]));
    }
    for (const pid of recoveries) sendSignal(pid, 'SIGSTOP');
    try {
      await cluster.kill(primary!);
      await look('failover', new RegExp(`takes over from ${primary}|^${primary} is lost`));
    } finally {
      for (const pid of recoveries) sendSignal(pid, 'SIGCONT');
    }
  },

  async 'the agents are lost, one by one'({ cluster, look }) {
    await cluster.killAgent('h3');
    await look('agent-unreachable', /^h3 has not answered for \d+ (s|min)/);
    await cluster.killAgent('h2');
    await look('no-leader', /^No agent leads: (nobody would take over|n\d has stopped)/);
    await cluster.killAgent('h1');
    await look('no-contact', /^No contact with h1 for \d+ (s|min)/);
  },
};
