/** What the command line and the leading agent both have to know about a change. */
import { lacking, requireRelease } from '../contract/release.ts';
import { asNewCluster, compareSpecs, keepChoices } from '../decide/cluster/compare.ts';
import { editCluster, readSpec, settledSpec } from '../decide/cluster/edit.ts';
import { withShownConsistency } from '../decide/cluster/consistency.ts';
import { keepPoolModes } from '../decide/cluster/pgbouncer.ts';
import { withAgentPorts } from '../decide/cluster/ports.ts';
import { diffSpecs } from '../manifest/diff.ts';
import type { ClusterDocument, StatusDocument } from '../model/api.ts';
import { withBackup } from '../decide/cluster/add-backup.ts';
import { withDatabase } from '../decide/cluster/add-database.ts';
import type { Change, Edited } from '../model/change.ts';
import { isGroupKey, type ClusterSpec } from '../model/spec.ts';
import { volumesOf } from '../contract/volumes.ts';
import { PgorbitError } from '../system/errors.ts';
import { randomUUID } from 'node:crypto';
import type { ChangeRequest } from './api/calls/change.ts';

/** The agents whose release matters. A dead host must not prevent the change that removes it. */
const answering = ({ agents }: StatusDocument): StatusDocument['agents'] =>
  agents.filter(({ state }) => state !== 'unreachable');

/** Throws `older-release`, which names the hosts. */
export const requireChanges = (status: StatusDocument): void =>
  requireRelease(answering(status), 'changes', 'changing the cluster');

export const knowsChanges = (status: StatusDocument): boolean =>
  lacking(answering(status), 'changes').length === 0;

/** Whether every agent that a request may pass through accepts its field `yes`. */
export const knowsConsent = (status: StatusDocument): boolean =>
  lacking(answering(status), 'consent-to-losses').every(({ release }) => release === null);

/** Throws `older-release`, which names the hosts. */
export const requireConsentKnown = (status: StatusDocument, what: string): void =>
  requireRelease(answering(status), 'consent-to-losses', what);

export interface Wanted extends Edited {
  manifest: string;
  spec: ClusterSpec;
  changes: Change[];
}

/** The manifest that `request` asks for, and how it differs from the one in force. Pure. */
export function wantedBy(
  request: ChangeRequest,
  document: ClusterDocument | null,
  status: StatusDocument,
): Wanted {
  const { manifest, spec: written, ...edited } = manifestOf(request, document, status);
  const { edit } = request;
  const before = withAgentPorts(document?.spec ?? null, status.agents);
  const spec =
    before === null
      ? asNewCluster(written)
      : keepChoices(before, keepPoolModes(before, written, manifest), status.agents, status);
  const changes =
    before !== null && edit?.kind === 'replace-host'
      ? changesOfMachine(before, spec, edit.name)
      : compareSpecs(
          before && withShownConsistency(before, document!.manifest),
          withShownConsistency(spec, manifest),
          status,
        );
  if (request.spec === undefined) refuseImages(before, spec);
  const keys = changes.flatMap(({ needs, field }) =>
    field === 'workers' ||
    field === 'wal' ||
    (needs === 'restart' && field !== null && isGroupKey(field))
      ? field
      : [],
  );
  return {
    ...edited,
    restarts: [...new Set([...edited.restarts, ...keys])],
    manifest,
    spec: withAgentPorts(structuredClone(spec), status.agents)!,
    changes,
  };
}

/** A host can get another address or port only together with another machine. */
const changesOfMachine = (before: ClusterSpec, after: ClusterSpec, host: string): Change[] =>
  diffSpecs(before, after)
    .filter(({ kind, name }) => kind === 'host' && name === host)
    .map((change) => ({ ...change, refused: null }));

function manifestOf(
  { edit, database, backup, manifest, spec, baseDir = '/' }: ChangeRequest,
  document: ClusterDocument | null,
  status: StatusDocument,
): Omit<Wanted, 'changes'> {
  const nothing = { added: [], removed: [], restarts: [] };
  if (edit !== undefined && manifest !== undefined)
    throw new PgorbitError('usage', 'a change has either `edit` or `manifest`, not both');
  if (database !== undefined && (edit ?? manifest) !== undefined)
    throw new PgorbitError('usage', 'a change with `database` has neither `edit` nor `manifest`');
  if (backup !== undefined && (edit ?? database ?? manifest) !== undefined)
    throw new PgorbitError(
      'usage',
      'a change with `backup` has no `edit`, `database` or `manifest`',
    );
  if (manifest !== undefined && spec !== undefined) return { ...nothing, manifest, spec };
  if (document === null)
    throw new PgorbitError('operation-failed', `cluster ${status.cluster} is not set up yet`, {
      hint: 'run `pgorbit up` to finish it',
    });
  if (manifest !== undefined)
    return { ...nothing, manifest, spec: readSpec(manifest, baseDir, document.spec) };
  if (database !== undefined) {
    const grown = withDatabase(document, status, database);
    const added = [database.name];
    return { ...nothing, added, manifest: grown, spec: settledSpec(document, grown, baseDir) };
  }
  if (backup !== undefined) {
    const grown = withBackup(document, status, backup);
    return { ...nothing, manifest: grown, spec: settledSpec(document, grown, baseDir) };
  }
  if (edit === undefined) return { ...nothing, manifest: document.manifest, spec: document.spec };
  const { text, ...edited } = editCluster(edit, {
    text: document.manifest,
    spec: document.spec,
    status,
  });
  return { ...edited, manifest: text, spec: settledSpec(document, text, baseDir) };
}

/**
 * The command line creates images, and records them on its machine for `destroy`. Only a storage
 * host creates its own.
 */
function refuseImages(before: ClusterSpec | null, after: ClusterSpec): void {
  for (const { name, traits, size } of volumesOf(after))
    if (traits.isOnMembersMachine && size !== null && size !== before?.volumes[name]?.size)
      throw new PgorbitError(
        'usage',
        `the agents cannot create or grow the image of volume ${name}`,
        {
          hint: 'run `pgorbit up` with this manifest on the machine of the volume',
        },
      );
}

export const newChangeId = (): string => randomUUID().slice(0, 8);

/** The lock expires when the leading agent has seen no renewal for this long. */
export const LOCK_EXPIRY_MS = 15_000;
