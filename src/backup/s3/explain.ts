/**
 * Errors of an S3 store: decides whether to try again, and explains the error to the user. Pure.
 */
import { errnoOf, PgorbitError, type ErrorReport } from '../../system/errors.ts';

/** An answer with a status of failure. Its text is not kept: it may quote keys and signatures. */
export class Refusal extends Error {
  readonly status: number;
  readonly serviceCode: string | null;
  /** The bucket's region, if the answer names it. */
  readonly region: string | undefined;

  constructor(status: number, serviceCode: string | null, region: string | undefined) {
    super(`${status} ${serviceCode ?? ''}`.trim());
    this.status = status;
    this.serviceCode = serviceCode;
    this.region = region;
  }
}

/** An error that is explained already, and after which a request is tried again. */
export class PassingError extends PgorbitError {}

export const serviceCode = (error: unknown): string | null =>
  error instanceof Refusal ? error.serviceCode : null;

export const statusOf = (error: unknown): number | null =>
  error instanceof Refusal ? error.status : null;

/** Whether the server lacks a feature. Alibaba OSS says so with the status 400. */
export const isUnsupported = (error: unknown): boolean =>
  statusOf(error) === 501 || statusOf(error) === 405 || serviceCode(error) === 'NotImplemented';

/** Errors that are temporary, or say that the request was damaged in transit. */
const PASSING = new Set([
  'InternalError',
  'SlowDown',
  'SlowDownRead',
  'SlowDownWrite',
  'ServiceUnavailable',
  'RequestTimeout',
  'BadDigest',
  'XAmzContentChecksumMismatch',
  'IncompleteBody',
  'OperationAborted',
  'ConditionalRequestConflict',
  'Throttling',
  'RequestLimitExceeded',
  'XMinioServerNotInitialized',
]);

/** Network errors for which a retry is pointless. */
const LASTING_NETWORK = /CERT|SELF_SIGNED|UNABLE_TO|ERR_TLS|ERR_SSL|EPROTO|ERR_INVALID/;

/** The server does not answer, or stops in the middle of an answer. */
export class Stalled extends Error {
  readonly code = 'ETIMEDOUT';
  /** Whether a used connection was given up before the full timeout, because it alone may be dead. */
  readonly isEarly: boolean;

  constructor(ms: number, isEarly: boolean) {
    super(`no byte within ${ms} ms`);
    this.isEarly = isEarly;
  }
}

/** An answer that reports success, but is invalid or incomplete. */
export class BrokenAnswer extends Error {}

export function isPassing(error: unknown): boolean {
  if (error instanceof PgorbitError) return error instanceof PassingError;
  if (error instanceof Stalled || error instanceof BrokenAnswer) return true;
  const status = statusOf(error);
  if (status !== null)
    return (
      (status >= 500 && status !== 501 && status !== 507) ||
      status === 429 ||
      status === 408 ||
      PASSING.has(serviceCode(error) ?? '')
    );
  const network = errnoOf(error);
  return network !== undefined && !LASTING_NETWORK.test(network);
}

export interface Place {
  /** `s3://bucket/prefix/key` */
  where: string;
  bucket: string;
  endpoint: string;
  region: string;
}

/**
 * Explanations of the error codes of S3 (table "Error responses" in its documentation) and MinIO.
 */
