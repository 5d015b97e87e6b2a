/**
 * Keeps a standby site that is detached from acting on the systems with which its source works. The
 * members of a group admit no clients from before its promotion until the site's document says that
 * the group is cut off.
 */
import { disconnect } from '../../backup/copy/reconnect.ts';
import { changeDocument } from '../../consensus/change.ts';
import { SITE_KEY } from '../../consensus/store.ts';
import type { Links } from '../../model/report.ts';
import type { SiteDocument } from '../../model/site.ts';
import { primaryOf } from '../host/distributed.ts';
import type { KeeperOptions } from './options.ts';

/** Works in the leading agent. No group waits for another one. */
export class SiteCutter {
  readonly #options: KeeperOptions;
  readonly #links = new Map<string, Links>();
  readonly #errors = new Map<string, unknown>();
  readonly #running = new Set<string>();

  constructor(options: KeeperOptions) {
    this.#options = options;
  }

  /** What has been cut off; null if another agent has done some of that. */
  get links(): Links | null {
    if (this.#options.view.groups.keys().some((group) => !this.#links.has(group))) return null;
    const all = (kind: keyof Links): string[] => [
      ...new Set(this.#links.values().flatMap((one) => one[kind] ?? [])),
    ];
    return {
      subscriptions: all('subscriptions'),
      servers: all('servers'),
      unreached: all('unreached'),
    };
  }

  /** Why the last attempt at a group has failed; undefined if none has. */
  get error(): unknown {
    return this.#errors.values().next().value;
  }

  forget(): void {
    this.#links.clear();
    this.#errors.clear();
  }

  /** Begins with each group that has its primary. */
  look(): void {
    const { view } = this.#options;
    for (const [group, { record }] of view.groups)
      if (record.primary !== null && !record.standbySite && !this.#running.has(group))
        if (view.awaitsCutOff(group) || view.groups.keys().every((one) => !view.awaitsCutOff(one)))
          void this.#cutOff(group);
  }

  async #cutOff(group: string): Promise<void> {
    const { view, store, ca, log, onNews } = this.#options;
    this.#running.add(group);
    try {
      if (view.awaitsCutOff(group))
        this.#links.set(group, await disconnect(primaryOf({ view, ca: ca() }, group)));
      await changeDocument<SiteDocument>(store, SITE_KEY, (site) => {
        if (!site?.isDetached) return site;
        const done = new Set(site.cutOffGroups).add(group);
        return done.isSupersetOf(view.groups) ? null : { ...site, cutOffGroups: [...done] };
      });
      this.#errors.delete(group);
      onNews();
    } catch (error) {
      if (!this.#errors.has(group))
        log.warn({ err: error, group }, 'the group could not be cut off from other systems');
      this.#errors.set(group, error);
    } finally {
      this.#running.delete(group);
    }
  }
}
