/**
 * The address of an S3 store, and the keys for it. Bucket and prefix come from
 * `s3://BUCKET/PREFIX`. The other settings come from these sources, the first one taking
 * precedence: options, the environment variables PGORBIT_S3_*, a configuration file that only its
 * owner may read, and the environment variables AWS_*.
 */
import { dirname, resolve } from 'node:path';
import { parse } from 'yaml';
import { BUCKET_NAME } from '../../model/backups.ts';
import { errnoOf, PgorbitError } from '../../system/errors.ts';
import { readAuthorities } from './authorities.ts';
import {
  keysOrSource,
  type Keys,
  type KeySource,
  DOCUMENT,
  type Document,
  type Given,
} from './source.ts';
import { foreignFile, readPrivateFile } from '../../system/paths/private-file.ts';
import { encryptionOf, type Encryption } from './encryption.ts';
import * as z from 'zod';

export type S3Settings = S3Address & (Keys | { source: KeySource });

export interface S3Address {
  bucket: string;
  /** Without `/` at the beginning and end. Empty for the whole bucket. */
  prefix: string;
  /** `https://host[:port]`, without the bucket. */
  endpoint: string;
  region: string;
  /**
   * `path`: the bucket follows the host name in a URL (MinIO and most others). `host`: the bucket
   * is a part of the host name (AWS, Alibaba OSS).
   */
  style: 'path' | 'host';
  /** The certificates of further authorities, PEM. */
  authorities?: string[];
  /** Without it, the bucket's default applies. */
  encryption?: Encryption;
}

/** Contains no secrets, because every user of the machine can see command-line options. */
export interface S3Options {
  endpoint?: string | undefined;
  region?: string | undefined;
  /** The path of a YAML or JSON file. */
  config?: string | undefined;
}

const AWS_NAMES: Partial<Record<keyof Document, string[]>> = {
  endpoint: ['AWS_ENDPOINT_URL_S3', 'AWS_ENDPOINT_URL'],
  region: ['AWS_REGION', 'AWS_DEFAULT_REGION'],
  accessKeyId: ['AWS_ACCESS_KEY_ID'],
  secretAccessKey: ['AWS_SECRET_ACCESS_KEY'],
  sessionToken: ['AWS_SESSION_TOKEN'],
  profile: ['AWS_PROFILE'],
  stsEndpoint: ['AWS_ENDPOINT_URL_STS'],
};

/** For `roleArn`, this is PGORBIT_S3_ROLE_ARN. */
const ownName = (key: string): string =>
  `PGORBIT_S3_${key.replaceAll(/[A-Z]/g, '_$&').toUpperCase()}`;

const DEFAULT_REGION = 'us-east-1';
const AWS_HOST = /\.(amazonaws\.com(\.cn)?|api\.aws)$/;

export const isS3 = (where: string): boolean => /^s3:\/\//i.test(where);

/** Throws PgorbitError `usage`, or `permission` if other users may read the configuration file. */
export async function s3Settings(
  where: string,
  options: S3Options,
  env: NodeJS.ProcessEnv,
): Promise<S3Settings> {
  const { bucket, prefix } = parseWhere(where);
  const path = options.config ?? env['PGORBIT_S3_CONFIG'];
  const given: Given = {
    own: readVariables(env, (key) => [ownName(key)]),
    file: path ? await readDocument(path) : {},
    aws: readVariables(env, (key) => AWS_NAMES[key] ?? []),
    env,
  };
  const all = { ...given.aws, ...given.file, ...given.own };
  const region = parseRegion(options.region ?? all.region ?? DEFAULT_REGION);
  const domain = region.startsWith('cn-') ? 'amazonaws.com.cn' : 'amazonaws.com';
  const endpoint = parseEndpoint(
    options.endpoint ?? all.endpoint ?? `https://s3.${region}.${domain}`,
  );
  const keys = keysOrSource(given, {
    where,
    region,
    // MinIO and Ceph have their token service at the store's address. A token that is meant for
    // them must not go to AWS.
    stsEndpoint:
      parseService('stsEndpoint', all.stsEndpoint) ??
      (AWS_HOST.test(new URL(endpoint).hostname) ? undefined : endpoint),
    metadataEndpoint: parseService('metadataEndpoint', all.metadataEndpoint),
  });
  const encryption = encryptionOf(all.sse, all.kmsKeyId);
  const authorities = await readAuthorities(all.ca, env);
  return {
    bucket,
    prefix,
    endpoint,
    region,
    style: all.style ?? usualStyle(endpoint, bucket),
    ...keys,
    ...(encryption && { encryption }),
    ...(authorities.length === 0 ? {} : { authorities }),
  };
}

/** An empty variable counts as unset. */
function readVariables(
  env: NodeJS.ProcessEnv,
  namesOf: (key: keyof Document) => string[],
): Document {
  const entries = DOCUMENT.keyof().options.flatMap((key) => {
    const name = namesOf(key).find((one) => env[one]);
    return name === undefined ? [] : [[key, env[name]]];
  });
  const parsed = DOCUMENT.safeParse(Object.fromEntries(entries));
  if (parsed.success) return parsed.data;
  const issue = parsed.error.issues[0]!;
  throw new PgorbitError('usage', `${ownName(issue.path.join())} has an invalid value`, {
    hint: allowedIn(issue),
  });
}

