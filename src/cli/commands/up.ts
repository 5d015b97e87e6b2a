import { dirname, join, resolve } from 'node:path';
import { readFile, stat } from '../../system/paths/fs.ts';
import {
  editedManifest,
  listClusters,
  readApplied,
  readCluster,
  readManifest,
} from '../../common/client/admin.ts';
import type { Outcome } from '../../control/change/apply.ts';
import { applyManifest } from '../../control/change/change.ts';
import { chooseDemoVolume, DEMO, demoInput } from '../../control/change/demo.ts';
import { takingOver, type TakeOver } from '../../control/change/take-over.ts';
import { finishDestroys } from '../../control/machine/destroy.ts';
import {
  decodeInput,
  parseManifest,
  shownPath,
  unlessEdited,
  type Manifest,
  type ManifestInput,
} from '../../control/change/manifest.ts';
import { refuseOnFormerHost } from '../../control/machine/whole-cluster.ts';
import { replaceAgents } from '../../control/machine/replace-agents.ts';
import { chooseCluster } from '../../common/client/cluster.ts';
import { formatMs } from '../../common/units.ts';
import { endpointUri, withoutPassword } from '../../control/observe/uri.ts';
import { lacking, RELEASE } from '../../contract/release.ts';
import { warnOfEmbedded } from '../../control/builds/exposed.ts';
import { describeDrift, driftIn } from '../../control/observe/declared.ts';
import { renderPreview } from '../print/preview.ts';
import { renderStatements } from '../print/statements.ts';
import type { StatusDocument } from '../../model/api.ts';
import { errnoOf, PgorbitError } from '../../system/errors.ts';
import { manifestFile } from '../../system/home.ts';
import type { Define } from '../command.ts';
import { confirmChange } from '../confirm.ts';
import { superuserOf } from '../connect.ts';
import type { Context } from '../context.ts';
import { MOST_BYTES } from '../../manifest/bounded.ts';
import { joinedAgents, startJoined } from '../start-agents.ts';
import { warnOfLogout } from '../logout.ts';
import { renderWelcome } from '../print/welcome.ts';
import { onlyFollows } from '../../decide/adoption/view.ts';
import { clientGroups } from '../../decide/cluster/names.ts';
import { requireRights } from '../../common/client/joined.ts';

interface Options {
  dryRun?: boolean;
  restart?: boolean;
  willReindex?: boolean;
  takeOver?: boolean;
  force?: boolean;
  yes?: boolean;
}

const DEFAULT_FILE = 'pgorbit.yaml';

export const define: Define = (command) => {
  command
    .argument(
      '[manifest]',
      `the manifest (default: ./${DEFAULT_FILE}, or else the manifest of the existing cluster, or else a demo)`,
    )
    .option('--dry-run', 'print what would change, and change nothing')
    .option(
      '-y, --yes',
      'confirm a change that deletes a standby, ends backups, or lowers `commit`',
    )
    .option('--no-restart', 'do not restart members if a changed setting requires it')
    .option('--will-reindex', 'accept a build of PostgreSQL that sorts text in another order')
    .option('--take-over', 'continue with the images on Ceph of a cluster whose machines are lost')
    .option('--force', 'with --take-over: also if its primary is still alive');
  command.example('pgorbit up\npgorbit up shop.yaml --dry-run');
  command.run<Options>(async (context, [operand], options) => {
    const started = performance.now();
    const dryRun = options.dryRun === true;
    if (options.force && !options.takeOver)
      throw new PgorbitError('usage', '--force goes only with --take-over', {
        hint: 'leave it out',
      });
    const requireRemoved = dryRun ? null : await finishDestroys(context);
    const file = operand ?? (await defaultFile(context));
    const joined = file === undefined ? await joinedAgents(context) : [];
    for (const { cluster } of joined) requireRemoved?.(cluster);
    if (joined.length > 0 && !(await startJoined(context, joined, dryRun))) return;
    const { input, demo } = await chooseInput(context, file);
    if (operand === undefined && file !== undefined) context.progress.note(`manifest: ${file}`);
    const parsed = parseManifest(input);
    const { cluster } = parsed.spec;
    requireRemoved?.(cluster);
    const manifest = operand === undefined ? await unlessEdited(context.home, parsed) : parsed;
    if (context.wantedCluster !== undefined && context.wantedCluster !== cluster) {
      throw new PgorbitError(
        'other-cluster',
        `${input.shown} describes the cluster ${cluster}, not ${context.wantedCluster}`,
        { hint: 'leave out --cluster and PGORBIT_CLUSTER, or name the right manifest' },
      );
    }
    await refuseOnFormerHost(context, cluster);
    await replaceAgents(context, cluster, { dryRun });
    await requireRights(context, cluster);
    const apply = async (wanted: Manifest, takeOver?: TakeOver): Promise<Outcome> =>
      applyManifest(context, wanted, {
        command: 'up',
        dryRun,
        restart: options.restart !== false,
        willReindex: options.willReindex,
        confirm: (losses) => confirmChange(context, options, losses),
        takeOver,
        demo: demo ? await chooseDemoVolume(context.home) : null,
        awaitHosts: true,
      });
    const outcome = await (options.takeOver
      ? takingOver(context, manifest, options.force === true, apply)
      : apply(manifest));
    const { status, changes, declared = [], preview } = outcome;
    if (status === null) {
      const statements = declared.flatMap((one) => one.statements);
      const drift = declared.flatMap(driftIn);
      for (const one of drift) context.progress.warn(describeDrift(one));
      context.out.text(renderPreview(preview!, options.restart !== false));
      context.out.text(renderStatements(statements));
      if (changes.length + statements.length + drift.length + preview!.members.length === 0)
        context.out.text(`Cluster ${cluster} is what the manifest asks for: nothing to change.\n`);
      return context.out.document({
        cluster,
        dryRun: true,
        changes,
        ...preview,
        ...(declared.length > 0 && { statements, drift }),
      });
    }
    const older = lacking(status.agents, 'everything').filter(({ release }) => release !== null);
    if (older.length > 0)
      context.progress.warn(
        `${older.map(({ host }) => host).join(', ')} must still be upgraded: install pgorbit ${RELEASE} there, and run \`pgorbit up\``,
      );
    await warnOfEmbedded(context, status);
    await warnOfLogout(context);
    const uris = await showRunning(context, status, started);
    context.out.document({ cluster, changes, status, uris });
  });
};

