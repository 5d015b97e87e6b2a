/** For tests: a backup that can be killed. Reads options from stdin, and prints its progress. */
import { text } from 'node:stream/consumers';
import { openRepository } from '../repository.ts';
import { takeBackup, type TakeOptions } from '../take.ts';

const input = JSON.parse(await text(process.stdin)) as Pick<
  TakeOptions,
  'source' | 'rate' | 'bundling'
> & {
  repository: string;
};
let told = false;
await takeBackup({
  ...input,
  store: await openRepository(input.repository),
  cluster: 'shop',
  clusterId: 'id',
  group: 'main',
  checkpoint: 'fast',
  incremental: null,
  settings: {},
  serverNow: async () => new Date(),
  signal: new AbortController().signal,
  onProgress: ({ step, done }) => {
    if (step !== 'copy' || done === 0 || told) return;
    told = true;
    process.stdout.write('copying\n');
  },
});
