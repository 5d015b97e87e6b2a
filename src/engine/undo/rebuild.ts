/** Runs the steps on the primary, and keeps account of what is back and what is not. */
import type { Undone } from '../../model/mistake.ts';
import { PgorbitError } from '../../system/errors.ts';
import { watch } from '../name-check.ts';
import { quoteLiteral } from '../quote.ts';
import { retryingLocks } from './locks.ts';
import type { Gone, Key } from './objects.ts';
import type { Phase } from './recipes/recipe.ts';
import { admit, runAs } from './rights/owners.ts';
import { createAndLoad } from './rows.ts';
import { jsonOf, reasonOf, stateOf, type Progress, type Session } from './session.ts';
import type { Statement, Step } from './steps.ts';
import type { Distrust } from './trust.ts';

/** These say nothing about the object: locks, a lack of resources, a cancellation, a broken disk. */
const TROUBLE = /^(?:55P03|40|53|57|58030)/;

export const UNKNOWN_KIND = 'pgorbit does not create objects of this kind';

/** An essential object has failed for lack of one that only pg_dump can bring back. */
export class NeedsDump extends PgorbitError {}

export const titleOf = ({ kind, name }: Gone): string =>
  `${kind.replace('table constraint', 'constraint')} ${name}`;

const nameOf = ({ object, optional }: Step): string =>
  optional === null ? titleOf(object) : `${optional} of ${titleOf(object)}`;

const inPhases = (steps: Step[], ...phases: Phase[]): Step[] =>
  phases.flatMap((phase) => steps.filter((step) => step.phase === phase));

export class Rebuild {
  /** The number of rows of each table. */
  readonly rows = new Map<Key, number>();
  readonly #failures = new Map<Step, string>();
  readonly #creators = new Map<Key, Step>();
  readonly #objects = new Map<Key, Gone>();
  readonly #steps: Step[] = [];
  readonly #primary: Session;
  readonly #distrust: Distrust;
  readonly #progress: Progress;

  constructor(primary: Session, distrust: Distrust, progress: Progress) {
    this.#primary = primary;
    this.#distrust = distrust;
    this.#progress = progress;
  }

