/** Writes the files with a member's credentials. */
import { join } from 'node:path';
import { mkdir, rm } from '../../system/paths/fs.ts';
import { readText, writeDurably } from '../../system/durable.ts';
import type { OsUser } from '../../system/os-user.ts';
import type { CredentialFiles } from './source.ts';

/** @param home the path of the member's home folder, as seen by the process that reads the files */
export const credentialFiles = (home: string): CredentialFiles => ({
  passfile: join(home, 'replication.pass'),
  authorities: join(home, 'root.crt'),
  siteAuthorities: join(home, 'site.crt'),
  certificate: join(home, 'server.crt'),
  key: join(home, 'server.key'),
  nodeCertificate: join(home, 'node.crt'),
  nodeKey: join(home, 'node.key'),
  routerAuthority: join(home, 'routers.crt'),
  sourceAuthorities: join(home, 'source.crt'),
  sourceIdentity: join(home, 'source.key'),
  address: join(home, 'pgorbit-address.conf'),
});

/**
 * Writes the files whose contents have changed. They belong to PostgreSQL's account, because the
 * server reads them.
 */
export async function writeCredentials(
  homeDir: string,
  contents: Partial<CredentialFiles>,
  owner: OsUser | null,
): Promise<void> {
  const files = credentialFiles(homeDir);
  await mkdir(homeDir, { recursive: true });
  for (const [name, text] of Object.entries(contents)) {
    const file = files[name as keyof CredentialFiles];
    if ((await readText(file)) !== text) await writeDurably(file, text, { owner });
  }
  if (contents.passfile !== undefined && contents.sourceIdentity === undefined)
    await rm(files.sourceIdentity, { force: true });
}
