/** Checks that the workers of a standby site are held before it is detached. */
import { workersOf } from '../../backup/copy/workers.ts';
import { activeLibraries, PRELOADED, WORKERS } from '../../engine/extensions.ts';
import { PgorbitError } from '../../system/errors.ts';
import type { Needs } from '../needs.ts';
import { ofLeading } from './leading.ts';

/** @throws `unsafe` unless it is known that no worker begins to act with the promotion */
export async function refuseWorkers(agent: Needs<'view' | 'log' | 'credentials'>): Promise<void> {
  const found = await ofLeading(agent, workersOf);
  const groups = Object.values(agent.view.cluster?.document.spec.groups ?? {});
  for (const { name, usesCitus, heldWorkers } of groups) {
    const workers = found[name];
    if (workers === undefined)
      throw new PgorbitError('unsafe', `the leading member of group ${name} does not answer`, {
        hint: 'see `pgorbit status`',
      });
    const settings = [
      workers.isSubscriber && 'max_logical_replication_workers',
      activeLibraries(workers.preloaded, usesCitus).length > 0 && PRELOADED,
      heldWorkers !== undefined && workers.altered !== null && WORKERS,
    ].filter(Boolean);
    if (settings.length > 0)
      throw new PgorbitError(
        'unsafe',
        `the workers of group ${name} would act in the name of the other site, because of ${settings.join(', ')}`,
        {
          hint: '`pgorbit site detach` holds them, but ALTER SYSTEM overrides that: move such a setting into the manifest with `pgorbit set`. With Citus, subscriptions need `pgorbit set max_logical_replication_workers=0`',
        },
      );
  }
}
