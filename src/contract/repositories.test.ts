import { describe, expect, it } from 'vitest';
import { CLUSTER } from './documents.ts';
import { decode, type Format } from './format.ts';
import { GROUP_RECORD } from './record.ts';
import {
  archiverFields,
  archiversOf,
  choiceOf,
  placesOf,
  repositoriesOf,
  repositoryAt,
  repositoryStatusFields,
} from './repositories.ts';
import { STATUS } from './status.ts';
import { COMMITS, writtenBy } from './testing/samples.ts';

const samplesOf = <T>(name: string, format: Format<T>): T[] =>
  COMMITS.flatMap(writtenBy).flatMap(([one, value]) =>
    one === name ? [decode(format, value, name)] : [],
  );

/** The JSON text of these fields, in the order in which `value` has them. */
const textOf = (value: object, ...fields: string[]): string =>
  JSON.stringify(Object.fromEntries(Object.entries(value).filter(([key]) => fields.includes(key))));

/** Of a test's samples, some have to have no repository, some one, and some several. */
function expectEachLength(lists: unknown[][]): void {
  expect(new Set(lists.map(({ length }) => Math.min(length, 2)))).toEqual(new Set([0, 1, 2]));
}

describe('in the samples of earlier releases', () => {
  const specs = samplesOf('CLUSTER', CLUSTER).flatMap(({ spec }) => Object.values(spec.groups));

  it('the archivers of a record become a list, and the same bytes again', () => {
    const records = samplesOf('GROUP_RECORD', GROUP_RECORD);
    expectEachLength(records.map(archiversOf));
    for (const record of records)
      expect(JSON.stringify(archiverFields(archiversOf(record)))).toBe(
        textOf(record, 'archive', 'otherArchives'),
      );
  });

  it('the repositories of a status become a list, and the same bytes again', () => {
    const groups = samplesOf('STATUS', STATUS).flatMap((status) => status.groups);
    expectEachLength(groups.map(repositoriesOf));
    for (const group of groups) {
      // Early releases wrote no `restorable`, and the first one no `archive`.
      const fields = ['archive', 'backups', 'restorable', 'repositories'].filter(
        (field) => field in group || field === 'backups' || field === 'repositories',
      );
      const written = repositoryStatusFields(repositoriesOf(group));
      expect(textOf(written, ...fields)).toBe(textOf(group, ...fields));
    }
  });

  it("the list of a spec begins with the group's own fields, and has each repository", () => {
    expectEachLength(specs.map(repositoriesOf));
    for (const group of specs) {
      const { archive = null, backup } = repositoriesOf(group)[0] ?? {};
      expect({ archive, backup }).toEqual({ archive: group.archive, backup: group.backup });
      for (const entry of group.repositories ?? [])
        expect(repositoryAt(group, entry.archive.to)).toBe(entry);
    }
  });

  it('a restore reads the only repository, or chooses among those that are allowed', () => {
    const single = specs.find((group) => placesOf(group).length === 1)!;
    expect(choiceOf(single)).toEqual({
      repo: single.archive!.to,
      keyFile: single.archive!.packing?.keyFile ?? undefined,
    });
    const several = specs.find((group) => placesOf(group).length > 1)!;
    const places = several.repositories!.map(({ archive }) => archive.to);
    expect(choiceOf(several).among?.map(({ to }) => to)).toEqual(places);
    expect(choiceOf(several, [places[1]!])).toMatchObject({ among: [{ to: places[1] }] });
  });
});
