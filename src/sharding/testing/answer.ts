/** The answer to a statement, in a form that is the same for a sharded cluster and one server. */
import type { Client, DatabaseError, QueryArrayResult } from 'pg';
import { FIRST_USER_OID } from '../catalog/definitions.sql.ts';

/** SQLSTATE feature_not_supported. */
export const REFUSED = '0A000';

/** The requests that remove what an earlier script has left. */
export const EMPTY_SCHEMA = [
  'rollback',
  'discard all',
  'drop schema if exists script cascade; create schema script; set search_path = script',
];

export const forOneServer = (sql: string): string => sql.replace(/ distribute by .*/, '');

/** Whether a statement determines the order of its rows. */
export const isOrdered = (sql: string): boolean => /order by [^)]*$|\bin order\b/.test(sql);

export interface Answer {
  code?: string | undefined;
  found: unknown;
}

export async function answerOf(
  client: Client,
  text: string,
  { ordered = isOrdered(text), values = [] as unknown[], isCitus = false } = {},
): Promise<Answer> {
  try {
    const results: QueryArrayResult[] = [
      await client.query({ text, values, rowMode: 'array' }),
    ].flat();
    const found = results.map(({ rows, command, rowCount, fields }) => {
      const texts = rows.map((row) => JSON.stringify(row));
      const columns = fields.map(
        (one) => `${one.name} ${Math.min(one.dataTypeID, FIRST_USER_OID)}`,
      );
      return [command, rowCount, columns, ordered ? texts : texts.sort()];
    });
    return { found };
  } catch (error) {
    const { code = 'unknown', message, constraint, position } = error as DatabaseError;
    // Citus appends the number of the shard to names, and leaves out the field for the constraint.
    return {
      code,
      found: isCitus
        ? [message.replaceAll(/_\d{6}\b/g, ''), position]
        : [message, constraint, position],
    };
  }
}
