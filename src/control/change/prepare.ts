/**
 * What only this machine can do for a change: it checks for and starts the agents that do not run,
 * and creates their certificates and the volumes. Every step can be repeated.
 */
import { isDeepStrictEqual } from 'node:util';
import { checkMachine, refuseAll } from '../../common/checks/machine.ts';
import { volumesHere } from '../../common/storage.ts';
import { stopAgent } from '../../common/process/launch.ts';
import { preloadSigner } from '../../common/identity/signer.ts';
import { refuseTrustingRules } from '../../decide/cluster/pgbouncer.ts';
import { engineOfCluster, recordEngine } from '../../engine/builds/chosen.ts';
import { trustFromStart } from '../../common/identity/own-root.ts';
import { refuseOpenMembers } from '../../manifest/access.ts';
import { notesOn } from '../../manifest/notes.ts';
import type { ClusterSpec, SecretsDocument } from '../../model/spec.ts';
import { allEnded } from '../../system/all-ended.ts';
import { PgorbitError } from '../../system/errors.ts';
import { agentDir, manifestFile } from '../../system/home.ts';
import { refuseHalfAdopted } from '../adopt/note.ts';
import { isHalfRestored } from '../backup/restoring.ts';
import { type Control, Interrupted } from '../../common/control.ts';
import { sha256, writeApplied, writeCluster, writeManifest } from '../../common/client/admin.ts';
import { chooseAgents, startAgents } from '../machine/agents.ts';
import { clearDestroyMark } from '../machine/destroy.ts';
import { certifyAgents } from '../machine/identity.ts';
import { makeVolumes, noteVolumes } from '../machine/volumes.ts';
import type { Plan } from '../plan/change.ts';
import { checkFounding } from '../sites/found-site.ts';
import { refuseHalfRescued } from '../sites/rescue-file.ts';
import type { DemoVolume } from './demo.ts';
import type { TakeOver } from './take-over.ts';
import type { Manifest } from './manifest.ts';
import type { ClusterFile } from '../../contract/home.ts';
import { hostPort } from '../../system/host-port.ts';

const PORT_TRIES = 3;

/** What a new cluster begins with. */
export interface Beginnings {
  /** How to create the volume of the demo cluster; set only for its first `up`. */
  demo?: DemoVolume | null;
  /** Set for a new cluster whose first member already has data. */
  seed?: Seed;
  /** Set for a new cluster that continues with the images of a lost one on Ceph. */
  takeOver?: TakeOver | undefined;
}

/**
 * The existing data that a new cluster starts with: a restored backup, or the data of a detached
 * member.
 */
interface Seed {
  /** The PostgreSQL accounts that exist in the data, or will be created there. */
  secrets: SecretsDocument;
  /**
   * The cluster id in the marker file of the data. If it is absent, `prepare` creates and marks the
   * data.
   */
  clusterId?: string;
  /** The cluster from which the data come. */
  origin?: string;
  /** Called before anything is created. */
  begin?: () => Promise<void>;
  /** Creates the data. Called before the agents get the manifest. */
  prepare?: (clusterId: string) => Promise<void>;
}

/**
 * Checks this machine, unless its agents can do that themselves.
 * @returns notes for the user
 */
export async function checkHere(
  control: Control,
  { present, manifest: { spec }, before, remote, selfSufficient }: Plan,
  { seed, demo = null, takeOver }: Beginnings,
): Promise<string[]> {
  if (selfSufficient) return [];
  // A new cluster needs certificates next.
  if (present.file === null) preloadSigner();
  // Nobody can edit the manifest of a promoted member before it is in force.
  const isInherited = seed?.clusterId !== undefined;
  if (before === null && !isInherited) refuseTrustingRules(null, spec);
  // A rescue goes on, and its groups are degraded.
  if (before === null && !isInherited && seed?.origin === undefined) refuseOpenMembers(null, spec);
  const hosts = Object.keys(spec.hosts).filter((host) => !remote.includes(host));
  const checked = await checkMachine({
    home: control.home,
    clusterId: present.file?.clusterId ?? seed?.clusterId ?? null,
    origin: before === null ? (seed?.origin ?? spec.standbyOf) : undefined,
    takesOver: takeOver !== undefined,
    isInherited,
    before,
    after: spec,
    hosts,
    neighbours: hosts,
    running: present.running,
    volumes: volumesHere(spec, remote),
    mountedLater: [...present.made.images, ...(demo === null ? [] : [demo])].map(
      ({ path }) => path,
    ),
  });
  const { problems, notes, major } = checked;
  refuseAll(problems);
  if (before === null) {
    trustFromStart(null, spec, [checked]);
    await takeOver?.check();
    await checkFounding(control, spec, major!);
    // Pin the major version, so that all hosts keep using it even if a newer one is installed later.
    if (spec.engine.bin === null) spec.engine.version = major;
  }
  return [...(demo === null ? notes : [notes[0]!, `volume: ${demo.why}`]), ...notesOn(spec)];
}

