/**
 * Requests that users and hosts send to agents. Unlike stored documents, they are checked strictly,
 * with zod. The other files of this folder take only types from here, so that they do not load it.
 */
import * as z from 'zod';
import { NEWEST, OLDEST } from './versions.ts';
import { PASSWORD_LENGTH } from './declared.ts';
import { MOST_REPOSITORIES } from './backups.ts';

export const name = z.string().min(1).max(256);
export const port = z.int().min(1).max(65_535);

const group = name.optional().describe('default: the only group');
const keepCredentials = z
  .boolean()
  .optional()
  .describe('do not change the passwords that applications use');

export const newDatabase = z.strictObject({ name, group });
export type NewDatabase = z.output<typeof newDatabase>;

export const newBackup = z.strictObject({
  group,
  to: z.string().min(1).max(4096).describe('a folder, or s3://BUCKET/PREFIX'),
  keepDays: z.int().min(1).optional().describe('default: nothing is deleted'),
});
export type NewBackup = z.output<typeof newBackup>;

export const givenPassword = z.strictObject({
  group: name,
  role: name,
  password: z.string().min(1).max(PASSWORD_LENGTH),
});

/** A change of a running cluster that leaves everything else in its manifest as it is. */
export const clusterEdit = z.discriminatedUnion('kind', [
  z.strictObject({
    kind: z.literal('add'),
    role: z.enum(['replica', 'logger', 'standby']),
    group,
    name: name.optional().describe('default: the first of n1, n2, … that is free'),
    host: name.optional().describe('default: the host with the fewest members'),
    port: port.optional().describe('default: a free one'),
    path: z.string().startsWith('/').optional().describe('the folder of its data'),
    volume: name.optional().describe('for a standby: a volume of its own'),
    source: name.optional().describe('for a standby: the member that it copies and follows'),
    rate: z
      .int()
      .min(1)
      .optional()
      .describe('for a standby: the maximum rate of its copy, in bytes per second'),
  }),
  /** Adds a datanode or a coordinator to a sharded cluster. */
  z.strictObject({
    kind: z.literal('add-node'),
    role: z.enum(['datanode', 'coordinator']),
    group: name.optional().describe('default: the only gtm'),
    name: name.optional().describe('default: the first of dn1, dn2, … or co1, co2, … that is free'),
    host: name.optional().describe('default: the least used host'),
    port: port.optional().describe('default: a free one'),
  }),
  z.strictObject({
    kind: z.literal('add-host'),
    name,
    address: name,
    port: port.optional(),
    zone: name.optional(),
  }),
  /** With `force`, a host that does not answer is removed together with its members. */
  z.strictObject({
    kind: z.literal('remove-host'),
    name,
    force: z.boolean().optional().describe('remove a silent host together with its members'),
    keepCredentials,
  }),
  /** Gives up the machine of a host that does not answer, so that another one can join as that host. */
  z.strictObject({
    kind: z.literal('replace-host'),
    name,
    address: name.optional().describe('of the new machine; default: the same'),
    port: port.optional().describe('of its agent; default: the same'),
    keepCredentials,
  }),
  /** Removes members, named as `n1` or `main/n1`, with their replication slots and files. */
  z.strictObject({ kind: z.literal('remove'), members: z.array(name).min(1) }),
  /** Adds or removes replicas until the group has this many, not counting the primary. */
  z.strictObject({ kind: z.literal('scale'), group, replicas: z.int().min(0).max(15) }),
  /** Changes PostgreSQL settings; null resets a setting to its default. */
  z.strictObject({
    kind: z.literal('set'),
    group,
    settings: z.record(name, z.string().nullable()).describe('null: the default of PostgreSQL'),
  }),
]);
export type ClusterEdit = z.output<typeof clusterEdit>;
export type NewMember = Omit<Extract<ClusterEdit, { kind: 'add' }>, 'kind'>;

const members = z.array(name).nullable().describe('null: all members of the group');

