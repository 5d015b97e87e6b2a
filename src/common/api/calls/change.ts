/** The calls that change the manifest of the cluster. All of them begin the same operation. */
import * as z from 'zod';
import type { HostCheck } from '../../../model/api.ts';
import { fieldsOf, nullable, object } from '../../../model/schema.ts';
import { changePhase, changeProgress, type Change } from '../../../model/change.ts';
import {
  call,
  modelled,
  name,
  nothing,
  opaque,
  text,
  stored,
  CHANGE_FORWARD_MS,
} from '../define.ts';
import { CLUSTER, SECRETS, SITE } from '../../../contract/documents.ts';
import { clusterSpec } from '../../../model/spec.ts';
import { clusterEdit, givenPassword, newBackup, newDatabase } from '../../../model/requests.ts';

const spec = modelled(clusterSpec);

/** What a new cluster needs before its first manifest. */
const founding = {
  secrets: stored(SECRETS).exactOptional(),
  authority: z.object({ cert: z.string(), key: z.string() }).exactOptional(),
  site: stored(SITE).exactOptional(),
};
export type Founding = NonNullable<ChangeRequest['founding']>;

const edited = {
  added: z.array(name),
  removed: z.array(name),
  restarts: z.array(z.string()).describe('settings that take effect at the next restart'),
};

const changeRequest = z.strictObject({
  edit: clusterEdit.exactOptional(),
  database: newDatabase
    .exactOptional()
    .describe('instead of `edit`: adds a database, with an owner of the same name'),
  backup: newBackup
    .exactOptional()
    .describe('instead of `edit`: adds a WAL archive and nightly backups'),
  manifest: z
    .string()
    .exactOptional()
    .describe('a whole manifest, instead of `edit`; default: the one in force'),
  baseDir: z
    .string()
    .startsWith('/')
    .exactOptional()
    .describe('the folder for relative paths in the manifest; default: /'),
  revision: z
    .int()
    .min(0)
    .exactOptional()
    .describe('refuse unless the manifest in force still has this revision'),
  dryRun: z.boolean().exactOptional().describe('plan and check, but change nothing'),
  yes: z
    .boolean()
    .exactOptional()
    .describe('confirms a change that deletes a standby, ends backups, or lowers `commit`'),
  restart: z.boolean().exactOptional().describe('restart the members that need it; default: true'),
  willReindex: z
    .boolean()
    .exactOptional()
    .describe('accept a build of PostgreSQL that sorts text in another order'),
  id: z
    .string()
    .regex(/^[\w-]{1,64}$/)
    .exactOptional()
    .describe('a request with the id of a recent change only repeats its answer'),
  command: z.string().max(4096).exactOptional().describe('names the change in messages'),
  passwords: z
    .array(givenPassword)
    .exactOptional()
    .describe('for the roles that have a `password_file`'),
  declare: z
    .boolean()
    .exactOptional()
    .describe('without `edit`: create and repair the declared roles and databases; default: true'),
  spec: spec.exactOptional().describe('only for the command line'),
  founding: z.object(founding).exactOptional().describe('only for the command line'),
});
export type ChangeRequest = z.output<typeof changeRequest>;

const changePlan = z.object({
  id: text.describe('for GET /v1/change; null for a dry run'),
  changes: z.array(opaque<Change>('as in the output of `pgorbit up --json`')),
  ...edited,
  /** What the hosts have found, such as the PostgreSQL installation. */
  notes: z.array(z.string()),
  warnings: z.array(z.string()),
  losses: z.array(z.string()).exactOptional().describe('of a dry run: what needs `yes`'),
  revision: z.int().describe('of the manifest in force, which is the former one while rows move'),
  manifest: z.string(),
  spec,
});
export type ChangePlan = z.output<typeof changePlan>;

/** The status accepts the phases of later releases, too. The API lists those of this one. */
const howFar = modelled(object({ ...fieldsOf(changeProgress), phase: nullable(changePhase) }));

export const change = call({
  name: 'POST /v1/change',
  summary:
    'Checks a change of the cluster and begins it; the agents then complete it by themselves',
  request: changeRequest,
  answer: changePlan,
});

export const progress = call({
  name: 'GET /v1/change',
  summary: 'How far a change is',
  leader: true,
  request: z.object({ id: name.exactOptional().describe('default: the newest change') }),
  answer: z.object({
    change: howFar.nullable().describe('null: there has been none'),
  }),
});

export const check = call({
  name: 'POST /v1/check',
  summary: 'Checks whether this host can carry out a change',
  request: z.object({ before: spec, after: spec }),
  answer: opaque<HostCheck>('what the checks have found'),
});

export const lock = call({
  name: 'POST /v1/lock',
  summary: 'Takes or renews the lock for changes, or releases it',
  leader: true,
  request: z.object({
    holder: z.string().describe('the machine and the PGORBIT_HOME of the command'),
    command: text.describe('null releases the lock'),
  }),
  answer: nothing,
});

export const replaceDocument = call({
  name: 'POST /v1/apply',
  summary: 'Replaces the cluster document, unless it has changed',
  leader: true,
  forwardMs: CHANGE_FORWARD_MS,
  request: z.object({
    revision: z.int().min(0).describe('the revision that is replaced; 0: there is none yet'),
    document: stored(CLUSTER),
    ...founding,
  }),
  answer: z.object({ revision: z.int() }),
});

export const edit = call({
  name: 'POST /v1/edit',
  summary: 'Like POST /v1/change with an edit, but restarts nothing',
  leader: true,
  forwardMs: CHANGE_FORWARD_MS,
  once: true,
  request: clusterEdit,
  answer: z.object({
    revision: z.int(),
    ...edited,
    id: name.describe('for GET /v1/change'),
  }),
});
