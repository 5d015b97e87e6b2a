/** Writes the cluster's document, and what a new cluster needs before it. */
import { createHash } from 'node:crypto';
import { SECRETS_KEY, SITE_KEY, SPEC_KEY } from '../../consensus/store.ts';
import { keepAuthorities, withAuthorities } from '../../decide/cluster/authorities.ts';
import { refuseRemovedPrimary } from '../../decide/cluster/compare.ts';
import type { ClusterDocument } from '../../model/api.ts';
import type { PendingChange } from '../../model/change.ts';
import { refuseIfLost } from '../../model/lock-out.ts';
import { PgorbitError } from '../../system/errors.ts';
import { same } from '../../system/same.ts';
import { announceDatanodes, recallDatanodes } from '../host/distributed.ts';
import type { Founding } from '../../common/api/calls/change.ts';
import type { Needs } from '../needs.ts';
import { appliedWith } from './applied.ts';

type Keepers = Needs<'view' | 'store' | 'config' | 'enrolment' | 'credentials'>;

export const conflict = (): PgorbitError =>
  new PgorbitError('state-conflict', 'the manifest was changed by someone else at the same time', {
    hint: 'look at the difference (`pgorbit up --dry-run`) and try again',
  });

/** Identifies a manifest. Unlike its revision, this does not change with `down` and `up`. */
export const digestOf = (document: ClusterDocument | undefined): string | null =>
  document === undefined ? null : createHash('sha256').update(document.manifest).digest('hex');

type Wanted = Pick<ClusterDocument, 'manifest' | 'spec'>;

const asWritten = ({ spec }: Wanted): Wanted['spec'] => withAuthorities(spec, () => undefined);

export const isSameManifest = (a: Wanted, b: Wanted): boolean =>
  a.manifest === b.manifest && same(asWritten(a), asWritten(b));

/** Stores what the cluster does not have yet. It never replaces anything. */
export async function found(
  { view, store, enrolment }: Keepers,
  { secrets, authority, site }: Founding,
): Promise<void> {
  if (secrets !== undefined && view.secrets === null) {
    const written = await store.compareAndSet(SECRETS_KEY, 0, secrets);
    // If another `up` has written its secrets first, the cluster keeps those.
    if (!written.ok && written.current === null)
      throw new PgorbitError('state-conflict', 'the secrets could not be written');
  }
  if (authority !== undefined) await enrolment.keepAuthority(authority);
  // This precedes the manifest: the groups of a standby site are copied from the other site, never
  // initialized.
  if (site !== undefined && view.site === null && view.cluster === null)
    await store.compareAndSet(SITE_KEY, 0, site);
}

/** Puts the manifest of a change in force, unless it is already. */
export async function putInForce(agent: Keepers, pending: PendingChange): Promise<void> {
  const { view, store, config } = agent;
  const { manifest, spec, stopped } = pending;
  const before = view.cluster;
  if (before !== null && isSameManifest(before.document, pending))
    return setStopped(agent, stopped ?? before.document.stopped);
  if (digestOf(before?.document) !== pending.replaces) throw conflict();
  // There may have been a failover since the change was planned.
  const holders = [...view.groups].map(([name, { record }]) => [
    name,
    record.primary ?? record.promotion?.candidate ?? null,
  ]);
  refuseRemovedPrimary(spec, Object.fromEntries(holders));
  const shards = { view, host: config.host, ca: agent.credentials.identity.ca };
  const document = await announceDatanodes(shards, {
    id: config.clusterId,
    manifest,
    spec: keepAuthorities(before?.document.spec, spec),
    stopped: stopped ?? before?.document.stopped ?? false,
    applied: appliedWith(before?.document, pending, new Date().toISOString()),
  });
  const written = await store.compareAndSet(SPEC_KEY, before?.revision ?? 0, document);
  if (written.ok) return;
  // The agent that led a moment ago may have written the same manifest.
  if (written.current !== null && isSameManifest(written.current.value as ClusterDocument, pending))
    return;
  if (before !== null) await recallDatanodes(shards, document, before.document);
  throw conflict();
}

/** Marks the cluster as stopped or started. A change in progress rests while it is stopped. */
export async function setStopped({ view, store }: Keepers, stopped: boolean): Promise<void> {
  const { revision, document } = view.cluster!;
  if (document.stopped === stopped) return;
  refuseIfLost(view.lockOut);
  if (!(await store.compareAndSet(SPEC_KEY, revision, { ...document, stopped })).ok)
    throw conflict();
}
