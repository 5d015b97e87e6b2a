/** A refusal of the default engine says so if Citus would not make it. */
import { UpstreamError } from '../../wire/client.ts';
import { ClientError } from '../../wire/server.ts';
import { GTM } from '../nodes.ts';

/** The beginnings of the messages. */
const ON_ANY_TABLE = [
  'function .* may use distributed tables',
  'a function, trigger.* cannot use',
  '(?:this )?DO (?:block )?cannot',
  'procedures and DO blocks',
  'materialized views',
  'MERGE cannot',
  'EXPLAIN supports',
  'logical replication',
  'TABLESAMPLE',
];
const ON_ORDINARY_TABLES = [
  'trigger function',
  '(?:a|the) triggers?\\b',
  'a statement .* a trigger has a transition table',
  'the rows of .* it has rules',
  'view .* is not updatable',
  'a row security policy',
  'WHERE CURRENT OF',
  'ALTER TABLE cannot fill',
  'the statement cannot call',
  'subqueries in ON CONFLICT',
  'a statement cannot read a distributed table',
  'this data-modifying WITH query is not supported',
  '.* whose rows are copied between nodes',
  '.* that copies rows between nodes',
];

const HINTS = (
  [
    [ON_ANY_TABLE, 'The sharding engine Citus supports this.'],
    [
      ON_ORDINARY_TABLES,
      'The sharding engine Citus supports this for tables that are not distributed.',
    ],
  ] as const
).map(([starts, hint]) => ({ pattern: new RegExp(`^(?:${starts.join('|')})`), hint }));

export function withCitusHint(error: unknown): unknown {
  if (!(error instanceof ClientError || error instanceof UpstreamError)) return error;
  const report = error instanceof ClientError ? error.report('ERROR') : error.error;
  const found =
    report.code === '0A000' && HINTS.find(({ pattern }) => pattern.test(report.message));
  if (!found) return error;
  return new UpstreamError(GTM, { ...report, hint: `${report.hint ?? ''} ${found.hint}`.trim() });
}