/**
 * An operation that a user requests for a group. The request returns an id at once, and the leading
 * agent then carries out the operation.
 */
export const operateRequest = z.discriminatedUnion('kind', [
  z.strictObject({
    kind: z.literal('switchover'),
    group: name,
    to: name.nullable().describe('null: the replica with the most WAL'),
    acceptLoss: z
      .boolean()
      .exactOptional()
      .describe('accept that unlogged tables are emptied, and logical slots stay behind'),
  }),
  /**
   * With `acceptLoss`, WAL that can't be read from the old primary is discarded. Such a request may
   * also replace a promotion that fails for that reason.
   */
  z.strictObject({
    kind: z.literal('promote'),
    group: name,
    member: name,
    force: z
      .boolean()
      .describe('must be true, to confirm that the old primary will be fenced permanently'),
    acceptLoss: z.boolean().exactOptional(),
  }),
  /**
   * With `primaryFirst`, the primary restarts before its replicas. This is needed when a setting
   * such as max_connections is lowered, since a standby's value must not be below the primary's.
   * With `switchover`, a replica takes over from the primary, whose server then starts again as a
   * replica.
   */
  z.strictObject({
    kind: z.literal('restart'),
    group: name,
    members,
    primaryFirst: z.boolean().exactOptional(),
    switchover: z
      .boolean()
      .exactOptional()
      .describe('a replica takes over from the primary, which then starts again as a replica'),
  }),
  z.strictObject({ kind: z.literal('reload'), group: name, members }),
  /** With `force`, a voter is reinitialized even if commits need its acknowledgements. */
  z.strictObject({
    kind: z.literal('reinit'),
    group: name,
    member: name,
    from: name.exactOptional().describe('the member to copy'),
    force: z.boolean().exactOptional().describe('also if commits need the vote of the member'),
    acceptLoss: z.boolean().exactOptional().describe('keep none of its present data'),
  }),
  z.strictObject({
    kind: z.literal('reclone'),
    group: name,
    members,
    drainMs: z.number().min(0).describe('how long to wait for the clients of a replica'),
  }),
]);
export type OperateRequest =
  | Exclude<z.output<typeof operateRequest>, { kind: 'reload' }>
  /** Only agents set `reset`: these settings are removed from postgresql.auto.conf first. */
  | { kind: 'reload'; group: string; members: string[] | null; reset?: string[] };

/** These become parts of paths. */
export const member = z.string().regex(/^[\w-]{1,64}$/);
const aside = z.string().regex(/^\.aside-[\w-]{1,32}$/);
const own = z.union([z.literal(''), aside]);

/** What a member's host may ask for. Except for `clone` and `fence`, it concerns the own images. */
export const imageOrder = z.discriminatedUnion('do', [
  /** Creates the member's image, with an empty file system. */
  z.object({ do: z.literal('create') }),
  /** Creates the member's image as a clone of another member's. */
  z.object({ do: z.literal('clone'), source: member }),
  /** Exports the member's image with a new key. All earlier keys become invalid. */
  z.object({ do: z.literal('export') }),
  /** Revokes the export of another member for good, and exports a throwaway view of its image. */
  z.object({ do: z.literal('fence'), predecessor: member }),
  /** Renames the member's image. */
  z.object({ do: z.literal('set-aside'), suffix: aside }),
  /** Creates a further image: an empty one, or a clone of the member's image with the suffix `from`. */
  z.object({ do: z.literal('create-aside'), suffix: aside, from: own.nullable() }),
  /** Exports such an image, or a throwaway view of it. */
  z.object({ do: z.literal('export-aside'), suffix: aside, isView: z.boolean() }),
  /** Makes such an image the member's, which must have none. */
  z.object({ do: z.literal('put-in-place'), suffix: aside }),
  /** Deletes an image. The empty suffix stands for the one in use. */
  z.object({ do: z.literal('delete'), suffix: own }),
]);
export type ImageOrder = z.output<typeof imageOrder>;

