/** Runs scripts on a sharded cluster and on one server, and finds where they differ. */
import type { Client } from 'pg';
import { answerOf, EMPTY_SCHEMA, forOneServer, REFUSED, type Answer } from './answer.ts';
import { SEVERAL } from './random-tables.ts';
import { checkStoredRows } from './stored-rows.ts';

/** The classes of SQLSTATE for violated constraints and for errors that triggers raise. */
const INVALID_ROW = /^(?:23|P0)/;

export interface Outcome {
  /** The SQLSTATE of the cluster's error. */
  code: string | undefined;
  /** What the cluster has done wrong. */
  fault: string | undefined;
}

/** A cluster may word an error differently, and may find another invalid row first. */
function agree(sql: string, got: Answer, expected: Answer): boolean {
  if (got.code === undefined) return JSON.stringify(got) === JSON.stringify(expected);
  const areInvalidRows = [got, expected].every(({ code = '' }) => INVALID_ROW.test(code));
  return got.code === expected.code || (sql.includes(SEVERAL) && areInvalidRows);
}

async function ask(client: Client, sql: string): Promise<Answer> {
  const answer = await answerOf(client, sql);
  if (answer.code !== undefined && sql.startsWith('begin')) await client.query('rollback');
  return answer;
}

/** psql splits a line at semicolons, so changes that share an implicit transaction need \gexec. */
const forPsql = (requests: readonly string[]): string =>
  [...EMPTY_SCHEMA, ...requests]
    .map((sql) => (/^(?:insert|update) .*; /.test(sql) ? `select $r$${sql}$r$ \\gexec` : `${sql};`))
    .join('\n');

export class SideBySide {
  readonly #cluster: Client;
  readonly #plain: Client;
  readonly #nodes: ReadonlyMap<string, Client>;

  /** @param nodes direct connections to the cluster's gtm and datanodes */
  constructor(cluster: Client, plain: Client, nodes: ReadonlyMap<string, Client>) {
    this.#cluster = cluster;
    this.#plain = plain;
    this.#nodes = nodes;
  }

  /** Starts a script with requests that have to succeed. */
  async begin(schema: readonly string[]): Promise<void> {
    try {
      for (const sql of [...EMPTY_SCHEMA, ...schema])
        await Promise.all([this.#cluster.query(sql), this.#plain.query(forOneServer(sql))]);
    } catch (cause) {
      throw new Error(`This script fails:\n${forPsql(schema)}`, { cause });
    }
  }

  /**
   * The single server skips what the cluster refuses, so a refusal that changes rows is a fault.
   * The rows are checked after each request, because the next one could overwrite a wrong one.
   */
  async run(sql: string): Promise<Outcome> {
    const got = await ask(this.#cluster, sql);
    const { code } = got;
    const expected = code === REFUSED ? got : await ask(this.#plain, forOneServer(sql));
    const fault = agree(sql, got, expected)
      ? await checkStoredRows(this.#nodes, this.#plain).catch(String)
      : `the cluster answers ${JSON.stringify(got)}, one server ${JSON.stringify(expected)}`;
    return { code, fault };
  }

  /**
   * Returns a script for psql that shows a fault. It has only the last scene if that is enough.
   * @param scenes the requests up to the one that went wrong
   */
  async reproducer(schema: string[], scenes: string[][], fault: string): Promise<string> {
    const print = (requests: string[], what: string): string =>
      `${forPsql([...schema, ...requests])}\n-- ${what}`;
    const last = scenes.at(-1)!;
    await this.begin(schema);
    for (const [i, sql] of last.entries()) {
      const again = await this.run(sql);
      if (again.fault !== undefined) return print(last.slice(0, i + 1), again.fault);
    }
    return print(scenes.flat(), fault);
  }
}
