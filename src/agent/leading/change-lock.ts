/**
 * The lock in the cluster's state by which a command keeps changes out: `rotate certificates`, and
 * commands that direct a change themselves. The command renews the lock, so the
 * lock of a command that was killed expires.
 */
import { LOCK_KEY, type StateStore } from '../../consensus/store.ts';
import { PgorbitError } from '../../system/errors.ts';
import type { Calls } from '../../common/api/calls.ts';
import { admit } from '../../decide/operation/admit.ts';
import { runningOf, type OperationDocuments } from '../operations/running.ts';

/** Takes, renews or releases the lock. @throws `locked` */
export async function setLock(
  store: Pick<StateStore, 'compareAndSet'>,
  view: OperationDocuments,
  { holder, command }: Calls['POST /v1/lock']['request'],
  by?: string,
): Promise<void> {
  const { lock } = view;
  if (command === null && lock?.holder !== holder) return;
  if (lock?.holder !== holder) admit('lock', runningOf(view));
  const value = command === null ? null : { holder, command, ...(by && { by }) };
  const { ok } = await store.compareAndSet(LOCK_KEY, lock?.revision ?? 0, value);
  if (!ok)
    throw new PgorbitError('locked', 'another command has just begun to change this cluster', {
      hint: 'wait until it has ended and try again',
    });
}
