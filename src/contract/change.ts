/** The document about changes of the cluster. model/change.ts explains the fields. */
import type {
  Accepted,
  ChangeDocument,
  ChangeProgress,
  ChangeResult,
  ChangeTask,
  ChangeWork,
} from '../model/change.ts';
import { format } from './format.ts';
import { agentFields, departureFields, errorOrNull } from './parts.ts';
import {
  boolean,
  list,
  nullable,
  object,
  objectOf,
  oneOf,
  optional,
  text,
  textOrNull,
  texts,
  variants,
  word,
  type Fields,
} from './schema.ts';
import { clusterSpec } from './spec.ts';

const accepted = objectOf<Accepted>({
  id: text,
  command: text,
  digest: optional(text),
  unchecked: optional(texts),
  added: texts,
  removed: texts,
  restarts: texts,
  changes: list(
    objectOf({
      op: oneOf('+', '-', '~'),
      kind: word(),
      name: text,
      group: textOrNull,
      field: textOrNull,
      before: textOrNull,
      after: textOrNull,
      setting: boolean,
      needs: word(),
      detail: textOrNull,
      refused: nullable(objectOf({ reason: text, instead: text })),
    }),
  ),
});

const work: Fields<ChangeWork> = {
  tasks: list(
    variants<ChangeTask>({
      switchover: { id: text, group: text, to: text },
      restart: { id: text, group: text, all: boolean, primaryFirst: boolean },
    }),
  ),
  retiring: list(objectOf({ ...agentFields, control: boolean })),
};

const result: Fields<ChangeResult> = { error: errorOrNull, warnings: texts, keyHolders: texts };

export const changeProgress = objectOf<ChangeProgress>({
  ...result,
  id: text,
  command: text,
  state: oneOf('running', 'done', 'failed'),
  phase: nullable(word()),
  step: text,
  detail: text,
  stuck: boolean,
});

export const CHANGE = format({
  version: 1,
  schema: objectOf<ChangeDocument>({
    pending: nullable(
      objectOf({
        ...work,
        phase: oneOf('drain', 'apply'),
        request: accepted,
        manifest: text,
        spec: clusterSpec,
        replaces: textOrNull,
        stopped: nullable(boolean),
        reset: optional(object({ group: text, names: texts })),
        departure: optional(object({ ...agentFields, ...departureFields })),
      }),
    ),
    running: nullable(
      objectOf({
        ...work,
        warnings: texts,
        keyHolders: texts,
        phase: oneOf('settle', 'retire', 'operate', 'verify'),
        requests: list(accepted),
      }),
    ),
    ended: list(objectOf({ ...result, request: accepted })),
  }),
});
