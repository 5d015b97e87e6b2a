/** The headers of every answer. */
import { hash } from 'node:crypto';
import { originOf, type ConsoleState } from '../../model/console.ts';
import { NOTICE_STYLE } from './login.ts';

const ALWAYS = [
  "default-src 'none'",
  'img-src data:',
  "base-uri 'none'",
  "form-action 'none'",
  "frame-ancestors 'none'",
];
const POLICY = 'content-security-policy';

/** They name nothing of the cluster, because callers without a session get them, too. */
export const COMMON_HEADERS: Readonly<Record<string, string>> = {
  [POLICY]: [...ALWAYS, `style-src 'sha256-${hash('sha256', NOTICE_STYLE, 'base64')}'`].join('; '),
  'cache-control': 'no-store',
  'cross-origin-opener-policy': 'same-origin',
  'cross-origin-resource-policy': 'same-origin',
  'permissions-policy': 'camera=(), geolocation=(), microphone=()',
  // With `no-referrer`, some browsers send `Origin: null` to the page's own server.
  'referrer-policy': 'same-origin',
  'x-content-type-options': 'nosniff',
  'x-frame-options': 'DENY',
};

/** The page may ask other control hosts for their probes. A policy can't name an IPv6 address. */
export function pagePolicy({ consoles }: ConsoleState, own: string): [name: string, value: string] {
  const probes = consoles
    .filter(({ host, address }) => host !== own && /^[a-z\d.-]+$/i.test(address))
    .map(({ address }) => `${originOf(address, '*')}/probe`);
  const directives = [
    ...ALWAYS,
    "script-src 'self'",
    "style-src 'self'",
    ["connect-src 'self'", ...new Set(probes)].join(' '),
    "require-trusted-types-for 'script'",
  ];
  return [POLICY, directives.join('; ')];
}
