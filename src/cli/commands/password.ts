import { createInterface } from 'node:readline/promises';
import { Writable } from 'node:stream';
import { drawPassword } from '../../engine/accounts.ts';
import { Interrupted } from '../../common/control.ts';
import { changePassword } from '../../control/operate/password.ts';
import { changeRolePassword } from '../../control/operate/role-password.ts';
import { shellWord } from '../../system/shell-word.ts';
import { PgorbitError } from '../../system/errors.ts';
import type { Define } from '../command.ts';
import type { Context } from '../context.ts';

interface Options {
  generate?: boolean;
  user?: string;
  group?: string;
}

export const define: Define = (command) => {
  command.option('--generate', 'set a random password, which `pgorbit uri` then prints');
  command.option('-U, --user <role>', 'the role (default: the superuser)');
  command.option(
    '-g, --group <name>',
    'with --user: the group of the role, if the cluster has several',
  );
  command.example(
    'pgorbit password\npgorbit password --user app --generate\npgorbit password < password.txt',
  );
  command.run<Options>(async (context, _operands, options) => {
    const { user: role, group } = options;
    if (role === undefined && group !== undefined)
      throw new PgorbitError('usage', 'the superuser has the same password in all groups', {
        hint: 'leave out --group, or name a role with --user',
      });
    const password =
      options.generate === true ? drawPassword() : checkPassword(await readPassword(context, role));
    if (role !== undefined && (await changeOfRole(context, role, group, password))) return;
    const { user, otherSite } = await changePassword(context, password);
    context.out.text(
      `The password of ${user} is changed. \`pgorbit sql\`, \`psql\` and \`uri\` use the new one.\n`,
    );
    if (otherSite !== null)
      context.progress.warn(
        `the other site has the same accounts: run \`pgorbit password --cluster ${otherSite}\` with the same password`,
      );
    context.out.document({ user });
  });
};

/** Returns false for the superuser. */
async function changeOfRole(
  context: Context,
  role: string,
  group: string | undefined,
  password: string,
): Promise<boolean> {
  const outcome = await changeRolePassword(context, { role, group, password });
  if (outcome === null) return false;
  const option = `--user ${shellWord(role)}`;
  context.out.text(
    `The password of ${role} is ${outcome.changed ? 'changed' : 'stored'}. \`pgorbit uri ${option}\` prints it.\n`,
  );
  if (outcome.otherSite !== null)
    context.progress.warn(
      `the other site accepts it, too; for its \`uri\`, run \`pgorbit password ${option} --cluster ${outcome.otherSite}\` with the same password`,
    );
  context.out.document({ user: role });
  return true;
}

/** Throws `usage` if the password is empty or contains a control character. */
function checkPassword(password: string): string {
  if (password !== '' && !/\p{Cc}/u.test(password)) return password;
  throw new PgorbitError(
    'usage',
    password === ''
      ? 'the password is empty'
      : 'the password contains a control character, such as a tab',
    { hint: '`pgorbit password --generate` makes one' },
  );
}

async function readPassword(context: Context, role = 'postgres'): Promise<string> {
  if (context.stdin.isTTY !== true) {
    const lines = createInterface({ input: context.stdin });
    for await (const line of lines) return line.replace(/^\uFEFF/, '');
    return '';
  }
  const password = await ask(context, `New password for ${role}: `);
  if ((await ask(context, 'The same again: ')) === password) return password;
  throw new PgorbitError('usage', 'the two passwords differ');
}

/** Asks a question at the terminal, and does not show the answer. */
async function ask({ stdin, stderr, signal }: Context, question: string): Promise<string> {
  const hidden = new Writable({ write: (_chunk, _encoding, done) => done() });
  const lines = createInterface({ input: stdin, output: hidden, terminal: true });
  stderr.write(question);
  try {
    return await lines.question('', { signal });
  } catch {
    // The user pressed Ctrl-C or Ctrl-D. In raw mode, the terminal sends no signal for Ctrl-C.
    throw new Interrupted();
  } finally {
    lines.close();
    stderr.write('\n');
  }
}
