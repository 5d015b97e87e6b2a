import { spawn } from 'node:child_process';
import { join } from 'node:path';
import { clusterName } from '../../common/client/cluster.ts';
import {
  createLink,
  createToken,
  endLogins,
  listTokens,
  revokeToken,
} from '../../control/observe/console.ts';
import { CONSOLE_ROLES } from '../../model/console.ts';
import { PgorbitError } from '../../system/errors.ts';
import { adminDir } from '../../system/home.ts';
import type { Command, Define } from '../command.ts';
import type { Context } from '../context.ts';
import { renderTable } from '../print/table.ts';
import { parseChoice, parseSpan } from '../quantities.ts';
import { requireLoginName } from '../../model/asker.ts';

interface Options {
  role?: string;
  ttl?: string;
}

export const define: Define = (command) => {
  // The options have no defaults here, because these would override those of `token`.
  command
    .option('--role <role>', 'operator or viewer; a viewer can change nothing (default: operator)')
    .option(
      '--name <name>',
      'the name under which events record this login (default: "invited by" and your name)',
    )
    .option('--host <name>', 'the control host that serves it (default: the first that answers)')
    .option('--ttl <span>', 'how long the link is valid, up to 12h (default: 10min)')
    .option('--no-open', 'print the link without opening a browser');
  command.example('pgorbit console\npgorbit console --role viewer --host h2 --no-open');
  command.run<Options & { name?: string; host?: string; open: boolean }>(
    async (context, _operands, options) => {
      requireLoginName(options.name);
      const link = await createLink(context, {
        role: parseChoice(options.role ?? 'operator', '--role', CONSOLE_ROLES),
        ttlMs: ttlOf(options.ttl ?? '10min', '12h'),
        host: options.host,
        holder: options.name,
      });
      const { url, role, host, expires } = link;
      const caFile = await caFileFor(context, [url]);
      context.out.text(
        `The console of ${host}. This link logs in one ${role}, once, before ${expires}:\n\n  ${url}\n\n`,
      );
      if (caFile !== null)
        context.out.text(
          `Browsers warn of its certificate unless they trust ${caFile} (docs/guide/console.md).\n`,
        );
      context.out.document({ ...link, caFile });
      if (options.open && !context.out.json) openBrowser(url, context.env);
    },
  );
  token(command.sub('token', "create a token with which scripts use the console's API"));
  tokens(command.sub('tokens', 'list the tokens'));
  revoke(command.sub('revoke', 'revoke a token'));
  logout(command.sub('logout', 'end the sessions of all browsers, and void all links'));
};

function token(command: Command): void {
  command
    .argument('<name>', 'its name in lists and events')
    .option(
      '--role <role>',
      'viewer or operator; only an operator can start actions (default: viewer)',
    )
    .option('--ttl <span>', 'how long the token is valid, up to 3650d (default: 90d)');
  command.example('pgorbit console token deploy --role operator --ttl 30d');
  command.run<Options>(async (context, [name = ''], options) => {
    if (!/^[a-z\d][\w.-]{0,62}$/i.test(name))
      throw new PgorbitError('usage', `${JSON.stringify(name)} can't be the name of a token`, {
        hint: 'use up to 63 letters, digits, "_", "." and "-", and begin with a letter or a digit',
      });
    const made = await createToken(context, {
      name,
      role: parseChoice(options.role ?? 'viewer', '--role', CONSOLE_ROLES),
      ttlMs: ttlOf(options.ttl ?? '90d', '3650d'),
    });
    const caFile = await caFileFor(context, made.urls);
    context.out.text(
      `The ${made.role}'s token ${name} is valid until ${made.expires}. It is shown only now:\n\n  ${made.token}\n\n` +
        `Send it as "Authorization: Bearer TOKEN" to:\n\n${made.urls.map((url) => `  ${url}/api/status\n`).join('')}\n` +
        (caFile === null ? '' : `Their certificates are signed by ${caFile}.\n`),
    );
    context.out.document({ ...made, caFile });
  });
}

function tokens(command: Command): void {
  command.example('pgorbit console tokens');
  command.run(async (context) => {
    const listed = await listTokens(context);
    context.out.text(
      renderTable(listed.tokens, ({ name, role, created, expires }) => ({
        name,
        role,
        created,
        expires: Date.parse(expires) > Date.now() ? expires : `${expires} (expired)`,
      })) || 'There are no tokens. `pgorbit console token NAME` creates one.\n',
    );
    context.out.document(listed);
  });
}

function revoke(command: Command): void {
  command.argument('<name>', 'the name of the token').example('pgorbit console revoke deploy');
  command.run(async (context, [name = '']) => {
    const unconfirmed = await revokeToken(context, name);
    warnOf(context, unconfirmed, 'may accept the token until it is in touch with the others again');
    context.out.text(`The token ${name} is revoked.\n`);
    context.out.document({ revoked: name, unconfirmed });
  });
}

function logout(command: Command): void {
  command.example('pgorbit console logout');
  command.run(async (context) => {
    const { logins, absent } = await endLogins(context);
    warnOf(context, absent, 'may keep its sessions: repeat the command when it is back');
    context.out.text(`${logins} ${logins === 1 ? 'login has' : 'logins have'} ended.\n`);
    context.out.document({ logins, unconfirmed: absent });
  });
}

function warnOf(context: Context, hosts: readonly string[], consequence: string): void {
  for (const host of hosts) context.progress.warn(`${host} does not answer, and ${consequence}`);
}

function ttlOf(text: string, longest: string): number {
  const ms = parseSpan(text, '--ttl');
  if (ms <= parseSpan(longest, '--ttl')) return ms;
  throw new PgorbitError('usage', `--ttl is ${text}; it may be up to ${longest}`);
}

const caFileFor = async (context: Context, urls: readonly string[]): Promise<string | null> =>
  urls.some((url) => url.startsWith('https:'))
    ? join(adminDir(context.home, await clusterName(context)), 'ca.crt')
    : null;

/** Without a display, xdg-open would start a text browser, which uses the link up. */
function openBrowser(url: string, env: NodeJS.ProcessEnv): void {
  const program = env['BROWSER'] || ((env['DISPLAY'] || env['WAYLAND_DISPLAY']) && 'xdg-open');
  if (!program) return;
  spawn(program, [url], { env, detached: true, stdio: 'ignore' })
    .on('error', () => undefined)
    .unref();
}
