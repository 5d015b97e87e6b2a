import { quorumManifest, type QuorumManifestOptions } from './manifest.ts';

/** Like quorumManifest(), with all members on h1: for tests in which no agent fails. */
export const oneHostQuorum = (options: QuorumManifestOptions): string =>
  quorumManifest(options)
    .replaceAll(/, h[23]: \{[^}]*\}/g, '')
    .replaceAll(/host: h[23]/g, 'host: h1');
