/** The console's tokens and logins. Only hashes of their secrets are stored. */
import { CONSOLE_ROLES, type ApiToken, type Grant } from '../model/console.ts';
import { format, type Decoded } from './format.ts';
import { list, map, number, object, objectOf, oneOf, text } from './schema.ts';

const role = oneOf(...CONSOLE_ROLES);

/** The document `console` of the agents' state. */
export const CONSOLE = format({
  version: 1,
  schema: object({
    tokens: map(objectOf<ApiToken>({ hash: text, role, created: number, expires: number })),
    /** The logins that have logged out, for hosts that were away, and when they would expire. */
    ended: map(number),
  }),
});
export type ConsoleDocument = Decoded<typeof CONSOLE>;

/** HOST/agent/console.json, which exists once the host's console has been asked for. */
export const CONSOLE_FILE = format({
  version: 1,
  schema: object({
    port: number,
    grants: list(
      objectOf<Grant>({
        kind: oneOf('link', 'ticket', 'session'),
        hash: text,
        login: text,
        role,
        expires: number,
      }),
    ),
  }),
});
