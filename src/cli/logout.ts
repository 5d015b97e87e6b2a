import { logoutRisk } from '../system/linger.ts';
import type { Context } from './context.ts';

/** Warns a user whose logout would break the servers that a command has just started. */
export async function warnOfLogout({ progress }: Context): Promise<void> {
  const risk = await logoutRisk();
  if (risk !== null) progress.warn(`${risk.found}: ${risk.mend}`);
}
