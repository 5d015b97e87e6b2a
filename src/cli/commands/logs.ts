import { sleep } from '../../system/lifecycle.ts';
import { hasCode, PgorbitError } from '../../system/errors.ts';
import type { Define } from '../command.ts';
import { chooseClientGroup, chooseMember, groupAmong } from '../../decide/cluster/names.ts';
import { findRouter } from '../../decide/cluster/routers.ts';
import type { Cluster } from '../../common/client/cluster.ts';
import type { GroupStatus } from '../../model/api.ts';
import { escapeControls } from '../terminal.ts';
import { parseCount } from '../quantities.ts';
import { withClusterToRead } from '../../control/observe/host-view.ts';
import { readStatus } from '../../control/observe/status.ts';
import type { Control } from '../../common/control.ts';

interface Options {
  group?: string;
  follow?: boolean;
  lines?: string;
}

const POLL_MS = 300;

/**
 * Logs often reach a terminal through grep. A power cut can leave zeros in them, for which grep would
 * take the output for binary data.
 */
const readable = (text: string): string => escapeControls(text.replaceAll('\0', ''));

export const define: Define = (command) => {
  command
    .argument(
      '[member]',
      'the member, group/member, a coordinator, router@HOST or pgbouncer@HOST (default: the primary)',
    )
    .option('-g, --group <name>', 'the group, if the cluster has several')
    .option('-f, --follow', 'keep printing new lines until Ctrl-C')
    .option('-n, --lines <count>', 'begin with this number of lines from the end', '50');
  command.example('pgorbit logs\npgorbit logs n2 -f -n 0\npgorbit logs co1');
  command.run<Options>(async (context, [member], options) => {
    if (options.follow === true) context.out.refuseFollowingAsJson();
    const lines = String(parseCount(options.lines ?? '50', '--lines', 0, 1_000_000));
    await withClusterToRead(context, async (cluster) => {
      const all = await readGroups(context, cluster, member);
      const groups = options.group === undefined ? all : [groupAmong(all, options.group)];
      const wanted = member ?? primaryAmong(groups);
      const { whose, read } = logOf(cluster, groups, wanted, context.signal);
      if (member === undefined && context.out.isTerminal)
        context.progress.note(`the log of the primary, ${whose.member}`);
      let chunk = await read({ offset: '-1', lines });
      context.out.text(readable(chunk.text));
      context.out.document({ ...whose, text: chunk.text, offset: chunk.offset });
      while (options.follow === true && !context.signal.aborted) {
        if (chunk.text === '') await sleep(POLL_MS, context.signal);
        if (context.signal.aborted) break;
        const { offset, mark } = chunk;
        chunk = await read({ offset: String(offset), lines, ...(mark !== undefined && { mark }) });
        context.out.text(readable(chunk.text));
      }
    });
  });
};

/** The host of a named member is known without a leading agent. The primary and the routers are not. */
async function readGroups(
  control: Control,
  cluster: Cluster,
  wanted: string | undefined,
): Promise<GroupStatus[]> {
  if (wanted !== undefined) {
    const { groups } = await readStatus(control, cluster);
    const names = groups.flatMap((group) =>
      group.members.flatMap(({ name }) => [name, `${group.name}/${name}`]),
    );
    if (names.includes(wanted)) return groups;
  }
  return (await cluster.status()).groups;
}

function primaryAmong(groups: readonly GroupStatus[]): string {
  const { name, primary, members } = chooseClientGroup(groups, undefined);
  if (primary !== null) return `${name}/${primary}`;
  throw new PgorbitError('usage', `group ${name} has no primary`, {
    hint: `name one of its members: ${members.map((member) => member.name).join(', ')}`,
  });
}

function logOf(cluster: Cluster, groups: GroupStatus[], wanted: string, signal: AbortSignal) {
  type Part = { offset: string; lines: string; mark?: string };
  const found = findRouter(groups, wanted);
  if (found !== null) {
    const { group, id: router, label, host } = found;
    return {
      whose: { group, member: label },
      read: (part: Part) =>
        cluster.callHost(host, 'GET /v1/router/log', { router, ...part }, { signal }),
    };
  }
  const coordinators = groups.flatMap(({ routers }) => routers.flatMap(({ name }) => name ?? []));
  const { group, member } = chooseMember(groups, wanted, coordinators);
  const whose = { group: group.name, member: member.name };
  return {
    whose,
    read: (part: Part) =>
      cluster
        .callHost(member.host, 'GET /v1/logs', { ...whose, ...part }, { signal })
        .catch((cause: unknown) => {
          if (!hasCode(cause, 'agent-unreachable')) throw cause;
          const folder = `PGORBIT_HOME/${cluster.name}/${member.host}/members/${group.name}/${member.name}/log`;
          throw new PgorbitError(cause.code, cause.message, {
            hint: `run \`pgorbit up\` on that machine, or read the files in ${folder} there`,
            cause,
          });
        }),
  };
}
