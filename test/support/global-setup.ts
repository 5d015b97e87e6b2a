/** What Vitest does before the first test and after the last one. */
import { rm } from 'node:fs/promises';
import { installEmbedded } from '../../src/engine/embedded.ts';
import { EMBEDDED, TEMPLATES } from '../../src/wal/testing/template.ts';
import { ensureBuilt } from './built.ts';
import { makeFolder, sweepIfInterrupted } from './stale.ts';

export async function setup(): Promise<() => Promise<void>> {
  await ensureBuilt();
  // No test needs these certificates, and each Node process would parse them when it starts.
  delete process.env['NODE_EXTRA_CA_CERTS'];
  // No test may use the stores, keys or roles of the person who runs it.
  for (const name of Object.keys(process.env))
    if (/^(AWS|PGORBIT_S3)_/.test(name)) delete process.env[name];
  const folder = await makeFolder();
  process.env[TEMPLATES] = folder;
  // The package lacks its links if npm has run no scripts, and PostgreSQL's account may be unable to
  // reach the checkout.
  const embedded = await installEmbedded(folder);
  if (embedded !== null) process.env[EMBEDDED] = embedded;
  const cancelSweep = sweepIfInterrupted();
  return async () => {
    await cancelSweep();
    await rm(folder, { recursive: true, force: true });
  };
}
