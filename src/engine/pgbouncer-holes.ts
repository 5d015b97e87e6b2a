/** The known holes by which a client of PgBouncer acts as another role. Pure. */
import type { PgBouncerSettings } from '../model/spec.ts';

export type Exposure = Pick<PgBouncerSettings, 'mode' | 'cves'>;

/** The others need `auth_query`, `ldap` or an empty password, none of which pgorbit writes. */
const HOLES: readonly { id: string; fixedIn: string; onlyIn?: Exposure['mode'] }[] = [
  { id: 'CVE-2026-107350', fixedIn: '1.26.1' },
  { id: 'CVE-2026-145683', fixedIn: '1.26.2', onlyIn: 'transaction' },
];

export const isAtLeast = (version: string, least: string): boolean =>
  version.localeCompare(least, 'en', { numeric: true }) >= 0;

/** A package may have the fixes of a later version, which its number does not show. */
const holesOf = (version: string, { mode }: Exposure): string[] =>
  HOLES.flatMap(({ id, fixedIn, onlyIn = mode }) =>
    onlyIn === mode && !isAtLeast(version, fixedIn) ? id : [],
  );

/** Those that the manifest lists neither as fixed nor as accepted. */
export const openHoles = (version: string, exposure: Exposure): string[] =>
  holesOf(version, exposure).filter((id) => exposure.cves?.[id] === undefined);

export const unfixedHoles = (version: string, exposure: Exposure): string[] =>
  holesOf(version, exposure).filter((id) => exposure.cves?.[id] !== 'fixed');

export const SOUND_VERSION = HOLES.at(-1)!.fixedIn;
