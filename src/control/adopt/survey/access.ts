/** Turns the source's pg_hba.conf and pg_ident.conf into the rules of a manifest. Pure. */
import { isIP } from 'node:net';
import { checkHbaRule, checkIdentMapping } from '../../../engine/access-rules.ts';
import { ADOPTED_SUPERUSER } from '../../../engine/accounts.ts';
import type { Obstacle } from './facts.ts';
import { type Fields, linesOf, unquoted } from './rule-files.ts';

export interface Line {
  text: string;
  comment?: string;
}

export interface AccessPlan {
  hba: Line[];
  ident: Line[];
  /** The methods of the rules that admit somebody. */
  methods: string[];
  /** Whether a rule asks for a client certificate. */
  checksClients: boolean;
  /** Whether a rule admits clients of other machines without TLS. */
  admitsPlain: boolean;
  /** Whether a rule admits clients of the Unix socket. Such rules are not carried over. */
  admitsLocal: boolean;
  /** Whether a rule for clients rejects, asks for encryption, or names databases or roles. */
  restricts: boolean;
  obstacles: Obstacle[];
}

const SECRET_OPTION = /^(ldapbindpasswd|radiussecrets?)=/;
const LOOPBACK = /^(127\.[\d.]+(\/([89]|[12]\d|3[0-2]))?|::1(\/128)?|localhost|samehost)$/;
const OWN_RULES = 'write the rules under `pg_hba` in your own manifest, which then replace them';

const textOf = (fields: Fields): string => fields.map((field) => field.join(',')).join(' ');

/** Divides a rule into the fields that select connections, its method and its options. */
function partsOf(fields: Fields): { match: Fields; method: string; options: string[] } {
  const [type = '', , , address = ''] = fields.map((field) => unquoted(field[0]!));
  const count = type === 'local' ? 3 : isIP(address) === 0 ? 4 : 5;
  const [method = '', ...options] = fields.slice(count).flat().map(unquoted);
  return { match: fields.slice(0, count), method, options };
}

export const methodOf = (rule: string): string => partsOf(linesOf(rule)[0] ?? []).method;

/** Whether a rule asks for a client certificate. */
export const checksClient = (rule: string): boolean =>
  methodOf(rule) === 'cert' || /[\s,]"?clientcert=/.test(rule);

export function planAccess(hba: readonly Fields[], ident: readonly Fields[]): AccessPlan {
  const plan: AccessPlan = {
    hba: [
      { text: `host all ${ADOPTED_SUPERUSER} all scram-sha-256`, comment: 'For `pgorbit uri`:' },
    ],
    ident: [],
    methods: [],
    checksClients: false,
    admitsPlain: false,
    admitsLocal: false,
    restricts: false,
    obstacles: [],
  };
  const refuse = (kind: string, message: string, hint: string): void =>
    void plan.obstacles.push({ kind, code: 'manifest-invalid', message, hint });
  const carried: Line[] = [];
  for (const fields of hba) {
    const { match, method, options } = partsOf(fields);
    // A member's socket is for pgorbit, whose routers log in there with their clients' passwords.
    if (match[0]![0] === 'local') {
      plan.admitsLocal ||= method !== 'reject';
      continue;
    }
    const secret = options.find((option) => SECRET_OPTION.test(option))?.split('=')[0];
    // A line in which the method is not where it belongs may have a secret anywhere.
    const named = textOf(match).replace(/\S*=.*/, '…');
    if (secret !== undefined) {
      refuse(
        'secret-rule',
        `the rule \`${named} ${method}\` has a secret in ${secret}, which pgorbit does not copy into a manifest`,
        OWN_RULES,
      );
      const comment = `The source has ${method} here, with a secret:`;
      carried.push({ text: `${named} reject`, comment });
      continue;
    }
    const text = textOf(fields);
    const error = checkHbaRule(text);
    if (error !== null) {
      const why = error.message.replace(/=.*`/, '=…`');
      refuse('rule', `the rule \`${named}\` cannot be carried over: ${why}`, OWN_RULES);
      continue;
    }
    carried.push({ text });
    plan.restricts ||=
      match[1]!.join() !== 'replication' &&
      (method === 'reject' || textOf(match.slice(0, 3)) !== 'host all all');
    if (method === 'reject') continue;
    if (!plan.methods.includes(method)) plan.methods.push(method);
    plan.checksClients ||= checksClient(text);
    plan.admitsPlain ||=
      /^host(nossl|nogssenc|gssenc)?$/.test(match[0]![0]!) && !LOOPBACK.test(match[3]![0]!);
  }
  if (carried[0] !== undefined) carried[0].comment ??= 'From the source:';
  plan.hba.push(...carried, {
    text: 'host all all all reject',
    comment: 'The source refuses all others. Without this line, a password would admit them:',
  });
  for (const text of ident.map(textOf)) {
    const error = checkIdentMapping(text);
    if (error === null) plan.ident.push({ text });
    else
      refuse(
        'mapping',
        `the mapping \`${text}\` cannot be carried over: ${error.message}`,
        'write the mappings under `pg_ident` in your own manifest, which then replace them',
      );
  }
  return plan;
}