const KNOWN: Record<string, (place: Place, error: Refusal) => ErrorReport> = {
  InvalidAccessKeyId: ({ endpoint }) => ({
    code: 'permission',
    message: `${endpoint} does not know the access key`,
    hint: 'check AWS_ACCESS_KEY_ID (or accessKeyId in the --s3-config document), and that the endpoint is the one that gave the key',
  }),
  SignatureDoesNotMatch: ({ endpoint }) => ({
    code: 'permission',
    message: `${endpoint} knows the access key, but the secret key does not belong to it`,
    hint: 'check AWS_SECRET_ACCESS_KEY (or secretAccessKey in the --s3-config document) for missing or added characters',
  }),
  ExpiredToken: ({ endpoint }) => ({
    code: 'permission',
    message: `the temporary keys for ${endpoint} have expired`,
    hint: 'get new ones; with `credentials` or `profile` in s3.yaml, pgorbit renews them by itself',
  }),
  InvalidToken: ({ endpoint }) => ({
    code: 'permission',
    message: `${endpoint} does not take the session token`,
    hint: 'check AWS_SESSION_TOKEN; unset it for keys that are not temporary',
  }),
  RequestTimeTooSkewed: ({ endpoint }) => ({
    code: 'operation-failed',
    message: `the clock of this machine differs from that of ${endpoint} by more than 15 minutes`,
    hint: 'set the clock (`timedatectl set-ntp true`), and try again',
  }),
  NoSuchBucket: ({ bucket, endpoint }) => ({
    code: 'no-such-backup',
    message: `there is no bucket ${bucket} at ${endpoint}`,
    hint: 'create it, or check its name, the endpoint and the region: pgorbit creates no buckets',
  }),
  AuthorizationHeaderMalformed: wrongRegion,
  PermanentRedirect: wrongRegion,
  IllegalLocationConstraintException: wrongRegion,
  AccessDenied: ({ where }) => ({
    code: 'permission',
    message: `the access key lacks a permission for ${where}`,
    hint: 'it needs s3:ListBucket and s3:ListBucketMultipartUploads on the bucket, and s3:GetObject, s3:PutObject, s3:DeleteObject and s3:AbortMultipartUpload on its objects; a policy that demands encryption needs `sse` or `kmsKeyId` in s3.yaml, and a KMS key needs kms:GenerateDataKey and kms:Decrypt',
  }),
  SecondLevelDomainForbidden: ({ endpoint }) => ({
    code: 'usage',
    message: `${endpoint} needs the bucket in the host name`,
    hint: 'set `style: host` in s3.yaml, or PGORBIT_S3_STYLE=host',
  }),
  QuotaExceeded: full,
  XMinioStorageFull: full,
  XMinioAdminBucketQuotaExceeded: full,
  InsufficientStorage: full,
  InvalidObjectState: ({ where }) => ({
    code: 'operation-failed',
    message: `${where} lies in a storage class that cannot be read at once`,
    hint: 'restore it from the archive tier first (`aws s3api restore-object`)',
  }),
};

/** The error code that is assumed for each HTTP status if the answer contains no code. */
const BY_STATUS: Record<number, string> = {
  301: 'PermanentRedirect',
  403: 'AccessDenied',
  404: 'NoSuchBucket',
  507: 'XMinioStorageFull',
};

function wrongRegion({ bucket, region }: Place, { region: right }: Refusal): ErrorReport {
  return {
    code: 'usage',
    message: `bucket ${bucket} is not in region ${region}${right === undefined ? '' : `, but in ${right}`}`,
    hint: `--s3-region ${right ?? 'REGION'}, or AWS_REGION, names the right one`,
  };
}

function full({ where }: Place): ErrorReport {
  return {
    code: 'volume-full',
    message: `there is no room left for ${where}`,
    hint: 'make room there, or raise the quota (`pgorbit backup rm --keep N --repo REPOSITORY` drops old backups), and try again',
  };
}

/** Turns an error of the store into a PgorbitError. */
export function explainS3(error: unknown, place: Place): unknown {
  if (error instanceof PgorbitError) return error;
  if (error instanceof Refusal) {
    const { status } = error;
    const code = error.serviceCode ?? BY_STATUS[status] ?? '';
    const known = KNOWN[code]?.(place, error);
    if (known !== undefined) return PgorbitError.fromReport(known);
    const shown = `${status}${/^\w+$/.test(code) ? ` ${code}` : ''}`;
    if (isPassing(error))
      return new PgorbitError(
        'host-unreachable',
        `${place.endpoint} answers ${shown} again and again for ${place.where}`,
        { hint: 'the store is overloaded or unavailable: try again later' },
      );
    return new PgorbitError(
      'operation-failed',
      `${place.endpoint} refused ${place.where}: ${shown}`,
      {
        hint: 'look the code up in the documentation of the store, and check that it is compatible with S3',
      },
    );
  }
  if (error instanceof BrokenAnswer)
    return new PgorbitError('operation-failed', `${place.endpoint}: ${error.message}`, {
      hint: 'is it a server that speaks S3?',
      cause: error,
    });
  const network = errnoOf(error);
  if (network === undefined) return error;
  if (LASTING_NETWORK.test(network))
    return new PgorbitError(
      'host-unreachable',
      `the certificate of ${place.endpoint} is not accepted: ${network}`,
      {
        hint: 'for an authority of your own, `ca` in s3.yaml, or PGORBIT_S3_CA, names the file with its certificate; for a server without TLS, begin the endpoint with http://',
        cause: error,
      },
    );
  const what =
    network === 'ENOTFOUND' || network === 'EAI_AGAIN'
      ? 'its name is not known'
      : network === 'ECONNREFUSED'
        ? 'nobody listens there'
        : `the connection breaks off or is silent (${network})`;
  return new PgorbitError('host-unreachable', `${place.endpoint} cannot be reached: ${what}`, {
    hint: 'check --s3-endpoint (or AWS_ENDPOINT_URL), the network and the firewall, and try again',
    cause: error,
  });
}