/** `at` is the time of the request. */
export const restoreAction = z.discriminatedUnion('do', [
  z.strictObject({
    do: z.literal('begin'),
    source: z.strictObject({
      kind: z.literal('backup'),
      repository: z.string().regex(/^(\/|s3:\/\/)/),
      among: z
        .array(
          z.strictObject({
            to: z.string().regex(/^(\/|s3:\/\/)/),
            keyFile: z.string().max(4096).exactOptional(),
          }),
        )
        .min(1)
        .max(MOST_REPOSITORIES)
        .exactOptional(),
      sufficient: z
        .array(z.string().max(4096))
        .max(MOST_REPOSITORIES)
        .exactOptional()
        .describe('those of `among` that may be used although another may have later commits'),
      backup: name,
      target: name,
      timeline: z.int().min(1).exactOptional(),
      jobs: z.int().min(1).exactOptional(),
      delta: z.literal(true).exactOptional().describe('overwrite the present data'),
      options: z.record(name, z.string().max(4096)),
    }),
  }),
  z.strictObject({ do: z.literal('undo') }),
  z.strictObject({
    do: z.literal('upgrade'),
    engine: z.strictObject({
      kind: z.literal('postgres'),
      version: z.int().min(OLDEST).max(NEWEST),
      bin: z.string().max(4096).regex(/^\//).nullable(),
    }),
    rehearse: z.literal(true).exactOptional(),
    jobs: z.int().min(1).max(256).exactOptional(),
  }),
  z.strictObject({ do: z.literal('rollback'), acceptLoss: z.boolean() }),
  z.strictObject({ do: z.literal('switch'), id: name, at: z.iso.datetime() }),
  z.strictObject({ do: z.literal('cancel'), id: name }),
  z.strictObject({ do: z.literal('discard') }),
]);
export type RestoreAction = z.output<typeof restoreAction>;

/** What a router asks of its host's agent for a superuser (topology/member-operation.ts). */
export const superuserRequest = z.strictObject({
  group: name,
  user: name,
  /** The user's SCRAM ClientKey and ServerKey. */
  clientKey: z.base64(),
  serverKey: z.base64(),
  /** Members are named by `ADDRESS:PORT`, or by their names. */
  operation: z.discriminatedUnion('kind', [
    z.strictObject({
      kind: z.literal('add'),
      role: z.enum(['replica', 'standby']),
      member: name,
    }),
    z.strictObject({ kind: z.literal('remove'), member: name }),
    z.strictObject({ kind: z.literal('switchover'), to: name }),
  ]),
});
export type MemberRequest = z.output<typeof superuserRequest>;

/** What the caller knows beyond the agents when an adoption is finished. */
export const finishClaims = z.strictObject({
  /** The latest checkpoint in the stopped source's pg_control. */
  stoppedAt: z
    .string()
    .regex(/^[\dA-F]{1,8}\/[\dA-F]{1,8}$/i)
    .exactOptional(),
  /** No other standby of the source will be promoted. */
  acceptStandbys: z.boolean().exactOptional(),
  /** Further standbys of the source that are to be checked. */
  standbys: z
    .array(z.strictObject({ host: name, port }))
    .max(32)
    .exactOptional(),
});
export type FinishClaims = z.output<typeof finishClaims>;

export const certificateRequest = z.object({
  /** The subject of the certificate: a host's name, or `admin`. */
  name,
  /** PEM (SubjectPublicKeyInfo), EC P-256. */
  publicKey: z.string().max(4096),
  /**
   * Proves possession of the private key: an ECDSA signature with SHA-256 over `name` and
   * `publicKey`, base64url.
   */
  signature: z.string().max(1024),
});
export type CertificateRequest = z.output<typeof certificateRequest>;

export const rotationStep = z.enum(['introduce', 'switch', 'drop']);
export type RotationStep = z.output<typeof rotationStep>;
