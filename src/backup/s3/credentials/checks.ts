/** Decides whether a profile may be used, and explains why keys could not be fetched. Pure. */
import { PgorbitError } from '../../../system/errors.ts';
import type { KeysOrder, KeysResult } from '../keys.ts';

type Profiles = Record<string, Record<string, string | undefined> | undefined>;

/** The values of `credential_source` that ask a metadata service, and the setting that allows it. */
const METADATA: Record<string, KeysOrder['kind']> = {
  Ec2InstanceMetadata: 'instance',
  EcsContainer: 'container',
};

/** Throws `usage` if the profile is missing, or leads to a metadata service that was not chosen. */
export function checkProfile({ kind, profile }: KeysOrder, profiles: Profiles): void {
  const seen = new Set<string>();
  for (let name = profile; name !== undefined && !seen.has(name);) {
    seen.add(name);
    const found = profiles[name];
    if (found === undefined)
      throw new PgorbitError('usage', `there is no AWS profile ${name}`, {
        hint: 'profiles are in ~/.aws/config and ~/.aws/credentials of the account that runs pgorbit, or in AWS_CONFIG_FILE and AWS_SHARED_CREDENTIALS_FILE',
      });
    const needed = METADATA[found['credential_source'] ?? ''];
    if (needed !== undefined && needed !== kind)
      throw new PgorbitError('usage', `the AWS profile ${name} would ask a metadata service`, {
        hint: `to allow it, set \`credentials: ${needed}\` and \`profile\` in s3.yaml`,
      });
    name = found['source_profile'];
  }
}

const SOURCES: Record<KeysOrder['kind'], { name: string; hint: string }> = {
  keys: {
    name: 'the AWS profile',
    hint: '`aws configure export-credentials --profile NAME` shows the reason; a profile that asks for an MFA code cannot be used',
  },
  'web-identity': {
    name: 'the web identity',
    hint: 'check the token file, `stsEndpoint`, and that the role `roleArn` trusts the issuer of the token',
  },
  instance: {
    name: "the instance's metadata service",
    hint: 'check that this machine has a role; in a container, the hop limit of the metadata service must be at least 2',
  },
  container: {
    name: "the container's metadata service",
    hint: 'check that the task or pod has a role',
  },
};

interface Failure {
  name?: string;
  message?: string;
  code?: string;
  statusCode?: number;
  $metadata?: { httpStatusCode?: number };
}

const NETWORK =
  /\b(ECONN[A-Z]+|ETIMEDOUT|E(HOST|NET)UNREACH|ENOTFOUND|EAI_AGAIN|EPIPE|TimeoutError)\b/;
const LATER = /Throttl|IDPCommunicationError/;

/** Shows only codes. The libraries' messages may quote tokens, keys, or the output of a program. */
export function explainFailure({ kind, profile }: KeysOrder, error: unknown): KeysResult {
  if (error instanceof PgorbitError) return { error: error.toReport(), passing: false };
  const { name = '', message = '', code = '', statusCode, $metadata } = error as Failure;
  const network = NETWORK.exec(`${code} ${name} ${message}`)?.[1];
  const status =
    $metadata?.httpStatusCode ?? statusCode ?? Number(/status: (\d{3})$/.exec(message)?.[1] ?? 0);
  const word = [code, $metadata === undefined ? '' : name].find((one) => /^\w{1,60}$/.test(one));
  const reason = network ?? `${status || ''} ${word ?? ''}`.trim();
  const passing = network !== undefined || status >= 500 || status === 429 || LATER.test(name);
  const source = SOURCES[profile === undefined ? kind : 'keys'];
  return {
    passing,
    error: {
      code: passing ? 'host-unreachable' : 'permission',
      message: `${source.name}${profile === undefined ? '' : ` ${profile}`} gives no keys for the S3 store${reason === '' ? '' : `: ${reason}`}`,
      hint: source.hint,
    },
  };
}
