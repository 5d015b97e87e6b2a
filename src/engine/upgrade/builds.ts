/** Chooses the builds of PostgreSQL for an upgrade. */
import type { EngineSpec } from '../../model/spec.ts';
import { PgorbitError } from '../../system/errors.ts';
import { findEngine, listEngines, type Engine } from '../find.ts';
import type { Builds } from './job.ts';

/** See check_bin_dir() in src/bin/pg_upgrade/exec.c. */
const OLD_NEEDS = ['postgres', 'pg_ctl', 'pg_controldata', 'pg_resetwal'];
const NEW_NEEDS = [
  ...OLD_NEEDS,
  'initdb',
  'pg_upgrade',
  'pg_dump',
  'pg_dumpall',
  'pg_restore',
  'psql',
  'vacuumdb',
];

const lacking = ({ tools }: Engine, needed: readonly string[]): string[] =>
  needed.filter((name) => !tools.has(name));

/**
 * If the running build lacks programs, as the embedded one does, another build of its major version
 * stands in. That one only reads catalogs, whose order does not depend on its collations. Pure.
 * @throws `engine-missing`
 */
export function chooseBuilds(running: Engine, wanted: Engine, all: readonly Engine[]): Builds {
  const old = [running, ...all].find(
    (one) => one.major === running.major && lacking(one, OLD_NEEDS).length === 0,
  );
  const unfit = [
    { engine: running, names: old === undefined ? lacking(running, OLD_NEEDS) : [] },
    { engine: wanted, names: lacking(wanted, NEW_NEEDS) },
  ].filter(({ names }) => names.length > 0);
  if (old !== undefined && unfit.length === 0) return { running, old, new: wanted };
  const sentences = unfit.map(
    ({ engine, names }) =>
      `PostgreSQL ${engine.version} in ${engine.bin} lacks ${names.join(', ')}`,
  );
  const commands = unfit.map(({ engine }) => `\`pgorbit engine install ${engine.major}\``);
  throw new PgorbitError(
    'engine-missing',
    `pg_upgrade needs full builds of both versions, but ${sentences.join(', and ')}`,
    { hint: `on the primary's host, run ${commands.join(' and ')}` },
  );
}

/** @throws `engine-missing` */
export async function findBuilds(running: Engine, spec: EngineSpec, home: string): Promise<Builds> {
  const wanted = await findEngine(spec, home);
  const others = lacking(running, OLD_NEEDS).length === 0 ? [] : await listEngines(home);
  return chooseBuilds(running, wanted, others);
}
