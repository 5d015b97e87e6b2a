/** What a repository can restore, as an agent answers it to the console. */
import type { RecoveryWindow, Rehearsal, Restorable, Span } from '../model/recovery.ts';
import { format } from './format.ts';
import {
  boolean,
  list,
  nullable,
  number,
  numberOrNull,
  objectOf,
  text,
  textOrNull,
  texts,
  word,
} from './schema.ts';

const backup = objectOf<Restorable>({
  label: text,
  kind: word(),
  source: text,
  startedAt: number,
  stoppedAt: number,
  stopLsn: text,
  bytes: number,
  storedBytes: number,
  pinned: boolean,
  abandoned: boolean,
  needs: nullable(objectOf({ backups: number, bytes: number, room: number })),
});

const span = objectOf<Span>({
  from: number,
  to: number,
  obstacle: nullable(word()),
  backup: textOrNull,
  abandoned: boolean,
  wal: list(objectOf({ at: number, bytes: number })),
});

const rehearsal = objectOf<Rehearsal>({
  backup: text,
  startedAt: number,
  failure: textOrNull,
  copyMs: number,
  replayMs: number,
  bytes: numberOrNull,
  walBytes: numberOrNull,
});

export const RECOVERY_WINDOW = format({
  version: 1,
  schema: objectOf<RecoveryWindow>({
    repository: text,
    selector: text,
    readAt: number,
    backups: list(backup),
    spans: list(span),
    damaged: texts,
    test: nullable(rehearsal),
  }),
});
