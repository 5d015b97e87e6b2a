/** Tells that a copy is cut off from other systems, and connects it again. */
import { describeLinks } from '../../backup/copy/cut-off.ts';
import { reconnect, type Reconnected } from '../../backup/copy/reconnect.ts';
import { fetchLogins } from '../../common/client/access.ts';
import { withCluster } from '../../common/client/cluster.ts';
import type { Control } from '../../common/control.ts';
import { PATIENT, SqlSession } from '../../engine/sql.ts';
import type { Links } from '../../model/report.ts';
import { PgorbitError } from '../../system/errors.ts';
import { printable } from '../../system/printable.ts';
import { startWorkers } from './workers.ts';

export function warnOfCutOff({ progress }: Control, cluster: string, links: Links): void {
  const what = describeLinks(links).join('; ');
  if (what !== '')
    progress.warn(
      `${cluster} is cut off from the systems with which its source works: ${printable(what)}. \`pgorbit --cluster ${cluster} resume --reconnect\` connects it again`,
    );
}

/** The workers start last, because their jobs may need the foreign servers. */
export async function reconnectCluster(
  control: Control,
): Promise<Reconnected & { message: string; groups: string[]; changed: boolean }> {
  const each = await withCluster(control, async (cluster) => {
    const { agent } = await fetchLogins(control, cluster);
    const done: Reconnected[] = [];
    for (const { name, members, primary, major } of (await cluster.status()).groups) {
      const member = members.find((one) => one.name === primary);
      if (member === undefined)
        throw new PgorbitError('postgres-failed', `group ${name} has no primary at the moment`, {
          hint: 'see `pgorbit status`, and then run `pgorbit resume --reconnect`',
        });
      const target = { host: member.address, port: member.port, major, ...agent, ...PATIENT };
      done.push(await reconnect((database) => new SqlSession({ ...target, database })));
    }
    return done;
  });
  const [subscriptions, servers, disabled] = (
    ['subscriptions', 'servers', 'disabled'] as const
  ).map((kind) => [...new Set(each.flatMap((one) => one[kind]))]) as [string[], string[], string[]];
  const { message, groups } = await startWorkers(control);
  const links = [...subscriptions, ...servers];
  const unreached = each.flatMap((one) => one.unreached ?? []);
  const sentences = [
    links.length > 0 && `Connected again: ${links.join(', ')}`,
    disabled.length > 0 &&
      `These subscriptions stay disabled, because a publisher does not send changes twice: ${disabled.join(', ')}; run ALTER SUBSCRIPTION … ENABLE if the source no longer uses them, and the gap is acceptable`,
    unreached.length > 0 &&
      `These databases can't be opened: ${unreached.join(', ')}; run this again after their repair`,
    groups.length > 0 && message,
  ].filter(Boolean);
  return {
    message: printable(sentences.join('. ')) || 'Nothing is cut off',
    changed: sentences.length > 0,
    subscriptions,
    servers,
    disabled,
    groups,
  };
}
