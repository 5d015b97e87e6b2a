/** Hands a change to the agents, and keeps this machine's files in step with it. */
import { newChangeId, knowsChanges, knowsConsent } from '../../common/change.ts';
import type { StatusDocument } from '../../model/api.ts';
import type { Change, Edited } from '../../model/change.ts';
import type { ClusterSpec } from '../../model/spec.ts';
import { PgorbitError } from '../../system/errors.ts';
import { adminDir, manifestFile } from '../../system/home.ts';
import type { Cluster } from '../../common/client/cluster.ts';
import type { Control } from '../../common/control.ts';
import type { DeclaredReport } from '../../model/declared.ts';
import { readApplied, sha256 } from '../../common/client/admin.ts';
import { ownAuthority } from '../machine/identity.ts';
import { drawSecrets } from '../../engine/accounts.ts';
import { foundSite } from '../sites/found-site.ts';
import { startUnchanged } from './compat.ts';
import { type Manifest, shownPath, updateSource } from './manifest.ts';
import type { Preview } from './preview.ts';
import { type Beginnings, noteApplied } from './prepare.ts';
import type { ChangePlan, ChangeRequest, Founding } from '../../common/api/calls/change.ts';

/** Allows the hosts their checks, and the leading agent a look into every database. */
export const ASK_MS = 100_000;

export interface ChangeOptions {
  /** False to return as soon as the agents have accepted the change. */
  waits?: boolean;
  /**
   * The command that makes the change, such as `add replica`. It is shown to other processes that
   * find the cluster locked.
   */
  command: string;
  /** Whether to restart members, one at a time, if a changed setting requires it. Default: true. */
  restart?: boolean;
  /** Accept a build of PostgreSQL that sorts text in another order. */
  willReindex?: boolean | undefined;
  /** The time limit in milliseconds, used if `Control.timeoutMs` is not set. */
  timeoutMs?: number;
  /**
   * Hosts that will join from another machine, whatever their address is. They get their token
   * afterwards, so the command does not wait for the change to end.
   */
  invited?: readonly string[];
  /**
   * Called when the plan has been shown, before anything is changed. Throws to prevent that.
   * @param losses what the change gives up, of which the user has been warned
   * @returns whether the user has said yes, without which losses are refused
   */
  confirm?: (losses: readonly string[]) => Promise<boolean>;
  /** Do not replace the authority, even if a removed host knew its key. */
  keepAuthority?: boolean;
  /** Report the planned changes without making them. */
  dryRun?: boolean;
}

export interface ApplyOptions extends ChangeOptions, Beginnings {
  /** Report how the hosts on other machines join the cluster, and wait until they have joined. */
  awaitHosts?: boolean;
}

export interface Outcome extends Edited {
  changes: Change[];
  /** Null for a dry run. */
  status: StatusDocument | null;
  /** Only for a dry run. */
  declared?: DeclaredReport[];
  /** Only for a dry run. */
  preview?: Preview;
}

/**
 * Sends the request to the agents, which from then on carry it out by themselves. Throws
 * `state-conflict` if the cluster was changed since it was read, and what the agents refuse with.
 * @returns their plan. Its id is null if there is no change to follow.
 */
export async function handOver(
  control: Control,
  cluster: Cluster,
  manifest: Manifest,
  { yes, ...request }: ChangeRequest,
  { seed }: Beginnings,
): Promise<ChangePlan> {
  const { signal } = control;
  const { revision, document } = await cluster.call('GET /v1/cluster', {}, { signal });
  if (document !== null && document.id !== cluster.file.clusterId)
    throw new PgorbitError('other-cluster', `the agents run another cluster (id ${document.id})`);
  const status = await cluster.status();
  if (document !== null && !knowsChanges(status))
    return startUnchanged(cluster, request, { revision, document }, status);
  const authority = await ownAuthority(adminDir(control.home, cluster.name));
  const founding: Founding = authority === null ? {} : { authority };
  if (document === null)
    Object.assign(
      founding,
      manifest.spec.standbyOf === undefined
        ? { secrets: seed?.secrets ?? drawSecrets() }
        : await foundSite(control, manifest.spec, cluster.file),
    );
  // This machine's copy of the manifest may be outdated, so it only serves a new cluster.
  const isWhole =
    (request.edit ?? request.database ?? request.backup) === undefined &&
    (manifest.copy !== true || document === null);
  const whole = isWhole && { manifest: manifest.text, spec: withOwnPorts(manifest.spec, cluster) };
  return cluster.call(
    'POST /v1/change',
    {
      ...request,
      ...whole,
      ...(yes && knowsConsent(status) && { yes }),
      id: newChangeId(),
      founding,
    },
    { timeoutMs: ASK_MS },
  );
}

/** The agents of new hosts have got their ports from this machine. */
function withOwnPorts(wanted: ClusterSpec, { file }: Cluster): ClusterSpec {
  const spec = structuredClone(wanted);
  for (const { host, port } of file.agents) if (spec.hosts[host]) spec.hosts[host].port = port;
  return spec;
}

/**
 * Records `text` as this machine's manifest. The result of an edit, also of one on another machine,
 * goes into the user's own file too, unless the user has edited that since it was last applied.
 */
export async function record(
  control: Control,
  manifest: Manifest,
  text: string,
  inForce: ClusterSpec,
): Promise<void> {
  const { home, progress, cwd } = control;
  const applied = await readApplied(home, inForce.cluster);
  const isEdit =
    (manifest.edited ?? manifest.copy) === true &&
    applied !== null &&
    applied.sha256 !== sha256(text);
  const file = isEdit ? await updateSource(applied, text) : null;
  const isCurrent = await noteApplied(home, { ...manifest, text }, inForce);
  const copy = manifestFile(home, inForce.cluster);
  const isChange = applied?.sha256 !== sha256(text);
  const files = [
    ...(file === null ? [] : [file]),
    ...(!isCurrent && isChange && file?.path !== copy ? [{ path: copy, updated: false }] : []),
  ];
  for (const { path, updated } of files) {
    const shown = shownPath(path, cwd);
    if (updated) progress.note(`${shown} was changed to match`);
    else
      progress.warn(
        `${shown} has been edited since it was applied, or can't be written: it was left alone. Make the same change there, or the next \`pgorbit up ${shown}\` undoes it`,
      );
  }
}
