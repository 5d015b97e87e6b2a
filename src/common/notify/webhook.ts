/** Reads the files that a target of `notify` names. No error shows any of their text. */
import { X509Certificate } from 'node:crypto';
import { readAuthorities } from '../../backup/s3/authorities.ts';
import type { Webhook } from '../../decide/notify/formats.ts';
import { isWebhookUrl, type NotifyTarget } from '../../model/notify.ts';
import { PgorbitError } from '../../system/errors.ts';
import { readBelieved, type Refusal } from '../../system/named-file.ts';
import { decodeText } from '../../system/text.ts';

const MOST_BYTES = 16 * 1024;
/** Several times the size of a system's bundle. */
const MOST_AUTHORITY_BYTES = 1024 * 1024;

const refusalOf =
  (file: string, host: string, hint: string): Refusal =>
  (why) =>
    new PgorbitError('usage', `the file ${file} on ${host} ${why}`, { hint });

/** @throws `usage`, and `unsafe` for a file that root does not believe */
export async function readWebhook(target: NotifyTarget, host: string): Promise<Webhook> {
  const { format, url, urlFile, secretFile, caFile } = target;
  const isSecret = (line: string): boolean => /^[!-~]+$/.test(line);
  const authorities = await readAuthorities(undefined, process.env);
  if (caFile !== undefined) authorities.push(await readCertificates(caFile, host));
  return {
    format,
    url: url ?? (await readLine(urlFile!, host, 'URL', isWebhookUrl)),
    ...(secretFile && { secret: await readLine(secretFile, host, 'secret', isSecret) }),
    ...(authorities.length > 0 && { authorities }),
  };
}

async function readCertificates(file: string, host: string): Promise<string> {
  const hint =
    "on every host, put the certificate of the receiver's authority into it, in PEM format";
  const refusal = refusalOf(file, host, hint);
  const text = (await readBelieved(file, MOST_AUTHORITY_BYTES, refusal)).toString('latin1');
  try {
    // This parses the first certificate.
    if (text.includes('-----BEGIN ') && new X509Certificate(text).raw.length > 0) return text;
  } catch {
    // OpenSSL's reasons would not help.
  }
  throw refusal('has no certificate');
}

async function readLine(
  file: string,
  host: string,
  what: 'URL' | 'secret',
  isValid: (line: string) => boolean,
): Promise<string> {
  const hint = `on every host, write only the ${what} into it, on one line${what === 'URL' ? ' that begins with https:// or http://' : ''}`;
  const refusal = refusalOf(file, host, hint);
  const bytes = await readBelieved(file, MOST_BYTES, refusal);
  const [line, ...more] = decodeText(bytes, `the file ${file} on ${host}`, 'usage')
    .text.split(/[\r\n]/)
    .flatMap((one) => one.trim() || []);
  if (line === undefined) throw refusal('is empty');
  if (more.length > 0) throw refusal('has several lines');
  if (!isValid(line)) throw refusal(`has no valid ${what}`);
  return line;
}
