/** Schemas that are part of several formats. */
import type { AgentAddress } from '../model/agents.ts';
import type { Endpoint, PromisedPosition, TimelineFork, WalPosition } from '../model/record.ts';
import type { ArchiveGap, ArchiveProgress } from '../model/report.ts';
import type { Account, Packing } from '../model/spec.ts';
import type { ErrorReport } from '../system/errors.ts';
import type { ProcessId } from '../system/proc.ts';
import {
  boolean,
  described,
  either,
  flag,
  list,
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
  type Fields,
} from './schema.ts';

export const errorReport = objectOf<ErrorReport>({
  code: described(word(), 'a stable word: docs/errors.md explains each'),
  message: text,
  hint: optional(text),
});
export const errorOrNull = nullable(errorReport);

export const processFields: Fields<ProcessId> = { pid: number, startTime: text, bootId: text };
export const processId = objectOf<ProcessId>(processFields);

export const agentFields: Fields<AgentAddress> = { host: text, address: text, port: number };
export const agentAddresses = list(objectOf<AgentAddress>(agentFields));

export const account = objectOf<Account>({ user: text, password: text });

export const endpointFields: Fields<Endpoint> = {
  member: text,
  address: text,
  port: number,
  site: optional(text),
};
export const endpoint = objectOf<Endpoint>(endpointFields);

export const positionFields: Fields<WalPosition> = { timeline: number, lsn: text };
export const position = objectOf<WalPosition>(positionFields);
export const fork = objectOf<TimelineFork>({ timeline: number, begin: text });
export const promisedFields: Fields<PromisedPosition> = {
  ...positionFields,
  forks: optional(list(fork)),
  astray: flag,
};

export const archiveGap = objectOf<ArchiveGap>({ timeline: number, from: text, to: text });
export const archiveFields: Fields<ArchiveProgress> = {
  source: textOrNull,
  timeline: numberOrNull,
  lsn: textOrNull,
  segment: textOrNull,
  gap: nullable(archiveGap),
};

type ClientCertificate = { cert?: string; key?: string };
const clientCertificate = { cert: optional(text), key: optional(text) };
/** How a client verifies a server on another machine (wire/remote-tls.ts). */
export const remoteTls = either(
  objectOf<ClientCertificate & { ca: string }>({ ca: text, ...clientCertificate }),
  objectOf<ClientCertificate & { rejectUnauthorized: false }>({
    rejectUnauthorized: oneOf(false),
    ...clientCertificate,
  }),
);

export const departureFields = { lost: boolean, replaced: boolean, keepCredentials: boolean };
export const noticeFields = {
  host: text,
  at: text,
  replaced: boolean,
  certificates: texts,
  signature: text,
};

export const packing = objectOf<Packing>({
  zstd: numberOrNull,
  bundle: boolean,
  keyFile: textOrNull,
});
