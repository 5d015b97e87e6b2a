import { withCluster } from '../../common/client/cluster.ts';
import { followerOf, listOperations } from '../../control/operate/operations.ts';
import { chooseOperation } from '../../decide/operation/choose.ts';
import { progressOf, sentenceOf, type Envelope } from '../../model/operation.ts';
import { PgorbitError } from '../../system/errors.ts';
import type { Define } from '../command.ts';
import { renderTable } from '../print/table.ts';

const render = (operations: readonly Envelope[]): string =>
  renderTable(operations, (one) => ({
    id: one.id,
    kind: one.kind,
    group: one.group ?? '',
    subject: one.subject,
    by: one.by ?? '',
    since: one.since?.replace(/\.\d+Z$/, 'Z') ?? '',
    state: one.cancellable ? 'running, cancellable' : one.state,
    progress: progressOf(one) || (one.phase ?? ''),
  })) || 'There are no operations.\n';

export const define: Define = (command) => {
  command
    .argument('[id]', 'one operation (default: those that run, and the last that have ended)')
    .option('-f, --follow', 'wait until the operation has ended, and fail if it has failed')
    .option('--cancel', 'cancel the operation, and wait until it has ended');
  command.example('pgorbit operations\npgorbit operations backup-1f0c62d4 --cancel');
  command.run<{ follow?: boolean; cancel?: boolean }>(async (context, [id], { follow, cancel }) => {
    const { out, progress, signal } = context;
    if (id === undefined && (follow || cancel))
      throw new PgorbitError('usage', `--${cancel ? 'cancel' : 'follow'} needs an operation's id`, {
        hint: '`pgorbit operations` lists them',
      });
    await withCluster(context, async (cluster) => {
      let operations = await listOperations(context, cluster);
      if (id !== undefined) operations = [chooseOperation(operations, id)];
      if (follow || cancel) {
        const one = operations[0]!;
        if (cancel) await cluster.call('POST /v1/operation/cancel', { id: one.id }, { signal });
        progress.step(`wait until ${sentenceOf(one, 'has ended')}`);
        const follower = followerOf(context, cluster, one);
        operations = [await (cancel ? follower.until() : follower.result())];
        progress.done();
        if (cancel && operations[0]!.error === null) progress.warn('it was done before the cancel');
      }
      out.text(render(operations));
      out.document({ operations });
    });
  });
};
