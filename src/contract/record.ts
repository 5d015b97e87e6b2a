/** The record of a group, a document of the agents' state. model/record.ts explains the fields. */
import type {
  CatchUp,
  Goal,
  GroupRecord,
  MemberRecord,
  Operation,
  OperationResult,
  Predecessor,
  Promotion,
} from '../model/record.ts';
import { eachIn, format } from './format.ts';
import { endpoint, errorReport, fork, position, positionFields } from './parts.ts';
import { abandoned, replacedData, restore } from './restore.ts';
import {
  boolean,
  flag,
  list,
  map,
  nullable,
  number,
  numberOrNull,
  objectOf,
  oneOf,
  open,
  optional,
  text,
  textOrNull,
  texts,
  variants,
  word,
} from './schema.ts';
import { successions, lastUpgrade, upgradedData } from './upgrade.ts';
import { engine, role } from './spec.ts';

const predecessors = list(objectOf<Predecessor>({ member: text, host: text, onlyFollowed: flag }));
const catchUp = nullable(objectOf<CatchUp>({ ...positionFields, upstream: endpoint }));

/** A member with a goal that this release does not know is left as it is. */
const goal = open(
  variants<Goal>({
    create: {},
    primary: { slots: texts, synchronousNames: text, change: number, verify: flag },
    follow: {
      upstream: endpoint,
      slot: text,
      name: text,
      base: optional(endpoint),
      rewindFrom: optional(endpoint),
      makesSlot: flag,
      watch: flag,
      slots: optional(texts),
      synchronousNames: optional(text),
    },
    promise: { synchronousNames: optional(text), slots: optional(texts), serves: flag },
    promote: {
      firstTried: optional(map(number)),
      formerTimeline: optional(number),
      predecessors,
      acceptLoss: boolean,
      synchronousNames: text,
      timeline: numberOrNull,
      catchUp,
      atLeast: nullable(position),
      acceptAstray: flag,
      verify: flag,
      slots: texts,
    },
    restore: { suffix: text, writers: texts, abandoned },
    checkpoint: {},
    drain: { patient: boolean },
    stop: {},
    remove: {},
  }),
);

const loss = oneOf('likely', 'possible');

const member = objectOf<MemberRecord>({
  name: text,
  host: text,
  address: text,
  port: number,
  role,
  incarnation: number,
  restarts: number,
  reloads: number,
  resets: optional(map(text)),
  removal: optional(number),
  goal,
  stoppedSince: optional(text),
  joined: boolean,
  provenIn: number,
  reinitAttempts: number,
  reinitMethod: oneOf('rewind', 'copy'),
  former: optional(objectOf({ incarnation: number, replacedBy: number, forked: flag })),
  reinit: optional(objectOf({ incarnation: number, from: optional(text) })),
  damaged: optional(objectOf({ page: text, since: text })),
  checked: optional(text),
  caughtUp: optional(text),
  unheard: optional(loss),
  replaced: optional(replacedData),
  hasPrepared: flag,
  kept: optional(
    objectOf<NonNullable<MemberRecord['kept']>>({
      number,
      incarnation: number,
      loss,
      message: text,
    }),
  ),
});

const promotion = objectOf<Promotion>({
  firstTried: optional(map(number)),
  phase: oneOf('promise', 'promote'),
  candidate: text,
  timeline: numberOrNull,
  catchUp,
  atLeast: nullable(position),
  predecessors,
  primary: textOrNull,
  acceptLoss: boolean,
  planned: boolean,
  restart: flag,
  source: optional(text),
  recalled: optional(texts),
  hung: flag,
  attempts: number,
  strays: optional(texts),
  acceptAstray: flag,
  operation: textOrNull,
});

const operation = variants<Operation>({
  switchover: {
    id: text,
    from: text,
    to: text,
    step: oneOf('checkpoint', 'stop', 'promote'),
    losesSlots: optional(boolean),
  },
  promote: { id: text, to: text, acceptLoss: boolean },
  restart: { id: text, left: texts, current: textOrNull, switchover: flag },
  reclone: {
    id: text,
    left: texts,
    current: textOrNull,
    step: oneOf('drain', 'attach'),
    drainMs: number,
    cut: boolean,
    reinit: optional(objectOf({ from: optional(text) })),
  },
});

export const operationResults = list(
  objectOf<OperationResult>({
    id: text,
    kind: word(),
    ok: boolean,
    message: text,
    error: optional(errorReport),
    upgrade: optional(upgradedData),
  }),
);

export const GROUP_RECORD = format({
  version: 1,
  schema: objectOf<GroupRecord>({
    group: text,
    copyOf: optional(text),
    systemIdentifier: textOrNull,
    term: number,
    primary: textOrNull,
    standbySite: flag,
    electionTimeoutMs: optional(number),
    pausedSince: optional(text),
    promotion: nullable(promotion),
    voters: texts,
    voterChange: nullable(objectOf({ number, to: texts, lsn: textOrNull })),
    voterChanges: number,
    stallFailovers: optional(number),
    strayTimeline: optional(number),
    timelines: list(fork),
    members: map(member),
    removals: optional(number),
    archive: optional(
      objectOf({
        epoch: number,
        host: textOrNull,
        to: text,
        begun: boolean,
        attempts: number,
        sources: list(endpoint),
        successions: optional(successions),
        needsBackup: flag,
      }),
    ),
    operation: nullable(operation),
    restore: optional(restore),
    restores: optional(number),
    engine: optional(engine),
    upgraded: optional(lastUpgrade),
    results: operationResults,
  }),
  // The first release had other names for two fields. The second one did not read them, and may
  // have stored null as the result of counting on from nothing.
  migrate: (record) => ({
    ...record,
    members: eachIn(record['members'], (one) => ({
      ...one,
      reinitAttempts: one['reinitAttempts'] ?? one['rebuilds'] ?? 0,
      reinitMethod: one['reinitMethod'] ?? (one['renewal'] === 'rewind' ? 'rewind' : 'copy'),
    })),
  }),
});
