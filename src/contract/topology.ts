/** The lines of an agent's topology feed. topology/topology.ts explains the fields. */
import { format } from './format.ts';
import { agentFields, errorOrNull } from './parts.ts';
import {
  boolean,
  flag,
  list,
  number,
  numberOrNull,
  object,
  oneOf,
  open,
  optional,
  text,
  textOrNull,
  variants,
  type TypeOf,
} from './schema.ts';

const group = object({
  name: text,
  term: number,
  writes: oneOf('open', 'paused', 'closed'),
  primary: textOrNull,
  next: textOrNull,
  restores: optional(number),
  isUpgrading: flag,
  members: list(
    object({
      name: text,
      role: oneOf('primary', 'replica', 'logger', 'standby'),
      ...agentFields,
      socketDir: textOrNull,
      follows: textOrNull,
      reads: optional(boolean),
      state: text,
      lsn: textOrNull,
      lagBytes: numberOrNull,
      lagMs: numberOrNull,
    }),
  ),
});
const topology = object({ cluster: text, informed: boolean, groups: list(group) });

export type Content =
  | { kind: 'topology'; topology: TypeOf<typeof topology> }
  | { kind: 'group'; group: TypeOf<typeof group> }
  /** The answer to this client's request. `error` is null if the request succeeded. */
  | { kind: 'answer'; error: TypeOf<typeof errorOrNull> };

/** Each line also has `at`: when the agent sent it, in milliseconds since 1970. */
export const TOPOLOGY_LINE = format({
  version: 1,
  versionField: 'version',
  schema: open(
    variants<Content>({ topology: { topology }, group: { group }, answer: { error: errorOrNull } }),
  ),
});
