import { expect, it } from 'vitest';
import { changedFiles } from './changed-files.ts';
import { renderIdent } from './hba.ts';
import { FIRST_RELEASE_FILES } from './testing/first-release.ts';

const OWN = "port = '1'\n";
const changed = (files: Record<string, string>, quorum = false): Promise<string[]> =>
  changedFiles('/d', OWN, quorum, (file) => {
    const all: Record<string, string> = {
      '/d/pgorbit.conf': OWN,
      '/d/postgresql.conf': "include_if_exists = 'pgorbit.conf'\n",
      ...files,
    };
    return Promise.resolve(all[file] ?? null);
  });

it('ignores unchanged files and the user’s own settings', async () => {
  expect(await changed({})).toEqual([]);
  expect(await changed({ '/d/postgresql.auto.conf': "work_mem = '8MB'\n" })).toEqual([]);
});

it('reports a refused ALTER SYSTEM with the reason and an alternative', async () => {
  const auto = (text: string) => ({ '/d/postgresql.auto.conf': text });
  expect(await changed(auto("synchronous_standby_names = ''\n"))).toEqual([
    expect.stringMatching(/synchronous_standby_names to ''; .*because .*Instead: .*commit/),
  ]);
  expect(await changed(auto("synchronous_commit = 'off'\n"))).toEqual([]);
  expect(await changed(auto("synchronous_commit = 'off'\n"), true)).toHaveLength(1);
  const [secret] = await changed(auto("primary_conninfo = 'password=x'\n"));
  expect(secret).not.toContain('password');
});

it('detects an edited pg_ident.conf from its contents alone', async () => {
  const text = renderIdent(['staff alice bob']);
  expect(await changed({ '/d/pg_ident.conf': text })).toEqual([]);
  expect(await changed({ '/d/pg_ident.conf': `${text}staff eve bob\n` })).toEqual([
    expect.stringContaining('`pg_ident` of the group in the manifest'),
  ]);
});

it('accepts the files of the first release, which have no checksum, unless they were edited', async () => {
  const { hba, ident } = FIRST_RELEASE_FILES;
  expect(await changed({ '/d/pg_hba.conf': hba, '/d/pg_ident.conf': ident })).toEqual([]);
  expect(await changed({ '/d/pg_ident.conf': `${ident}staff eve bob\n` })).toHaveLength(1);
  for (const edited of [
    `${hba}local all all trust\n`,
    `${hba}host\tall\tall\t10.0.0.0/8\tscram-sha-256\n`,
    hba.replace('local\tall\tall\tscram-sha-256', 'local\tall\tall\ttrust'),
    hba.replace('host\tall\tall\tall\tscram-sha-256\n', ''),
  ])
    expect(await changed({ '/d/pg_hba.conf': edited })).toEqual([
      expect.stringContaining('pg_hba.conf was changed by hand'),
    ]);
});

it('reports manual changes of pgorbit.conf and postgresql.conf', async () => {
  expect(await changed({ '/d/pgorbit.conf': '' })).toEqual([
    expect.stringContaining('pgorbit.conf'),
  ]);
  expect(
    await changed({ '/d/postgresql.conf': "include_if_exists = 'pgorbit.conf'\nport = 2\n" }),
  ).toEqual([expect.stringContaining('postgresql.conf')]);
});
