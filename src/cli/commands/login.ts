import type { Define } from '../command.ts';
import { readToken } from '../token.ts';
import { logIn } from '../../control/hosts/join.ts';

export const define: Define = (command) => {
  command.argument(
    '<token>',
    'the token that `pgorbit host admin-token` has printed; `-` reads it from standard input, `@FILE` from a file',
  );
  command.example('pgorbit login pgorbit-login-…\npgorbit login @token.txt');
  command.run(async (context, [token = '']) => {
    const cluster = await logIn(context, await readToken(context, token));
    context.out.text(`This machine may manage cluster ${cluster} now: try \`pgorbit status\`.\n`);
    context.out.document({ cluster });
  });
};