/** Prints how to connect, and returns the URIs. @param started a time of performance.now() */
export async function showRunning(
  context: Context,
  status: StatusDocument,
  started: number,
): Promise<{ group: string; rw: string | null; ro: string }[]> {
  // Backups do not hold up the command, nor does a repository that fails if the group has another.
  for (const { code, message } of status.groups.flatMap(({ reasons = [] }) => reasons))
    if (code === 'archive-failing' || code === 'backup-problem') context.progress.warn(message);
  const account = await superuserOf(context, status.cluster);
  const uris = clientGroups(status.groups).map((group) => {
    const uri = (endpoint: 'rw' | 'ro'): string =>
      endpointUri(endpoint, group, { account, database: 'postgres' });
    // A standby site accepts no writes.
    return {
      group: group.name,
      rw: onlyFollows(status) ? null : uri('rw'),
      ro: uri('ro'),
    };
  });
  // If the output is not a terminal, it may go to a log, which must not contain the password.
  const hidden = !context.out.isTerminal;
  const shown = hidden
    ? uris.map((one) => ({
        ...one,
        rw: one.rw === null ? null : withoutPassword(one.rw),
        ro: withoutPassword(one.ro),
      }))
    : uris;
  context.out.text(
    renderWelcome(
      { status, took: formatMs(performance.now() - started), uris: shown, hidden },
      context.style,
    ),
  );
  return uris;
}

const defaultFile = ({ cwd }: Context): Promise<string | undefined> =>
  stat(join(cwd, DEFAULT_FILE)).then(
    () => DEFAULT_FILE,
    () => undefined,
  );

/** Selects the manifest. `demo` is true for the first `up` of the demo cluster. */
async function chooseInput(
  context: Context,
  file: string | undefined,
): Promise<{ input: ManifestInput; demo: boolean }> {
  if (file !== undefined) return { input: await readManifestFile(context, file), demo: false };
  const clusters = await listClusters(context.home);
  if (clusters.length === 0 && (context.wantedCluster ?? DEMO) === DEMO) {
    context.progress.note(`manifest: the demo's, kept in ${manifestFile(context.home, DEMO)}`);
    return { input: demoInput(context.home), demo: true };
  }
  const name = chooseCluster(clusters, context.wantedCluster, context.home);
  const [text, applied] = await Promise.all([
    readManifest(context.home, name),
    readApplied(context.home, name),
  ]);
  if (text === null || applied === null) {
    throw new PgorbitError(
      'state-corrupt',
      `the manifest of cluster ${name} is missing in ${context.home}`,
      {
        hint: 'name the manifest: `pgorbit up FILE`',
        cause: await readCluster(context.home, name),
      },
    );
  }
  const copy = manifestFile(context.home, name);
  const own = applied.source ?? copy;
  const isEdited = (await editedManifest(context.home, name)) !== null;
  if (isEdited && own === copy) {
    context.progress.note(`manifest: ${copy}`);
    const input = await readManifestFile(context, copy);
    return { input: { ...input, baseDir: applied.baseDir }, demo: false };
  }
  if (isEdited)
    throw new PgorbitError(
      'unsafe',
      `${copy} has been edited, but it is only a copy: cluster ${name} was made from ${own}`,
      { hint: `make the change in ${own}, delete the copy, and run \`pgorbit up ${own}\`` },
    );
  context.progress.note(
    own === copy
      ? `manifest: ${copy}`
      : `manifest: the one in force; \`pgorbit up ${shownPath(own, context.cwd)}\` applies edits of that file`,
  );
  return {
    input: {
      text,
      shown: `the manifest of cluster ${name}`,
      copy: true,
      source: applied.source,
      baseDir: applied.baseDir,
    },
    demo: false,
  };
}

export async function readManifestFile(context: Context, file: string): Promise<ManifestInput> {
  const path = resolve(context.cwd, file);
  try {
    const found = await stat(path);
    if (found.isDirectory())
      throw new PgorbitError('manifest-unreadable', `${file} is a folder`, {
        hint: `name the file in it: \`pgorbit up ${join(file, DEFAULT_FILE)}\``,
      });
    if (found.size > MOST_BYTES)
      throw new PgorbitError(
        'manifest-unreadable',
        `${file} has ${found.size} bytes: that is too large for a manifest`,
      );
    return decodeInput(await readFile(path), {
      shown: shownPath(path, context.cwd),
      source: path,
      baseDir: dirname(path),
    });
  } catch (cause) {
    if (cause instanceof PgorbitError) throw cause;
    const why = errnoOf(cause) === 'ENOENT' ? 'there is no such file' : (cause as Error).message;
    throw new PgorbitError('manifest-unreadable', `the manifest ${file} can't be read: ${why}`, {
      hint: 'check the path; without one, `pgorbit up` makes a demo cluster',
      cause,
    });
  }
}
