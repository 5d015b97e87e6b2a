/** The files of administrators and agents in PGORBIT_HOME, and the tokens. */
import { cephPool } from '../model/ceph.ts';
import { origin } from '../model/adoption.ts';
import { agentAddress, notice } from '../model/agents.ts';
import type { BuildSource } from '../model/build.ts';
import {
  list,
  nullable,
  number,
  numberOrNull,
  object,
  objectOf,
  oneOf,
  optional,
  text,
  textOrNull,
  texts,
  word,
} from '../model/schema.ts';
import { detachment } from '../model/report.ts';
import { clusterSpec, secretsDocument } from '../model/spec.ts';
import type { OrbitEvent } from '../system/event.ts';
import { lockOut } from '../model/lock-out.ts';
import { format, type Decoded } from './format.ts';
import { migrateSpecIn } from './spec.ts';
import { difference } from '../model/change.ts';

/** HOST/agent/agent.json: what an agent must know before it can reach any other agent. */
export const AGENT_CONFIG = format({
  version: 1,
  schema: object({
    format: oneOf(1),
    cluster: text,
    clusterId: text,
    host: text,
    /** All agents of the cluster, including this one. */
    agents: list(agentAddress),
    /**
     * The hosts whose agents founded the cluster. The agent of any other host is added to the
     * consensus by the agents that are already in it.
     */
    founders: texts,
  }),
});
export type AgentConfig = Decoded<typeof AGENT_CONFIG>;

/** HOST/agent/builds.json: for each major version, the build that the host has found by itself. */
export const CHOSEN_BUILDS = format({
  version: 1,
  schema: object({
    builds: list(object({ major: number, bin: text, source: word<BuildSource>() })),
  }),
  damaged: {
    code: 'state-corrupt',
    hint: 'set engine.bin to the build that the cluster uses, and delete the file',
  },
});
export type ChosenBuilds = Decoded<typeof CHOSEN_BUILDS>;

/** HOST/agent/dismissed.json: why this machine no longer belongs to the cluster. */
export const NOTICE = format({ version: 1, schema: notice });

/** HOST/agent/lock-out.json: the lock-out that keeps this host's cluster stopped. */
export const LOCK_OUT = format({ version: 1, schema: lockOut });

/** admin/rescue.json: what `promote --take-over` needs to finish without the lost cluster's agent. */
export const RESCUE = format({
  version: 1,
  schema: object({
    /** The name of the lost cluster. */
    origin: text,
    member: text,
    detached: detachment,
    manifest: text,
    secrets: secretsDocument,
    takenOver: texts,
    /** The repositories that could not be reached. */
    notLockedOut: optional(texts),
    /** That of the lost cluster's PgBouncer, which its manifest may not have named. */
    poolMode: optional(oneOf('transaction', 'session')),
  }),
});
export type Rescue = Decoded<typeof RESCUE>;

/** A new key and its certificate, while they replace the two PEM files. */
export const PENDING_IDENTITY = format({ version: 1, schema: object({ key: text, cert: text }) });

/** The content of a join or login token, which common/identity/token.ts packs into one word. */
export const TOKEN = format({
  version: 1,
  schema: object({
    kind: oneOf('join', 'login'),
    cluster: text,
    /** The name of the new host in a join token, or a random name in a login token. */
    name: text,
    /**
     * In a join token, the new host's address in the manifest and the port of its agent (null: the
     * agent chooses a port).
     */
    address: text,
    port: numberOrNull,
    /** The agents that the new machine can ask. */
    agents: list(object({ address: text, port: number })),
    /**
     * The SHA-256 hash of the authority's certificate, in base64url. With it the new machine checks
     * that it talks to the right cluster.
     */
    ca: text,
    /** 256 random bits, in base64url. */
    secret: text,
  }),
  damaged: { code: 'token-invalid', hint: 'create a new one' },
});

/** A line of HOST/agent/events.jsonl. */
export const EVENT = format({
  version: 1,
  schema: objectOf<OrbitEvent>({
    time: text,
    sequence: number,
    host: text,
    group: textOrNull,
    member: textOrNull,
    level: oneOf('info', 'warning', 'error'),
    kind: word<OrbitEvent['kind']>(),
    message: text,
    operation: textOrNull,
    count: optional(number),
    by: optional(text),
    id: optional(text),
    changes: optional(list(difference)),
  }),
});

/** admin/cluster.json */
export const CLUSTER_FILE = format({
  version: 1,
  schema: object({
    format: oneOf(1),
    cluster: text,
    clusterId: text,
    /** The agents of this machine. */
    agents: list(agentAddress),
    /** The agents of other machines, with their last known addresses. */
    remote: list(agentAddress),
    /** The hosts whose agents were the first voters of the cluster's consensus. */
    founders: texts,
  }),
  migrate: (raw) => ({ ...raw, remote: raw['remote'] ?? [] }),
});
export type ClusterFile = Decoded<typeof CLUSTER_FILE>;

/** admin/applied.json */
export const APPLIED_FILE = format({
  version: 1,
  schema: object({
    /** The absolute path of the user's manifest file, or null if there is none, as for the demo. */
    source: textOrNull,
    /** The folder that relative paths in the manifest are resolved against. */
    baseDir: text,
    /** The SHA-256 of the manifest text that was applied last. */
    sha256: text,
    /** While the copy of the manifest is replaced: the SHA-256 of its former and of its next text. */
    replacing: optional(texts),
    /** The spec that was applied, with all ports; null until the first `up` has applied it. */
    spec: nullable(clusterSpec),
  }),
  migrate: migrateSpecIn,
});
export type AppliedFile = Decoded<typeof APPLIED_FILE>;

const madeImage = object({ path: text, file: text, size: number, fs: oneOf('btrfs', 'xfs') });

/** admin/made.json, which is written before the images and folders are created. */
export const MADE_FILE = format({
  version: 1,
  schema: object({
    /** Volumes in image files. */
    images: list(madeImage),
    /** Folders of volumes outside the cluster's own folder. */
    folders: texts,
    /** The pools of Ceph in which the cluster may have images. */
    pools: optional(list(cephPool)),
  }),
});
export type MadeFile = Decoded<typeof MADE_FILE>;

/** admin/adoption.json: the server from which this machine has had the cluster's data copied. */
export const ADOPTION_FILE = format({
  version: 1,
  schema: object({
    origin,
    state: oneOf('begun', 'finished', 'abandoned'),
    /** Says how to drop the slot, if that has failed. */
    remains: optional(text),
  }),
});
export type AdoptionFile = Decoded<typeof ADOPTION_FILE>;