/** Creates what is missing on this machine, and returns when its agents run. */
export async function prepareHere(
  control: Control,
  plan: Plan,
  options: Beginnings,
): Promise<void> {
  const { home, progress, signal } = control;
  const { spec } = plan.manifest;
  const { seed } = options;
  const step = (text: string): void => {
    if (signal.aborted) throw new Interrupted();
    // An edit finds all this in place.
    if (plan.manifest.edited !== true) progress.step(text);
  };
  if (seed?.begin === undefined && (await isHalfRestored(home, spec.cluster)))
    throw new PgorbitError('unsafe', `cluster ${spec.cluster} is only half restored`, {
      hint: 'run `pgorbit restore` again, or `pgorbit destroy`',
    });
  if (plan.before === null && seed?.secrets.adoption === undefined)
    await refuseHalfAdopted(home, spec.cluster);
  if (plan.before === null && seed?.clusterId === undefined)
    await refuseHalfRescued(home, spec.cluster);
  await seed?.begin?.();
  step('identity');
  let file = await settle(control, plan, options, plan.present.file);
  let changed = await certifyAgents(control, file, plan.before !== null);
  if (plan.before === null && (seed !== undefined || spec.standbyOf !== undefined)) {
    const cluster = seed?.origin ?? spec.standbyOf ?? spec.cluster;
    const engine = await engineOfCluster(spec.engine, { home, cluster });
    for (const { host } of file.agents)
      await recordEngine(engine, { home, cluster: spec.cluster, host });
  }
  step('volumes');
  await makeVolumes(control, spec.cluster, plan.before);
  if (plan.before === null) await options.takeOver?.images(file.clusterId);
  // Without a manifest, an agent leaves the data alone, so it can load while they are written. If it
  // fails, or dies during a long restore, it is started again below.
  if (seed?.prepare !== undefined)
    [, changed] = await allEnded([
      seed.prepare(file.clusterId),
      startAgents(control, file, changed).then(
        () => [],
        () => changed,
      ),
    ]);
  step(file.agents.length === 1 ? 'agent' : `${file.agents.length} agents`);
  for (let left = PORT_TRIES; ; left -= 1) {
    try {
      await startAgents(control, file, changed);
      break;
    } catch (error) {
      // Another program may have taken a port since it was chosen. The agents may use other ports
      // as long as no manifest is in force.
      const again = plan.before === null ? await settle(control, plan, options, file) : file;
      if (left === 0 || isDeepStrictEqual(again, file)) throw error;
      file = again;
      changed = await certifyAgents(control, file);
    }
  }
  progress.done(
    file.agents
      .map((agent) => `${agent.host} on ${hostPort(agent.address, agent.port)}`)
      .join(', '),
  );
}

/**
 * Chooses the agents and the id of the cluster, and records them together with the volumes that
 * will be created outside PGORBIT_HOME. cluster.json is written last: if it exists, the other files
 * are complete.
 * @param known the cluster file of an earlier attempt
 */
async function settle(
  { home }: Control,
  { manifest, before, remote, present }: Plan,
  { seed, demo = null }: Beginnings,
  known: ClusterFile | null,
): Promise<ClusterFile> {
  const { spec } = manifest;
  const file = await chooseAgents(home, { known, before, spec, remote }, seed?.clusterId);
  // The agent of a host whose removal is complete must not be started again.
  file.agents = file.agents.filter(
    ({ host }) =>
      Object.hasOwn(spec.hosts, host) ||
      (present.hosts?.agents.some((one) => one.host === host) ?? true),
  );
  if (known === null) await clearDestroyMark(home, spec.cluster);
  await noteVolumes(home, spec, remote, demo);
  if (before === null) await noteApplied(home, manifest, null);
  if (!isDeepStrictEqual(file, known)) await writeCluster(home, file);
  for (const { host } of known?.agents ?? [])
    if (!file.agents.some((agent) => agent.host === host))
      await stopAgent(agentDir(home, spec.cluster, host));
  return file;
}

/**
 * Records the manifest on this machine, together with the spec in force.
 * @returns false if the copy of the manifest has edits that were not applied, and was left alone
 */
export async function noteApplied(
  home: string,
  { text, source, baseDir, copy, edited, spec: { cluster } }: Manifest,
  spec: ClusterSpec | null,
): Promise<boolean> {
  // A file that a person has applied stays as it is, even if the change has failed.
  const isGiven = source === manifestFile(home, cluster) && !copy && !edited;
  if (!isGiven) return writeManifest(home, cluster, text, { source, baseDir, spec });
  await writeApplied(home, cluster, { source, baseDir, sha256: sha256(text), spec });
  return true;
}
