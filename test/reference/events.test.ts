/** docs/events.md has every kind of event that the code can record, with its levels. */
import { expect, it } from 'vitest';
import type { Operation } from '../../src/model/record.ts';
import type { Purpose } from '../../src/model/upgrade.ts';
import { OTHER_KINDS, PROBLEM_CODES } from '../../src/system/event-kinds.ts';
import type { OrbitEvent } from '../../src/system/event.ts';
import { ROOT } from '../support/built.ts';
import { eventsInTypes, type Leveled } from '../surface/from-types.ts';
import { codeIn, rowsOf, sectionsOf, textOf } from './pages.ts';

const KINDS = [...PROBLEM_CODES, ...OTHER_KINDS].sort();
const sections = sectionsOf(textOf('docs/events.md'));
const documented = [...sections]
  .flatMap(([heading, text]) => (heading === 'Fields' ? [] : rowsOf(text)))
  .map(([kind, levels]) => ({
    kind: codeIn(kind)[0]!,
    isProblem: kind!.endsWith('†'),
    levels: levels!.split(', '),
  }));

/** The code computes the kinds `NAME-done` and `NAME-failed`, so the compiler can't pair them with levels. */
const ENDINGS: Record<Operation['kind'] | Purpose, { done: string[]; failed: string[] }> = {
  switchover: { done: ['info'], failed: ['warning', 'error'] },
  promote: { done: ['info'], failed: ['warning', 'error'] },
  restart: { done: ['info'], failed: ['warning', 'error'] },
  reclone: { done: ['info'], failed: ['warning', 'error'] },
  restore: { done: ['warning'], failed: ['error'] },
  upgrade: { done: ['info'], failed: ['error'] },
  rehearsal: { done: ['info'], failed: ['error'] },
  rollback: { done: ['warning'], failed: ['error'] },
};

/** The event of a problem has the problem's level, except for these. */
const RAISED = new Set(['disk-low', 'slot-at-risk', 'composite-values-stale']);
/** The decider records these events itself, and the problems follow from its record. */
const OF_DECIDER = new Set(['wal-lost', 'page-damaged']);

const { events, problems } = eventsInTypes(ROOT);
const endings = Object.entries(ENDINGS).flatMap(([name, ends]) =>
  Object.entries(ends).map(([end, levels]) => ({ names: [`${name}-${end}`], levels })),
);
const isEnding = (kind: string): boolean => endings.some(({ names }) => names.includes(kind));
const places: Leveled[] = [
  ...events.filter(({ names }) => names.length === 1 || !names.every(isEnding)),
  ...problems.flatMap(({ names, levels }) =>
    names
      .filter((name) => !OF_DECIDER.has(name))
      .map((name) => ({ names: [name], levels: RAISED.has(name) ? ['warning'] : levels })),
  ),
  ...endings,
];

it('has every kind once, and no other', () => {
  expect(documented.map(({ kind }) => kind).sort()).toEqual(KINDS);
});

it('has only kinds that the code records', () => {
  expect([...new Set(places.flatMap(({ names }) => names))].sort()).toEqual(KINDS);
});

it('has the levels of each kind', () => {
  const wrong = documented.filter(({ kind, levels }) => {
    const own = places.filter(({ names }) => names.includes(kind));
    const possible = new Set(own.flatMap((place) => place.levels));
    // If both the kind and the level vary at a place, not every combination has to occur.
    const certain = own
      .filter((place) => new Set(place.names).size === 1 || new Set(place.levels).size === 1)
      .flatMap((place) => place.levels);
    return (
      levels.some((level) => !possible.has(level)) ||
      certain.some((level) => !levels.includes(level))
    );
  });
  expect(wrong).toEqual([]);
});

it('marks the kinds that are problems', () => {
  const marked = documented.filter(({ isProblem }) => isProblem).map(({ kind }) => kind);
  expect(marked.toSorted()).toEqual(PROBLEM_CODES.toSorted());
  expect(new Set(marked)).toEqual(new Set(problems.flatMap(({ names }) => names)));
});

it('has every field of an event, and no other', () => {
  const fields: Record<keyof OrbitEvent, 0> = {
    time: 0,
    sequence: 0,
    host: 0,
    group: 0,
    member: 0,
    level: 0,
    kind: 0,
    message: 0,
    operation: 0,
    count: 0,
    by: 0,
    id: 0,
    changes: 0,
  };
  const listed = rowsOf(sections.get('Fields')!).flatMap(([names]) => codeIn(names));
  expect(listed.sort()).toEqual(Object.keys(fields).sort());
});
