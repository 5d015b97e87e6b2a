/** The parts of records and reports that are about a major upgrade. */
import type {
  DatabaseSystem,
  FinishReport,
  LastUpgrade,
  Rehearsal,
  Succession,
  UpgradedData,
  UpgradeNote,
  UpgradeStatus,
} from '../model/upgrade.ts';
import {
  boolean,
  flag,
  list,
  map,
  nullable,
  number,
  object,
  objectOf,
  optional,
  text,
  textOrNull,
  texts,
} from './schema.ts';
import { engine } from './spec.ts';

export const upgradedData = objectOf<UpgradedData>({
  systemIdentifier: text,
  from: text,
  to: text,
  notes: list(objectOf<UpgradeNote>({ code: text, message: text, loses: flag })),
  oldEnd: optional(text),
  newEnd: optional(text),
  rehearsal: optional(
    objectOf<Rehearsal>({
      steps: list(objectOf<Rehearsal['steps'][number]>({ name: text, ms: number })),
      pauseMs: number,
    }),
  ),
});

export const databaseSystem = objectOf<DatabaseSystem>({
  systemIdentifier: text,
  engine,
  timeline: number,
});

export const lastUpgrade = objectOf<LastUpgrade>({
  number,
  old: objectOf<LastUpgrade['old']>({ systemIdentifier: text, timeline: number, lsn: text }),
  former: databaseSystem,
  newEnd: text,
  unfinished: flag,
  left: optional(texts),
  pending: optional(map(number)),
  loggersWait: flag,
});

export const finishReport = objectOf<FinishReport>({
  number,
  doing: text,
  done: flag,
  left: optional(texts),
});

export const upgradeStatus = objectOf<UpgradeStatus>({
  unfinished: boolean,
  doing: text,
  left: texts,
});

export const successions = list(
  objectOf<Succession>({
    from: text,
    to: text,
    at: number,
    end: nullable(object({ timeline: number, lsn: text })),
    start: textOrNull,
  }),
);
