import { obstacleTo } from '../network/needs.ts';
import { whyNoImages } from './image.ts';

/** The reason why network volumes cannot be tested on this host, or null. */
export const whyNoNetworkVolumes = async (): Promise<string | null> =>
  (await whyNoImages()) ??
  (await obstacleTo('export'))?.message ??
  (await obstacleTo('attach'))?.message ??
  null;
