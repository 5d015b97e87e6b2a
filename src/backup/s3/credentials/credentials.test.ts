/** AWS's libraries and TLS, against services on loopback. Each address is set explicitly. */
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { inspect } from 'node:util';
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import {
  cleanUpIn,
  errorOf,
  errorWith,
  temporaryFolder,
} from '../../../system/testing/fixtures.ts';
import { TestS3 } from '../../testing/s3-server.ts';
import { behindTls, TestKeyService } from '../../testing/s3-services.ts';
import { s3VariablesOfAgent } from '../environment.ts';
import { S3Store } from '../s3-store.ts';
import { s3Settings } from '../settings.ts';

const cleanup = cleanUpIn(afterEach);
let s3: TestS3;
let service: TestKeyService;
let dir: string;
beforeEach(async () => {
  s3 = await TestS3.start(cleanup);
  service = await TestKeyService.start(cleanup);
  dir = temporaryFolder();
  mkdirSync(join(dir, '.aws'));
  writeFileSync(join(dir, 'token'), 'first-token');
  writeFileSync(
    join(dir, '.aws/credentials'),
    '[plain]\naws_access_key_id = S3RVER\naws_secret_access_key = S3RVER\naws_session_token = stored\n',
  );
  writeFileSync(
    join(dir, '.aws/config'),
    `[default]\ndefaults_mode = auto
[profile role]\nrole_arn = ${ROLE}\nsource_profile = plain\ndefaults_mode = auto
[profile web]\nrole_arn = ${ROLE}\nweb_identity_token_file = ${dir}/token
[profile machine]\nrole_arn = ${ROLE}\ncredential_source = Ec2InstanceMetadata
[profile chained]\nrole_arn = ${ROLE}\nsource_profile = machine
[profile task]\nrole_arn = ${ROLE}\ncredential_source = EcsContainer
[profile program]\ncredential_process = echo '{"Version":1,"AccessKeyId":"S3RVER","SecretAccessKey":"S3RVER","SessionToken":"printed"}'
[profile failing]\ncredential_process = echo hush >&2; false\n`,
  );
});

const ROLE = 'arn:aws:iam::1:role/backups';
const WEB = { credentials: 'web-identity', roleArn: ROLE, webIdentityTokenFile: 'token' };
const INSTANCE = [
  '/latest/api/token',
  '/latest/meta-data/iam/security-credentials/',
  '/latest/meta-data/iam/security-credentials/role',
];

async function storeWith(document: object, more: NodeJS.ProcessEnv = {}): Promise<S3Store> {
  const config = join(dir, 's3.yaml');
  const { endpoint } = s3.settings();
  const text = JSON.stringify({ endpoint, stsEndpoint: service.endpoint, ...document });
  writeFileSync(config, text, { mode: 0o600 });
  const env = {
    HOME: dir,
    AWS_EC2_METADATA_SERVICE_ENDPOINT: service.endpoint,
    AWS_CONTAINER_CREDENTIALS_FULL_URI: `${service.endpoint}/task`,
    ...more,
  };
  return new S3Store(await s3Settings('s3://backups', { config }, env), {
    signal: new AbortController().signal,
    limits: { tries: 2, firstWait: 1 },
  });
}

const tokens = (): unknown[] => s3.asked.map(({ headers }) => headers['x-amz-security-token']);

describe('keys', () => {
  it.each<[object, string, string[]]>([
    [{ profile: 'plain' }, 'stored', []],
    [{ profile: 'program' }, 'printed', []],
    [{ profile: 'role' }, 'session-1', ['AssumeRole']],
    [{ profile: 'web' }, 'session-1', ['AssumeRoleWithWebIdentity first-token']],
    [{ credentials: 'instance' }, 'session-1', INSTANCE],
    [{ credentials: 'instance', profile: 'machine' }, 'session-2', [...INSTANCE, 'AssumeRole']],
    [{ credentials: 'container' }, 'session-1', ['/task']],
  ])('come from %o, and from nowhere else', async (document, token, asked) => {
    const store = await storeWith(document);
    await Promise.all([store.put('a', Buffer.from('x')), store.put('b', Buffer.from('x'))]);
    expect([tokens(), service.asked]).toEqual([[token, token], asked]);
  });

  it('of a web identity are renewed with the current token when the store refuses them', async () => {
    const tls = await behindTls(service.endpoint, dir, cleanup);
    const store = await storeWith({ ...WEB, stsEndpoint: tls.endpoint, ca: tls.ca });
    await store.put('a', Buffer.from('x'));
    writeFileSync(join(dir, 'token'), 'second-token');
    s3.fault = ({ headers }) =>
      headers['x-amz-security-token'] === 'session-1'
        ? { kind: 'status', status: 400, code: 'ExpiredToken' }
        : null;
    expect(String(await store.get('a'))).toBe('x');
    expect(tokens()).toEqual(['session-1', 'session-1', 'session-2']);
    expect(service.asked.at(-1)).toBe('AssumeRoleWithWebIdentity second-token');
  });

  it.each([
    ['chained', 'machine would ask a metadata service'],
    ['task', 'task would ask a metadata service'],
    ['unknown', 'no AWS profile unknown'],
  ])('are not fetched for the profile %s', async (profile, message) => {
    const store = await storeWith({}, { AWS_PROFILE: profile });
    expect(await errorOf(store.get('a'))).toEqual(errorWith('usage', message));
    expect([service.asked, s3.asked]).toEqual([[], []]);
  });

  const DENIED =
    '<ErrorResponse><Error><Code>AccessDenied</Code><Message>hush</Message></Error></ErrorResponse>';
  it.each<[object, number, string, string, string]>([
    [WEB, 403, DENIED, 'permission', ': 403 AccessDenied'],
    [{ credentials: 'container' }, 503, 'hush', 'host-unreachable', ': 503'],
    [{ credentials: 'instance' }, 200, 'hush', 'permission', "instance's metadata service"],
    [{ profile: 'failing' }, 200, '', 'permission', 'profile failing gives no keys'],
  ])(
    'that %o fails to give are explained without secrets',
    async (document, status, body, code, message) => {
      service.failure = { status, body };
      const error = await errorOf((await storeWith(document)).get('a'));
      expect(error).toEqual(errorWith(code, message));
      expect(inspect(error)).not.toMatch(/hush|first-token/);
    },
  );
});

describe('a private certificate authority', () => {
  it('is trusted only if it is named, and only for the names in the certificate', async () => {
    const { endpoint, ca } = await behindTls(s3.settings().endpoint, dir, cleanup);
    const other = await behindTls(s3.settings().endpoint, dir, cleanup);
    const base = { endpoint, accessKeyId: 'S3RVER', secretAccessKey: 'S3RVER' };
    for (const [document, env] of [
      [{ ca }, { NODE_EXTRA_CA_CERTS: other.ca }],
      [{}, { PGORBIT_S3_CA: ca }],
      [{ ca: other.ca }, { AWS_CA_BUNDLE: ca }],
      [{}, s3VariablesOfAgent({ NODE_EXTRA_CA_CERTS: ca, AWS_CA_BUNDLE: join(dir, 'none') })],
    ] as const)
      expect(await (await storeWith({ ...base, ...document }, env)).get('a')).toBe(null);
    const byName = { ca, endpoint: endpoint.replace('127.0.0.1', 'localhost') };
    for (const document of [{}, { ca: other.ca }, byName])
      expect(await errorOf((await storeWith({ ...base, ...document })).get('a'))).toMatchObject({
        code: 'host-unreachable',
        hint: expect.stringContaining('`ca` in s3.yaml'),
      });
  });
});
