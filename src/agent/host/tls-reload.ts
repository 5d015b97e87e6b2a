/** Passes a new certificate or new authorities on to this host's processes. */
import type { HostMembers } from './members.ts';
import type { Services } from './services.ts';

export class TlsReload {
  readonly #members: HostMembers;
  readonly #services: Services;
  /** How many calls of request() have not reached all runners yet. */
  #requests = 0;

  constructor(members: HostMembers, services: Services) {
    this.#members = members;
    this.#services = services;
  }

  async request(): Promise<void> {
    this.#requests += 1;
    const all = [this.#members, ...Object.values(this.#services)];
    await Promise.all(all.map((one) => one.update())).finally(() => (this.#requests -= 1));
  }

  /** Names the running members and routers that may still use the former ones. */
  pending(): string[] {
    if (this.#requests > 0) return ['the agent'];
    const routers = this.#services.routers.runners().flatMap((one) => one.pendingReload() ?? []);
    return [...this.#members.pendingReloads(), ...routers];
  }
}
