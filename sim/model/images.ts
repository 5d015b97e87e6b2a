/** The simulated counterpart of src/agent/host/images.ts. It runs the real ImageKeeper. */
import type { ImageAnswer, ImageRequest, ImageState } from '../../src/model/images.ts';
import { PgorbitError } from '../../src/system/errors.ts';
import { sleep } from '../../src/system/lifecycle.ts';
import type { ImageKeeper, Roster } from '../../src/volume/network/keeper.ts';
import { IMAGES } from '../world/disks.ts';
import type { ModelAgent } from './agent.ts';
import { shelfOf } from './shelf.ts';

const TIDY_MS = 5_000;
const SPACE = { total: 1e12, free: 1e12, ballast: 0 };

export class ModelImages {
  readonly #agent: ModelAgent;
  readonly #keeper: ImageKeeper;

  constructor(agent: ModelAgent) {
    this.#agent = agent;
    const roster = (): Roster => {
      const { record } = agent;
      return {
        term: record?.term ?? 0,
        hostOf: (member) => record?.members[member]?.host,
        has: (host) => agent.world.hosts.includes(host),
      };
    };
    this.#keeper = agent.world.keeper({ shelf: shelfOf(agent), roster, run: String(agent.pid) });
  }

  async look(caller: string, member: string): Promise<ImageState> {
    return {
      ...(await this.#open().look(caller, member)),
      dir: `${IMAGES}/${member}`,
      clones: this.#agent.world.storage!.clones,
      space: SPACE,
    };
  }

  async serve(caller: string, request: ImageRequest): Promise<ImageAnswer> {
    const granted = await this.#open().serve(caller, request, this.#agent.host);
    return { ...(await this.look(caller, request.member)), export: granted };
  }

  async keepTidy(): Promise<void> {
    for (;;) {
      await sleep(TIDY_MS, undefined, this.#agent.process);
      if (this.#agent.isCurrent) await this.#keeper.tidyUp();
    }
  }

  #open(): ImageKeeper {
    if (this.#agent.isCurrent) return this.#keeper;
    throw new PgorbitError('host-unreachable', 'its agent does not know the state of the cluster');
  }
}
