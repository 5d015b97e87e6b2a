/** A group with its hosts, for the tests of what may fail. */
import { Scene } from '../../../decide/group/testing/build.ts';
import type { Outlook } from '../../../model/live.ts';
import type { StoredVolume } from '../../../model/spec.ts';
import { outlookOf, type Surroundings } from '../outlook.ts';

export type Kind = 'quorum' | 'async' | 'volume' | 'network';

/** Member nX runs on the control host hX, which is a machine of its own. */
export class Cluster extends Scene {
  readonly agents: Surroundings['agents'][number][] = [];
  readonly hosts: Surroundings['cluster']['hosts'] = {};
  readonly volumes: Record<string, StoredVolume> = {};
  routers: Surroundings['routers'] = [];

  constructor(kind: Kind, size = 3) {
    const names = Array.from({ length: size }, (_, index) => `n${index + 1}`);
    super(names);
    for (const name of names) {
      const host = name.replace('n', 'h');
      this.member(name).host = this.spec.members[name]!.host = host;
      this.addHost(host, true);
    }
    if (kind === 'network') this.addHost('store', false);
    const volume = { name: 'main', path: '/v', driver: 'auto', size: null } as const;
    if (kind === 'quorum' || kind === 'async')
      Object.assign(this.spec, {
        storage: 'local',
        volume: null,
        commit: kind,
        isCommitChosen: true,
      });
    else this.volumes['main'] = kind === 'network' ? { ...volume, host: 'store' } : volume;
    if (kind === 'quorum') this.record!.voters = names;
    this.witness(...names.slice(1));
  }

  addHost(host: string, voter: boolean): void {
    this.agents.push({ host, voter, state: 'follower' });
    this.hosts[host] = { name: host, address: `10.0.0.${this.agents.length}`, port: null };
  }

  get around(): Surroundings {
    const { agents, hosts, volumes, routers } = this;
    const cluster = { hosts, volumes, groups: { main: this.spec } };
    return { cluster, agents, routers, ipOf: (address) => address };
  }

  get outlook(): Outlook {
    return outlookOf(this.context(), this.around);
  }

  /** The successor, then each host with its risks. */
  get told(): string {
    const { successor, hosts } = this.outlook;
    return [
      successor ?? 'nobody',
      ...hosts.map(({ host, risks }) => [host, ...risks].join(' ')),
    ].join(', ');
  }
}
