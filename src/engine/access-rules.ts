/**
 * Checks rules for pg_hba.conf and pg_ident.conf as PostgreSQL parses them (next_token() and
 * parse_hba_line() in src/backend/libpq/hba.c). PostgreSQL does not start with an invalid rule, so
 * such a rule must never reach a server. All functions are pure.
 */
import { isIP } from 'node:net';

export interface RuleError {
  message: string;
  expected: string;
}

const TYPES = ['local', 'host', 'hostssl', 'hostnossl', 'hostgssenc', 'hostnogssenc'];
/** Whether PostgreSQL supports the methods after `cert` depends on how it was built. */
const METHODS =
  'scram-sha-256 reject trust peer md5 password ident cert gss sspi pam bsd ldap radius oauth'.split(
    ' ',
  );
/** Methods that cannot be used on Unix sockets. */
const REMOTE_ONLY = new Set(['gss', 'sspi', 'cert']);
const WITH_MAP = new Set(['ident', 'peer', 'gss', 'sspi', 'cert', 'oauth']);
/** The options of the methods that have any, besides `map` and `clientcert`. */
const OPTIONS: Record<string, RegExp> = {
  gss: /^(include_realm|krb_realm)$/,
  sspi: /^(include_realm|krb_realm|compat_realm|upn_username)$/,
  pam: /^(pamservice|pam_use_hostname)$/,
  ldap: /^ldap(url|tls|scheme|server|port|binddn|bindpasswd|searchattribute|searchfilter|basedn|prefix|suffix)$/,
  radius: /^radius(servers|ports|secrets|identifiers)$/,
  oauth: /^(issuer|scope|validator|delegate_ident_mapping)$/,
};
const HBA_FORM =
  'such as `host all app 10.0.0.0/8 scram-sha-256`: type, database, user, address, method';
const IDENT_FORM = 'such as `staff alice@example.org alice`: map, system user, database user';

export function checkHbaRule(rule: string): RuleError | null {
  const fields = fieldsOfRule(rule);
  if ('message' in fields) return fields;
  const wrong = (message: string, expected = HBA_FORM): RuleError => ({ message, expected });
  const [type = [], databases, users, ...rest] = fields;
  const [kind = ''] = type;
  if (type.length !== 1 || !TYPES.includes(kind))
    return wrong(`\`${type.join(',')}\` is not a connection type`, `one of ${TYPES.join(', ')}`);
  if (databases === undefined || users === undefined) return wrong('the rule is incomplete');
  const pattern = [...databases, ...users].find(isUnclosedPattern);
  if (pattern !== undefined)
    return wrong(`\`${pattern}\` is not a regular expression`, 'brackets and parentheses in pairs');
  if (kind !== 'local') {
    const address = rest.shift();
    if (address === undefined) return wrong('the rule has no address');
    const mask = address.length === 1 && isIP(address[0]!) !== 0 ? rest.shift() : [];
    const problem = addressProblem(address, mask);
    if (problem !== null)
      return wrong(problem, 'such as `10.0.0.0/8`, `10.0.0.7/32`, `samenet`, `all` or a host name');
  }
  const [method = [], ...options] = rest;
  const [how = ''] = method;
  if (method.length === 0) return wrong('the rule has no authentication method');
  if (method.length !== 1 || !METHODS.includes(how))
    return wrong(
      `\`${method.join(',')}\` is not an authentication method`,
      `one of ${METHODS.join(', ')}`,
    );
  if (kind === 'local' && REMOTE_ONLY.has(how))
    return wrong(`\`${how}\` does not work with \`local\``, '`peer` or `scram-sha-256`');
  if (kind !== 'local' && how === 'peer')
    return wrong('`peer` works only with `local`', '`scram-sha-256`');
  if (kind !== 'hostssl' && how === 'cert')
    return wrong('`cert` works only with `hostssl`', 'the type `hostssl`');
  return optionsProblem(kind, how, options.flat());
}

/** Finds the usual mistakes. A pattern that begins with options may have another syntax. */
function isUnclosedPattern(word: string): boolean {
  if (!word.startsWith('/') || /^\/(?:\*\*\*|\(\?[a-z]*[bqx])/.test(word)) return false;
  let rest = word.replaceAll(/\\.|\[\^?]?(?:\[([:.=]).*?\1]|\\.|[^\]\\])*]/g, '');
  while (/\([^()]*\)/.test(rest)) rest = rest.replace(/\([^()]*\)/, '');
  return /[[()\\]/.test(rest);
}

