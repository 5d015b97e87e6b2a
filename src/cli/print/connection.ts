/** Prints how to connect, in the form that `--format` names. */
import { asEnv, asJdbc, asUri, asVariables, type Connection } from '../../model/connection.ts';
import type { Context } from '../context.ts';
import { parseChoice } from '../quantities.ts';

export const FORMAT = [
  '--format <form>',
  'uri, env for a shell or a .env file, or jdbc (default: uri)',
] as const;

const FORMATS = { uri: asUri, env: asEnv, jdbc: asJdbc };

/** @throws `usage` */
export function printerOf({ out }: Context, given = 'uri'): (connection: Connection) => void {
  const format = parseChoice(given, '--format', ['uri', 'env', 'jdbc']);
  return (connection) => {
    out.text(`${FORMATS[format](connection)}\n`);
    out.document({
      uri: asUri(connection),
      ...(format === 'env' && { env: asVariables(connection) }),
      ...(format === 'jdbc' && { jdbc: asJdbc(connection) }),
    });
  };
}
