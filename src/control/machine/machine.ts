/** Reads properties of this machine: its addresses and programs. */
import { which } from '../../volume/command.ts';
import { ipsOf, isOfThisMachine } from '../../system/addresses.ts';
import { runForeign } from '../../system/foreign-program.ts';

/** This variable's comma-separated list overrides the detected addresses of this machine. */
const LOCAL_ADDRESSES = 'PGORBIT_LOCAL_ADDRESSES';

/**
 * Returns a function that tells whether an address belongs to this machine. Host names are looked
 * up once.
 */
export async function ownAddresses(
  addresses: readonly string[],
  env: NodeJS.ProcessEnv,
): Promise<(address: string) => boolean> {
  const own = new Set<string>();
  await Promise.all(
    addresses.map(async (address) => (await isOwn(address, env)) && own.add(address)),
  );
  return (address) => own.has(address);
}

async function isOwn(address: string, env: NodeJS.ProcessEnv): Promise<boolean> {
  const said = env[LOCAL_ADDRESSES]?.split(',').map((one) => one.trim());
  if (said !== undefined) return said.includes(address);
  // A host name that can't be looked up here may be known to other machines only.
  return (await ipsOf(address)).some(
    (ip) => isOfThisMachine(ip) || ip === '0.0.0.0' || ip === '::',
  );
}

/** Returns the path of the first psql on the PATH, or null. */
export const findPsql = (env: NodeJS.ProcessEnv): Promise<string | null> =>
  which('psql', env['PATH'] ?? '');

/**
 * Returns the major version of the first psql on the PATH, or null if there is none. Other programs
 * on this machine usually use the same version of libpq.
 */
export async function psqlMajor(env: NodeJS.ProcessEnv): Promise<number | null> {
  const program = await findPsql(env);
  if (program === null) return null;
  const output = await runForeign(program, ['--version']).catch(() => ({ stdout: '' }));
  const major = /\(PostgreSQL\) (\d+)/.exec(output.stdout)?.[1];
  return major === undefined ? null : Number(major);
}
