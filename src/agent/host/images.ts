/** The images that this host stores for the members of network volumes. */
import { randomUUID } from 'node:crypto';
import { join } from 'node:path';
import type {
  ImageAnswer,
  ImageExport,
  ImageOwner,
  ImageRequest,
  ImageState,
} from '../../model/images.ts';
import { volumeNamed } from '../../contract/volumes.ts';
import { exists } from '../../system/durable.ts';
import { PgorbitError } from '../../system/errors.ts';
import { agentDir, volumeMemberDir } from '../../system/home.ts';
import { sleep } from '../../system/lifecycle.ts';
import { endIdleExporters, exportsDir } from '../../volume/network/exporter.ts';
import { ImageKeeper, type Roster } from '../../volume/network/keeper.ts';
import { IMAGE_FILE, openShelf } from '../../volume/network/shelf.ts';
import { readSpace } from '../../volume/space.ts';
import type { Volume } from '../../volume/volume.ts';
import { issueExportKey } from '../../common/identity/export-key.ts';
import { findPort } from '../../common/checks/ports.ts';
import type { HostOptions } from './options.ts';
import type { HostVolumes } from './volumes.ts';

/** The port that is registered for NBD. Each exporter takes the first free one from there on. */
const FIRST_PORT = 10_809;
const START_MS = 2_000;
const BIND_MS = 2_000;
const HALT_MS = 120_000;

export interface HostImagesOptions extends Pick<HostOptions, 'home' | 'cluster' | 'host' | 'view'> {
  volumes: HostVolumes;
  /** Whether the agent's documents are at least as new as before it was started. */
  current: () => boolean;
}

interface Kept {
  volume: Volume;
  keeper: ImageKeeper;
}

export class HostImages {
  readonly #options: HostImagesOptions;
  readonly #kept = new Map<string, Kept>();
  /** When each port was last given to an exporter, which may not be listening yet. */
  readonly #handedOut = new Map<number, number>();
  readonly #nextKeys = new Map<string, Promise<string>>();

  constructor(options: HostImagesOptions) {
    this.#options = options;
  }

  async look(caller: string, { group, member }: ImageOwner): Promise<ImageState> {
    // When a cluster starts, the members' agents may be a little ahead of this one.
    for (let left = START_MS; left > 0 && !this.#options.current(); left -= 50) await sleep(50);
    const { volume, keeper } = await this.#open(group);
    const dir = volumeMemberDir(volume.path, this.#options.cluster, group, member);
    return {
      ...(await keeper.look(caller, member)),
      dir,
      isDeleted: !(await exists(join(dir, IMAGE_FILE))),
      clones: volume.driver !== 'copy',
      space: await readSpace(volume.path),
    };
  }

  async serve(caller: string, request: ImageRequest, address: string): Promise<ImageAnswer> {
    const { keeper } = await this.#open(request.group);
    const granted = await keeper.serve(caller, request, address);
    return { ...(await this.look(caller, request)), export: granted };
  }

  async tidyUp(): Promise<void> {
    for (const group of this.#options.view.groups.keys()) {
      const kept = await this.#open(group).catch(() => null);
      await kept?.keeper.tidyUp();
    }
  }

  /**
   * Called when the agent stops together with its members. The members of other hosts keep their
   * exporters; if the whole cluster is stopped, this waits for them to shut down.
   */
  halt(): Promise<void> {
    const { view, home, cluster, host } = this.#options;
    const isStopped = view.cluster?.document.stopped === true;
    return endIdleExporters(exportsDir(agentDir(home, cluster, host)), isStopped ? HALT_MS : 0);
  }

  async #open(group: string): Promise<Kept> {
    const { view, host, home, cluster, volumes, current } = this.#options;
    const document = view.cluster?.document;
    if (document === undefined || !current() || view.obstacle(group) !== null)
      throw new PgorbitError(
        'host-unreachable',
        'its agent has not heard from a leading agent yet',
      );
    const spec = document.spec.groups[group] ?? document.leaving?.[group];
    if (spec?.volume == null || volumeNamed(document.spec, spec.volume)?.host !== host)
      throw new PgorbitError('permission', `host ${host} stores no images of group ${group}`);
    const volume = await volumes.open(spec.volume);
    await volumes.requireImages(spec.volume);
    let kept = this.#kept.get(group);
    if (kept?.volume !== volume) {
      const shelf = openShelf({
        volume,
        owner: { cluster, clusterId: document.id, group },
        exports: join(exportsDir(agentDir(home, cluster, host)), group),
        newExport: (address) => this.#newExport(address),
      });
      const roster = (): Roster => this.#rosterOf(group);
      kept = { volume, keeper: new ImageKeeper({ shelf, roster, run: randomUUID() }) };
      this.#kept.set(group, kept);
    }
    return kept;
  }

  #rosterOf(group: string): Roster {
    const { groups, cluster } = this.#options.view;
    const record = groups.get(group)?.record;
    return {
      term: record?.term ?? 0,
      hostOf: (member) => record?.members[member]?.host,
      has: (host) => cluster === null || Object.hasOwn(cluster.document.spec.hosts, host),
    };
  }

  async #newExport(address: string): Promise<ImageExport> {
    const key = await this.#takeKey(address);
    return { address, port: await this.#freePort(address), key };
  }

  /** The next key is made in advance, because clients wait during a failover. */
  async #takeKey(address: string): Promise<string> {
    const taken = this.#nextKeys.get(address) ?? issueExportKey(address);
    const next = taken.then(() => issueExportKey(address));
    next.catch(() => this.#nextKeys.delete(address));
    this.#nextKeys.set(address, next);
    return taken;
  }

  async #freePort(address: string): Promise<number> {
    const recent = (): number[] =>
      [...this.#handedOut].flatMap(([port, at]) => (performance.now() - at < BIND_MS ? port : []));
    for (;;) {
      const port = await findPort({ address, from: FIRST_PORT, except: recent(), exactly: false });
      if (port === null) throw new PgorbitError('port-in-use', `${address} has no free port`);
      if (recent().includes(port)) continue;
      this.#handedOut.set(port, performance.now());
      return port;
    }
  }
}
