import { sleep } from '../../system/lifecycle.ts';
import type { Define } from '../command.ts';
import { chooseMember } from '../../decide/cluster/names.ts';
import { parseCount } from '../quantities.ts';
import { withClusterToRead } from '../../control/observe/host-view.ts';

interface Options {
  follow?: boolean;
  lines?: string;
}

const POLL_MS = 300;

export const define: Define = (command) => {
  command
    .argument('<member>', 'the member, or group/member')
    .option('-f, --follow', 'keep printing new lines until Ctrl-C')
    .option('-n, --lines <count>', 'begin with this number of lines from the end', '50');
  command.example('pgorbit logs n1\npgorbit logs n2 -f -n 0');
  command.run<Options>(async (context, [wanted = ''], options) => {
    if (options.follow === true) context.out.refuseFollowingAsJson();
    const lines = parseCount(options.lines ?? '50', '--lines', 0, 1_000_000);
    await withClusterToRead(context, async (cluster) => {
      const status = await cluster.status();
      const { group, member } = chooseMember(status.groups, wanted);
      const whose = { group: group.name, member: member.name };
      const read = (offset: number) =>
        cluster.callHost(
          member.host,
          'GET /v1/logs',
          { ...whose, offset: String(offset), lines: String(lines) },
          { signal: context.signal },
        );
      let chunk = await read(-1);
      context.out.text(chunk.text);
      context.out.document({ ...whose, ...chunk });
      while (options.follow === true && !context.signal.aborted) {
        await sleep(POLL_MS, context.signal);
        if (context.signal.aborted) break;
        chunk = await read(chunk.offset);
        context.out.text(chunk.text);
      }
    });
  });
};
