/** docs/sql.md has the columns of the views, and removes everything that the agent installs. */
import { expect, it } from 'vitest';
import {
  identityOf,
  installSql,
  SCHEMA,
  VIEWS,
  type View,
} from '../../src/members/postgres/views/objects.ts';
import { codeIn, rowsOf, sectionsOf, textOf } from './pages.ts';

const page = textOf('docs/sql.md');
const sections = sectionsOf(page);

/** The types of the columns by their names, without `as_of` and those that are always null. */
function columnsOf({ sql }: View): Record<string, string | undefined> {
  const plain = [...sql.matchAll(/\br\."(\w+)"/g)].map(([, name]) => [
    name,
    new RegExp(`[( ]"${name}" (\\w+)`).exec(sql)?.[1],
  ]);
  const computed = [...sql.matchAll(/(?<!null)::(\w+) as "(\w+)"/g)].map(([, type, name]) => [
    name,
    type,
  ]);
  return Object.fromEntries([...plain, ...computed]) as Record<string, string | undefined>;
}

it.each(VIEWS.filter(({ schema }) => schema === SCHEMA))(
  'has every column of $name with its type, and no other',
  (view) => {
    const documented = rowsOf(sections.get(identityOf(view))!).flatMap(([names, types]) =>
      codeIn(names).map((name, i) => [
        name.replaceAll('"', ''),
        codeIn(types)[i] ?? codeIn(types)[0],
      ]),
    );
    expect(Object.fromEntries(documented)).toEqual(columnsOf(view));
  },
);

it.each(VIEWS.filter(({ schema }) => schema !== SCHEMA))(
  'explains every column of $name that has a value',
  (view) => {
    const parts = sections.get('The polar views')!.split(/^(?=`polar_dma_)/m);
    const named = codeIn(parts.find((part) => part.startsWith(`\`${view.name}\``)));
    const columns = Object.keys(columnsOf(view));
    expect(columns).not.toEqual([]);
    expect(columns.filter((column) => !named.includes(column))).toEqual([]);
  },
);

// DROP SCHEMA … CASCADE drops the whole extension if one of its members is left in the schema.
it('takes every object out of plpgsql before it drops the schema', () => {
  const added = installSql({ plpgsql: true, objects: new Map() }).flatMap(
    (statement) => /^alter extension plpgsql add (.*)/.exec(statement)?.[1] ?? [],
  );
  const dropped = [...page.matchAll(/alter extension plpgsql drop (.*);/g)].map(([, one]) => one);
  expect(dropped.sort()).toEqual(added.sort());
});