const allowedIn = (issue: z.core.$ZodIssue): string | undefined =>
  issue.code === 'invalid_value' ? `it may be ${issue.values.join(' or ')}` : undefined;

/**
 * Rejects a prefix with a part that is empty, `.` or `..`, because URLs are normalized without such
 * parts.
 */
function parseWhere(where: string): { bucket: string; prefix: string } {
  const match = /^s3:\/\/([^/?#]+)\/?([^?#]*)$/i.exec(where);
  const bucket = match?.[1] ?? '';
  const prefix = (match?.[2] ?? '').replace(/\/+$/, '');
  const sound =
    BUCKET_NAME.pattern.test(bucket) &&
    (prefix === '' ||
      (/^[\w!*'(). /-]+$/.test(prefix) &&
        prefix.split('/').every((part) => part !== '' && part !== '.' && part !== '..')));
  if (!sound)
    throw new PgorbitError('usage', `${JSON.stringify(where)} names no S3 store`, {
      hint: `write s3://BUCKET or s3://BUCKET/PREFIX; a bucket has ${BUCKET_NAME.rule}, and the address must not contain keys or passwords`,
    });
  return { bucket, prefix };
}

function parseEndpoint(text: string): string {
  const full = /^https?:\/\//i.test(text) ? text : `https://${text}`;
  const url = URL.canParse(full) ? new URL(full) : null;
  if (
    url === null ||
    url.username !== '' ||
    url.password !== '' ||
    url.search !== '' ||
    (url.pathname !== '/' && url.pathname !== '')
  ) {
    throw new PgorbitError('usage', 'the endpoint of the S3 store is not a valid URL', {
      hint: 'write it as https://HOST or http://HOST:PORT, without the bucket, and without keys',
    });
  }
  return url.origin;
}

function parseRegion(text: string): string {
  if (/^[\w.:-]*$/.test(text)) return text;
  throw new PgorbitError('usage', `${JSON.stringify(text)} is not the name of a region`, {
    hint: 'write it like eu-west-1; the address of the server belongs into --s3-endpoint',
  });
}

function parseService(key: keyof Document, text: string | undefined): string | undefined {
  if (text === undefined || (/^https?:\/\/[^@]+$/i.test(text) && URL.canParse(text))) return text;
  throw new PgorbitError('usage', `${key} of the S3 store is not a valid URL`, {
    hint: 'write it as https://HOST or http://HOST:PORT, without keys',
  });
}

/**
 * Alibaba OSS refuses the style `path`. The certificate for `*.s3.amazonaws.com` is not valid for a
 * bucket with a dot in its name.
 */
function usualStyle(endpoint: string, bucket: string): S3Settings['style'] {
  const { hostname } = new URL(endpoint);
  return /\.(amazonaws\.com(\.cn)?|aliyuncs\.com)$/.test(hostname) && !bucket.includes('.')
    ? 'host'
    : 'path';
}

async function readDocument(file: string): Promise<Document> {
  let text: string;
  try {
    const found = await readPrivateFile(file);
    text = found.text;
    if ((found.mode & 0o077) !== 0)
      throw new PgorbitError('permission', `${file} holds keys, and other users may read it`, {
        hint: `chmod 600 ${file}`,
      });
    if (found.isForeign) throw foreignFile(file);
  } catch (error) {
    if (error instanceof PgorbitError) throw error;
    if (errnoOf(error) === undefined) throw error;
    throw new PgorbitError(
      errnoOf(error) === 'EACCES' ? 'permission' : 'usage',
      `${file}, the settings of the S3 store, cannot be read: ${(error as Error).message}`,
      { hint: 'check --s3-config and PGORBIT_S3_CONFIG', cause: error },
    );
  }
  let value: unknown;
  try {
    value = parse(text);
  } catch {
    // The parser's message quotes the line, which may hold a key.
    throw new PgorbitError('usage', `${file} is no YAML document`, {
      hint: 'it has lines such as `endpoint: https://minio.example:9000`',
    });
  }
  const parsed = DOCUMENT.safeParse(value ?? {});
  if (parsed.success) {
    const document = parsed.data;
    for (const key of ['ca', 'webIdentityTokenFile'] as const)
      if (document[key] !== undefined) document[key] = resolve(dirname(file), document[key]);
    return document;
  }
  const issue = parsed.error.issues[0]!;
  throw new PgorbitError(
    'usage',
    `${file}: ${issue.code === 'unrecognized_keys' ? `it has keys that are not known: ${issue.keys.join(', ')}` : `${issue.path.join('.')} has an invalid value`}`,
    { hint: allowedIn(issue) ?? `its keys are ${Object.keys(DOCUMENT.shape).join(', ')}` },
  );
}