  get missing(): Undone['missing'] {
    return [...this.#failures].map(([step, reason]) => ({ name: nameOf(step), reason }));
  }

  hasSteps(key: Key): boolean {
    return this.#creators.has(key);
  }

  isBack(key: Key): boolean {
    return this.hasSteps(key) && !this.#failures.has(this.#creators.get(key)!);
  }

  /** Adds the objects of one mistake, and does everything that locks no table against its writers. */
  async build(copy: Session, objects: Gone[], steps: Step[]): Promise<void> {
    const owners = [
      ...objects.flatMap(({ owner }) => (owner === null ? [] : quoteLiteral(owner))),
      ...steps
        .flatMap(({ statements }) => statements.flat())
        .flatMap((one) => (typeof one === 'string' ? [] : one.owner)),
    ];
    await admit(this.#primary, owners, null);
    await this.#holdNames(copy, objects);
    this.#steps.push(...steps);
    for (const one of objects) this.#objects.set(one.key, one);
    for (const step of steps) if (step.creates) this.#creators.set(step.object.key, step);
    // All tables count at once, so that a refusal names all the room that they need.
    const oids = steps.flatMap(({ creates, object: { kind, key } }) =>
      creates && kind === 'table' ? key.split(' ')[1]! : [],
    );
    const [bytes] = await copy.run(
      `select coalesce(sum(pg_total_relation_size(one)), 0) from unnest('{${oids.join()}}'::oid[]) one`,
    );
    this.#progress.onWrite(Number(bytes));
    for (const step of inPhases(steps, 'define', 'link', 'complete', 'fill'))
      await this.#run(step, copy);
  }

  /** Keeps other transactions from renaming the schemas that the statements name, and watches the rest. */
  async #holdNames(copy: Session, objects: readonly Gone[]): Promise<void> {
    const primary = this.#primary;
    const names = objects.flatMap(({ loans }) => loans.filter(([, kind]) => kind === 'schema'));
    const schemas = await copy.rows(`select oid, nspname from pg_namespace
      where quote_ident(nspname) in (select json_array_elements_text(${jsonOf([...new Set(names.map(([, , name]) => name))])}))`);
    const named = `json_to_recordset(${jsonOf(schemas)}) as named(oid oid, nspname name) join pg_namespace n using (oid)`;
    const needs = [...new Set(objects.flatMap((one) => one.needs))].map((key) => key.split(' '));
    await primary.asSuperuser(`select from ${named} for key share of n;
      select ${watch(`select (one->>0)::regclass, (one->>1)::oid from json_array_elements(${jsonOf(needs)}) one
        where one->>0 in ('pg_class', 'pg_type')`)}`);
    const [renamed] = await primary.run(
      `select named.nspname from ${named} where named.nspname <> n.nspname`,
    );
    if (renamed !== undefined)
      throw new PgorbitError('state-conflict', `schema ${renamed} was renamed meanwhile`);
  }

  async #runAll(statements: readonly Statement[]): Promise<void> {
    let pending: string[] = [];
    for (const one of [...statements, null]) {
      if (typeof one === 'string') {
        pending.push(one);
        continue;
      }
      if (pending.length > 0) await this.#primary.asSuperuser(pending.join(';'));
      pending = [];
      if (one !== null) await runAs(this.#primary, one);
    }
  }

  /** The rest of what has to precede the commit. */
  link(): Promise<void> {
    return this.#withLocks(inPhases(this.#steps, 'lock'));
  }

  /** The tables are back whatever happens here, so it throws nothing. */
  async validate(): Promise<void> {
    const primary = this.#primary;
    for (const step of inPhases(this.#steps, 'validate', 'adopt'))
      try {
        // It would read the partitions again, and block their writers meanwhile.
        if (
          step.creates &&
          [...this.#failures.keys()].some(
            ({ object, creates }) => !creates && this.#isBelow(object, step.object),
          )
        )
          throw new Error('it is not valid for all partitions');
        await primary.begin();
        await (step.phase === 'adopt' ? this.#withLocks([step]) : this.#run(step));
        await primary.commit();
      } catch (error) {
        this.#failures.set(step, reasonOf(error));
        await primary.run('rollback').catch(() => undefined); // A lost session has rolled back.
      }
  }

  #isBelow(key: Gone | undefined, top: Gone): boolean {
    return (
      key?.isForeignKey === true &&
      (key === top ||
        key.needs.some((need) => this.#isBelow(this.#creators.get(need)?.object, top)))
    );
  }

  #withLocks(steps: Step[]): Promise<void> {
    return retryingLocks(this.#primary, this.#progress, async () => {
      for (const step of steps) this.#failures.delete(step);
      for (const step of steps) await this.#run(step);
    });
  }

  /** The objects of unknown kinds that this one needs, itself or through others that have failed. */
  #unknownNeeds({ needs }: Gone, seen = new Set<Key>()): Gone[] {
    return needs.flatMap((key) => {
      const need = this.#objects.get(key);
      if (need === undefined || this.isBack(key) || seen.has(key)) return [];
      return this.hasSteps(key) ? this.#unknownNeeds(need, seen.add(key)) : [need];
    });
  }

  /** @param copy is needed to create a table */
  async #run(step: Step, copy?: Session): Promise<void> {
    const primary = this.#primary;
    const { object, statements, creates, isEssential } = step;
    const { key, kind, name, owner, loans, home, needs } = object;
    if (!this.isBack(key) || statements.flat().length === 0) return;
    if (home !== null && !object.isForeignKey && !this.isBack(home))
      return void this.#failures.set(step, `${object.homeName} is not back`);
    if (creates || step.phase === 'validate') this.#progress.onDetail(nameOf(step));
    try {
      if (creates && kind === 'table') {
        const load = {
          table: name,
          owner: owner!,
          loans,
          create: () => this.#runAll(statements[0]!),
        };
        this.rows.set(key, await createAndLoad({ copy: copy!, primary }, load, this.#progress));
        await this.#runAll(statements.slice(1).flat());
      } else {
        await primary.run('savepoint step');
        await this.#runAll(statements.flat());
        await primary.run('release step');
      }
    } catch (cause) {
      const state = stateOf(cause);
      const unknown = this.#unknownNeeds(object).map(titleOf);
      const reason =
        unknown.length > 0
          ? `it needs ${[...new Set(unknown)].join(' and ')}, and ${UNKNOWN_KIND}`
          : this.#distrust.explain(cause);
      if (isEssential || state === null || TROUBLE.test(state)) {
        const earlier = [...this.#failures]
          .filter(([one]) => one.creates && needs.includes(one.object.key))
          .map(([one, why]) => ` (${nameOf(one)}: ${why})`);
        throw new (unknown.length > 0 ? NeedsDump : PgorbitError)(
          'operation-failed',
          `${nameOf(step)}: ${reason}${earlier.join('')}`,
          { cause },
        );
      }
      await primary.run('rollback to step; release step');
      this.#failures.set(step, reason);
    }
  }
}