export function checkIdentMapping(mapping: string): RuleError | null {
  const fields = fieldsOfRule(mapping);
  if ('message' in fields) return fields;
  return fields.length === 3 && fields.every((field) => field.length === 1)
    ? null
    : { message: 'a mapping has three fields', expected: IDENT_FORM };
}

function addressProblem(address: string[], mask: string[] | undefined): string | null {
  const [text = ''] = address;
  if (address.length !== 1) return 'a rule has only one address';
  if (mask === undefined) return `the address ${text} has no mask`;
  const family = isIP(text);
  if (family !== 0)
    return mask.length === 1 && isIP(mask[0]!) === family
      ? null
      : `\`${mask.join(',')}\` is not a valid mask for ${text}`;
  const slash = text.lastIndexOf('/');
  if (slash === -1) return null;
  const base = isIP(text.slice(0, slash));
  const bits = text.slice(slash + 1);
  return base !== 0 && /^\d{1,3}$/.test(bits) && Number(bits) <= (base === 4 ? 32 : 128)
    ? null
    : `\`${text}\` is not a valid address`;
}

function optionsProblem(kind: string, how: string, options: string[]): RuleError | null {
  const given = new Map<string, string>();
  for (const option of options) {
    const [, name = '', value = ''] = /^([^=]*)=(.*)$/s.exec(option) ?? [];
    const known =
      (name === 'map' && WITH_MAP.has(how)) ||
      (name === 'clientcert' && kind === 'hostssl' && /^verify-(ca|full)$/.test(value)) ||
      (name === 'clientname' && kind === 'hostssl' && /^(CN|DN)$/.test(value)) ||
      OPTIONS[how]?.test(name) === true;
    if (!known)
      return {
        message: `\`${option}\` is not an option of \`${kind}\` with \`${how}\``,
        expected: 'an option as `name=value`, or none',
      };
    given.set(name, value);
  }
  if (how === 'cert' && given.get('clientcert') === 'verify-ca')
    return { message: '`cert` always verifies the name', expected: 'no `clientcert`' };
  const missing = (
    {
      ldap: given.has('ldapurl') ? [] : ['ldapserver'],
      radius: ['radiusservers', 'radiussecrets'],
      oauth: ['issuer', 'scope'],
    } as Record<string, string[]>
  )[how]?.find((name) => !given.has(name));
  return missing === undefined
    ? null
    : { message: `\`${how}\` needs the option \`${missing}\``, expected: `\`${missing}=…\`` };
}

/** A word of a rule. If it begins with a quotation mark, it is a name, and never a keyword. */
export interface Token {
  text: string;
  isQuoted: boolean;
}

function fieldsOfRule(line: string): string[][] | RuleError {
  const fields = tokensOfRule(line);
  return 'message' in fields ? fields : fields.map((field) => field.map(({ text }) => text));
}

/** Splits a line into fields, and each field into its comma-separated words. */
export function tokensOfRule(line: string): Token[][] | RuleError {
  const one = 'one rule on one line, without a comment';
  // A backslash at the end would join the next line to this one.
  if (/\p{Cc}/u.test(line.replaceAll('\t', ' ')) || line.trimEnd().endsWith('\\'))
    return { message: 'a rule cannot continue on another line', expected: one };
  const fields: Token[][] = [];
  let listGoesOn = false;
  const word = /[ \t,]*((?:"[^"]*"|[^ \t,"#])+)(,?)/y;
  const text = line.trimEnd();
  while (word.lastIndex < text.length) {
    const match = word.exec(text);
    if (match === null)
      return /#/.test(text)
        ? {
            message: 'a rule cannot contain a comment',
            expected: `${one}; YAML has its own comments`,
          }
        : { message: 'a quotation mark is not closed', expected: 'a second `"`' };
    const [, raw = '', comma] = match;
    if (raw.startsWith('@') || /^include(_if_exists|_dir)?$/.test(raw))
      return {
        message: 'a rule cannot refer to another file, which other members may not have',
        expected: 'the rules themselves',
      };
    const token = {
      text: raw.replaceAll(/"((?:[^"]|"")*)"/g, (_, inner: string) => inner.replaceAll('""', '"')),
      isQuoted: raw.startsWith('"'),
    };
    if (listGoesOn) fields.at(-1)!.push(token);
    else fields.push([token]);
    listGoesOn = comma === ',';
  }
  return fields.length === 0 ? { message: 'the rule is empty', expected: one } : fields;
}
