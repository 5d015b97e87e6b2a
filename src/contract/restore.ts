/** The parts of records, reports and the status that are about a restore in place. */
import type {
  Abandoned,
  KeptDataStatus,
  KeptFolder,
  PreparedData,
  ReplacedData,
  Restore,
  RestoreReport,
  RestoreSource,
  RestoreStatus,
} from '../model/restore.ts';
import { errorReport, fork } from './parts.ts';
import {
  boolean,
  flag,
  list,
  map,
  nullable,
  number,
  objectOf,
  oneOf,
  optional,
  text,
  textOrNull,
  texts,
  variants,
  word,
} from './schema.ts';
import { engine } from './spec.ts';
import { databaseSystem, upgradedData } from './upgrade.ts';

const prepared = objectOf<PreparedData>({
  suffix: text,
  timeline: number,
  timelines: list(fork),
  backup: textOrNull,
  subscriptions: texts,
  upgrade: optional(upgradedData),
});

export const abandoned = objectOf<Abandoned>({ timeline: number, lsn: textOrNull });

export const restore = objectOf<Restore>({
  id: text,
  member: text,
  source: variants<RestoreSource>({
    backup: {
      repository: text,
      backup: text,
      target: text,
      timeline: optional(number),
      jobs: optional(number),
      options: map(text),
    },
    kept: { number, system: optional(databaseSystem), unlessWrittenSince: optional(text) },
    upgrade: { engine, rehearse: flag, jobs: optional(number) },
  }),
  step: oneOf('prepare', 'stop', 'switch'),
  timeline: number,
  prepared: optional(prepared),
  at: optional(text),
  writers: optional(texts),
  abandoned: optional(abandoned),
});

export const replacedData = list(
  objectOf<ReplacedData>({
    number,
    incarnation: number,
    since: text,
    ofPrimary: flag,
    discarded: flag,
    system: optional(databaseSystem),
  }),
);

export const keptFolders = list(objectOf<KeptFolder>({ number, path: text }));

export const restoreReport = objectOf<RestoreReport>({
  id: text,
  doing: text,
  detail: text,
  prepared: optional(prepared),
  final: flag,
  error: optional(errorReport),
});

export const restoreStatus = objectOf<RestoreStatus>({
  id: text,
  member: text,
  step: word(),
  purpose: word(),
  engine: optional(engine),
  doing: text,
  detail: text,
  prepared: nullable(prepared),
});

export const keptData = list(
  objectOf<KeptDataStatus>({
    number,
    path: textOrNull,
    since: text,
    ofPrimary: boolean,
    discarded: boolean,
    major: optional(number),
  }),
);
