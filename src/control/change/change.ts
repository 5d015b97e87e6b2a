/**
 * How a manifest takes effect, for `up` and for every operation that edits the manifest in force:
 *
 * 1. lock the cluster (`lock.ts`),
 * 2. read the cluster once (`present.ts`),
 * 3. plan the change, a pure function (`plan/change.ts`), and check it against this machine
 *    (`preflight.ts`),
 * 4. apply it: create what is missing on this machine, and give the manifest to the agents by
 *    compare-and-set (`apply.ts`),
 * 5. wait until every member is healthy (`wait.ts`).
 *
 * All checks that can refuse the change are made before step 4.
 */
import type { Current } from '../../decide/cluster/edit.ts';
import { notesOn } from '../../manifest/notes.ts';
import { type ApplyOptions, applyPlan, type ChangeOptions, type Outcome } from './apply.ts';
import { clusterName } from '../cluster.ts';
import { type Control, Deadline, Interrupted } from '../control.ts';
import { checkFounding, withOthersMajor } from '../sites/found-site.ts';
import { withClusterLock } from './lock.ts';
import { ownAddresses } from '../machine/machine.ts';
import { inForce, type Manifest, parseManifest, shownPath } from './manifest.ts';
import { type Plan, planChange } from '../plan/change.ts';
import { preflight } from '../../agent/checks/machine.ts';
import { type Present, readInForce, readPresent, refuseForeign, specInForce } from './present.ts';

/** Enough for every operation except the copying of a large database. */
const DEFAULT_TIMEOUT_MS = 300_000;

/** Changes the cluster to match `manifest`, and returns when every member is healthy. */
export function applyManifest(
  control: Control,
  manifest: Manifest,
  options: ApplyOptions,
): Promise<Outcome> {
  const { cluster } = manifest.spec;
  const read = async () => {
    const present = await readPresent(control, cluster);
    return { present, manifest: inForce(manifest, present.document) };
  };
  return change(control, cluster, read, options);
}

/**
 * Edits the text of the manifest in force and applies the result. The user's own manifest file is
 * updated too, unless the user has edited it since it was last applied. Throws `operation-failed`
 * while no manifest is in force, `agent-unreachable`, and the errors of `edit`.
 * @param cluster the cluster to edit; default: the one selected in `control`
 */
export async function editManifest(
  control: Control,
  options: ChangeOptions,
  edit: (current: Current) => string,
  cluster?: string,
): Promise<Outcome> {
  const name = cluster ?? (await clusterName(control));
  const read = async () => {
    const present = await readInForce(control, name);
    const { document, status, applied } = present;
    const manifest = parseManifest({
      text: edit({ text: document.manifest, spec: document.spec, status }),
      shown: 'the manifest',
      edited: true,
      source: applied?.source ?? null,
      baseDir: applied?.baseDir ?? control.cwd,
    });
    return { present, manifest };
  };
  const outcome = await change(control, name, read, options);
  const { file, changes } = outcome;
  if (file !== null && changes.length > 0) {
    const shown = shownPath(file.path, control.cwd);
    if (file.updated) control.progress.note(`${shown} was changed to match`);
    else
      control.progress.warn(
        `${shown} has been edited since it was applied, or can't be written: it was left alone. Make the same change there, or the next \`pgorbit up ${shown}\` undoes it`,
      );
  }
  return outcome;
}

async function change(
  control: Control,
  cluster: string,
  read: () => Promise<{ present: Present; manifest: Manifest }>,
  options: ApplyOptions,
): Promise<Outcome> {
  const { home, progress, signal } = control;
  const check = async (): Promise<Plan> => {
    const { present, manifest } = await read();
    const plan = await checkChange(control, present, manifest, options);
    progress.done();
    if (plan.changes.length > 0) progress.report({ kind: 'changes', changes: plan.changes });
    return plan;
  };
  progress.step('check');
  if (options.seed?.clusterId === undefined) await refuseForeign(home, cluster);
  if (options.dryRun === true)
    return { changes: (await check()).changes, status: null, file: null };
  return withClusterLock(control, cluster, options.command, async () => {
    const plan = await check();
    if (signal.aborted) throw new Interrupted();
    progress.background = 'Nothing is undone; run `pgorbit up` again to continue.';
    const deadline = new Deadline(control, options.timeoutMs ?? DEFAULT_TIMEOUT_MS);
    return applyPlan(control, plan, options, deadline);
  });
}

/** Plans the change and checks that this machine can carry it out. */
async function checkChange(
  control: Control,
  present: Present,
  manifest: Manifest,
  { invited = [], seed, demo = null }: ApplyOptions,
): Promise<Plan> {
  const { home, env, progress } = control;
  const isNew = specInForce(present) === null;
  const plan = planChange({
    present,
    manifest: isNew
      ? { ...manifest, spec: await withOthersMajor(control, manifest.spec) }
      : manifest,
    invited,
    isOwn: await ownAddresses(
      Object.values(manifest.spec.hosts).map((host) => host.address),
      env,
    ),
  });
  if (plan.idle) return plan;
  const { spec } = plan.manifest;
  const { engine, notes } = await preflight({
    home,
    clusterId: present.file?.clusterId ?? seed?.clusterId ?? null,
    before: plan.before,
    after: spec,
    running: present.running,
    remote: plan.remote,
    mountedLater: [
      ...present.made.images.map((image) => image.path),
      ...(demo === null ? [] : [demo.path]),
    ],
  });
  if (isNew) await checkFounding(control, spec, engine.major);
  // Pin the major version, so that all hosts keep using it even if a newer one is installed later.
  if (spec.engine.bin === null) spec.engine.version = engine.major;
  progress.note(`engine: PostgreSQL ${engine.version} in ${engine.bin}`);
  for (const note of demo === null ? notes : [`volume: ${demo.why}`]) progress.note(note);
  for (const note of notesOn(spec)) progress.note(note);
  return plan;
}
