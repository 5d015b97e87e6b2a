/** What the plans for roles and for databases consist of. */
import type { AppliedDeclarations, Declared } from '../../model/declared.ts';
import type { ErrorReport } from '../../system/errors.ts';
import type { Facts } from './facts.ts';

export interface Step {
  /** Where the statement runs. */
  database: string;
  sql: string;
  /** Follows `sql` as the role's password. It is kept apart, so that nothing shows it. */
  verifier?: string;
  /** What people see instead of `sql`, which has a secret. */
  shown?: string;
  createsExtension?: true;
  /** What the step repairs; null if the manifest asks for it for the first time. */
  drift: string | null;
}

/** A statement, a difference that pgorbit leaves as it is, or a reason to change nothing. */
export type Finding = Step | { warning: string } | { obstacle: ErrorReport };
export type Findings = Generator<Finding, void, void>;

export interface ServerInput {
  declared: Declared;
  applied: AppliedDeclarations;
  facts: Facts;
  /** Those of the server whose catalogs clients see: the gtm, or else the same one. */
  visible: Facts;
  /** The names of two of pgorbit's accounts. */
  superuser: string;
  monitor: string;
  isSharded: boolean;
}

/** A step for what all databases share. */
export const shared = (sql: string, drift: string | null): Step => ({
  database: 'postgres',
  sql,
  drift,
});

export const obstacle = (message: string, hint: string): Finding => ({
  obstacle: { code: 'unsafe', message, hint },
});

const indexes = new WeakMap<object, Map<string, unknown>>();

/** A plan looks up each of thousands of names, so a list gets an index, and must not change later. */
export function named<T extends { name: string }>(all: readonly T[], name: string): T | undefined {
  if (!indexes.has(all)) indexes.set(all, new Map(all.toReversed().map((one) => [one.name, one])));
  return indexes.get(all)!.get(name) as T | undefined;
}
