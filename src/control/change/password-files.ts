/** Reads the files that `password_file` names. They are on the machine of the command. */
import type { Progress } from '../../common/control.ts';
import { named } from '../../engine/declared/step.ts';
import { type GivenPassword, PASSWORD_LENGTH } from '../../model/declared.ts';
import type { ClusterSpec } from '../../model/spec.ts';
import { PgorbitError, toReport } from '../../system/errors.ts';
import { readBelieved } from '../../system/named-file.ts';
import { decodeText } from '../../system/text.ts';

const MOST_BYTES = 8 * PASSWORD_LENGTH;

const refusal = (file: string, why: string): PgorbitError =>
  new PgorbitError('usage', `the password file ${file} ${why}`, {
    hint: 'write only the password into it, on one line; without `password_file`, pgorbit generates one',
  });

/** The only line of a file. No message shows any of its text. Pure. */
export function passwordIn(bytes: Buffer, file: string): string {
  const { text } = decodeText(bytes, `the password file ${file}`, 'usage');
  const [password, ...more] = text.split(/[\r\n]/).filter((line) => line.trim() !== '');
  if (password === undefined) throw refusal(file, 'is empty');
  if (more.length > 0) throw refusal(file, 'has several lines');
  if (password !== password.trim()) throw refusal(file, 'has a space before or after the password');
  if (/[\p{Cc}\p{Cf}]/u.test(password)) throw refusal(file, 'has an invisible character');
  if (password.length > PASSWORD_LENGTH) throw refusal(file, 'is too large');
  if (/^(?:SCRAM-SHA-256\$|md5[\da-f]{32}$)/.test(password))
    throw refusal(file, 'has a verifier instead of a password');
  return password;
}

export async function readPasswordFile(file: string): Promise<string> {
  return passwordIn(await readBelieved(file, MOST_BYTES, (why) => refusal(file, why)), file);
}

/** A file that is in force already may be on another machine, and must not prevent a start. */
export async function readPasswordFiles(
  progress: Progress,
  before: ClusterSpec | null,
  after: ClusterSpec,
): Promise<GivenPassword[]> {
  const found: GivenPassword[] = [];
  for (const { name: group, roles = [] } of Object.values(after.groups))
    for (const { name: role, passwordFile } of roles)
      try {
        if (passwordFile !== undefined)
          found.push({ group, role, password: await readPasswordFile(passwordFile) });
      } catch (error) {
        if (named(before?.groups[group]?.roles ?? [], role)?.passwordFile !== passwordFile)
          throw error;
        progress.warn(`${toReport(error).message}, so it is ignored`);
      }
  return found;
}
