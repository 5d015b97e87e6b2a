/** The adoption of a foreign server. model/adoption.ts explains the fields. */
import type {
  Adoption,
  AdoptionPhase,
  AdoptionStatus,
  Origin,
  SourceConfiguration,
  SourceServer,
  SourceState,
} from '../model/adoption.ts';
import type { Accounts } from '../model/spec.ts';
import { account, position } from './parts.ts';
import {
  map,
  nullable,
  number,
  numberOrNull,
  objectOf,
  oneOf,
  optional,
  text,
  textOrNull,
  texts,
  word,
} from './schema.ts';

export const sourceServer = objectOf<SourceServer>({
  host: text,
  port: number,
  user: text,
  password: text,
  database: text,
  tls: nullable(
    objectOf<NonNullable<SourceServer['tls']>>({
      mode: oneOf('require', 'verify-ca', 'verify-full'),
      ca: optional(text),
      cert: optional(text),
      key: optional(text),
    }),
  ),
});

export const origin = objectOf<Origin>({
  where: text,
  systemIdentifier: text,
  slot: text,
  dataDirectory: text,
  patroni: textOrNull,
  startFile: textOrNull,
});

export const adoption = objectOf<Adoption>({
  phase: oneOf('following', 'finishing', 'promoting', 'abandoned'),
  origin,
  server: sourceServer,
  own: objectOf<Accounts>({
    superuser: account,
    agent: account,
    replication: account,
    monitor: account,
  }),
  end: nullable(position),
  configuration: optional(
    objectOf<SourceConfiguration>({ major: number, settings: map(text), hba: texts, ident: texts }),
  ),
});

export const adoptionStatus = objectOf<AdoptionStatus>({
  phase: word<AdoptionPhase>(),
  source: text,
  slot: text,
  state: word<SourceState>(),
  lagBytes: numberOrNull,
  problem: textOrNull,
  next: text,
});
