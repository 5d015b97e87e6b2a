/** The installations of PostgreSQL that this host's members use. During an upgrade there are two. */
import { engineOfCluster, recordEngine, type Chooser } from '../../engine/builds/chosen.ts';
import { buildOf, type Engine } from '../../engine/find.ts';
import type { EngineSpec } from '../../model/spec.ts';
import { engineOf } from '../../model/upgrade.ts';
import type { ClusterView } from '../documents.ts';

interface Known {
  spec: EngineSpec;
  found: Engine;
  build: string | null;
}

export class HostEngines {
  readonly #home: string;
  readonly #host: Chooser & { host: string };
  readonly #known = new Map<string, Known>();

  constructor({ home, cluster, host }: Chooser & { host: string }) {
    this.#host = { home, cluster, host };
    this.#home = home;
  }

  /** Null until find() has found it. */
  known(spec: EngineSpec): Engine | null {
    return this.#known.get(keyOf(spec))?.found ?? null;
  }

  async find(spec: EngineSpec): Promise<Engine> {
    const known = this.known(spec);
    if (known !== null) return known;
    const found = await engineOfCluster(spec, this.#host);
    await recordEngine(found, this.#host);
    this.#known.set(keyOf(spec), { spec, found, build: await buildOf(found, this.#home) });
    return found;
  }

  /**
   * Forgets all but the `wanted` installations, and checks whether these were updated.
   * @returns the releases that have changed
   */
  async refresh(wanted: readonly EngineSpec[]): Promise<{ from: string; to: string }[]> {
    const changed = [];
    for (const [key, known] of this.#known) {
      if (!wanted.some((spec) => keyOf(spec) === key)) {
        this.#known.delete(key);
        continue;
      }
      const build = await buildOf(known.found, this.#home);
      if (build === null || build === known.build) continue;
      const found = await engineOfCluster(
        { ...known.spec, version: known.found.major },
        this.#host,
      );
      this.#known.set(key, { ...known, found, build });
      changed.push({ from: known.found.version, to: found.version });
    }
    return changed;
  }
}

const keyOf = (spec: EngineSpec): string =>
  JSON.stringify(Object.entries(spec).sort(([a], [b]) => a.localeCompare(b)));

/** The lowest major version among the groups; null while that is not known. */
export function oldestMajor({ cluster, groups }: ClusterView): number | null {
  if (cluster === null) return null;
  const { spec } = cluster.document;
  const engines = [
    spec.engine,
    ...[...groups.values()].map(({ record }) => engineOf(spec, record)),
  ];
  return Math.min(...engines.map(({ version }) => version ?? 0)) || null;
}
