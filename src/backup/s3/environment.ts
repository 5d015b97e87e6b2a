/** The environment variables for S3 stores that a command passes on to the agents that it starts. */
import { delimiter, resolve } from 'node:path';

/**
 * Carries the files of AWS_CA_BUNDLE and NODE_EXTRA_CA_CERTS. With the latter, each process that an
 * agent starts would parse all certificates.
 */
const EXTRA_CA = 'PGORBIT_S3_EXTRA_CA';

/** An agent runs in the folder `/`, so these paths are made absolute. */
const PATHS =
  /^(PGORBIT_S3_(CONFIG|CA|WEB_IDENTITY_TOKEN_FILE)|AWS_(CONFIG|SHARED_CREDENTIALS|WEB_IDENTITY_TOKEN|CONTAINER_AUTHORIZATION_TOKEN)_FILE)$/;

/** A platform sets these. They complete a source of keys, but never choose one. */
const DETAILS =
  /^AWS_(ROLE_ARN|ROLE_SESSION_NAME|ENDPOINT_URL_STS|EC2_METADATA_SERVICE_ENDPOINT(_MODE)?|CONTAINER_CREDENTIALS_(RELATIVE|FULL)_URI)$/;

/** The files with certificate authorities that the environment names for all programs. */
export function authorityFilesIn(env: NodeJS.ProcessEnv): string[] {
  const passed = env[EXTRA_CA]?.split(delimiter) ?? [];
  const files = [...passed, env['AWS_CA_BUNDLE'], env['NODE_EXTRA_CA_CERTS']];
  return [...new Set(files.flatMap((file) => (file ? [resolve(file)] : [])))];
}

/** What an agent gets in addition to PGORBIT_*, or in their place. It includes no keys. */
export function s3VariablesOfAgent(env: NodeJS.ProcessEnv): Record<string, string> {
  const passed: Record<string, string> = {};
  for (const [name, value] of Object.entries(env)) {
    if (value && PATHS.test(name)) passed[name] = resolve(value);
    if (value && DETAILS.test(name)) passed[name] = value;
  }
  const authorities = authorityFilesIn(env);
  if (authorities.length > 0) passed[EXTRA_CA] = authorities.join(delimiter);
  return passed;
}
