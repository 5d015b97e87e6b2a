/**
 * The key of `pgbouncer` with which any installed version runs. It is left out for `RELEASE=COMMIT`,
 * because earlier releases refuse it.
 */
export const ANY_VERSION = process.env['RELEASE']
  ? ''
  : 'cves: { CVE-2026-107350: accepted, CVE-2026-145683: accepted }';
