import { execFileSync } from 'node:child_process';
import { chmodSync, chownSync, mkdirSync, readdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { beforeEach, describe, expect, onTestFinished, test } from 'vitest';
import { psqlMajor } from '../control/machine/machine.ts';
import { describeBuild } from '../engine/builds/describe.ts';
import { citusIn } from '../engine/citus.ts';
import { findEngine } from '../engine/find.ts';
import { complaint } from '../engine/refused-settings.ts';
import { runForeign } from './foreign-program.ts';
import { postgresOsUser } from './os-user.ts';
import { release } from './reach.ts';
import { temporaryFolder } from './testing/fixtures.ts';

const user = await postgresOsUser();

describe.skipIf(user === null)(`root${user === null ? ' (skipped: needs root)' : ''}`, () => {
  let top: string;
  let bin: string;

  beforeEach(() => {
    top = temporaryFolder();
    bin = join(top, 'build', 'bin');
    mkdirSync(bin, { recursive: true, mode: 0o755 });
  });

  /** `tee` writes the file, for the reason given in engine/find.test.ts. */
  function program(name: string, script: string): string {
    const file = join(bin, name);
    execFileSync('tee', [file], { input: `#!/bin/sh\n${script}\n` });
    chmodSync(file, 0o755);
    return file;
  }

  test("asks a build only as PostgreSQL's account", async () => {
    const marks = join(top, 'marks');
    mkdirSync(marks);
    for (const name of ['postgres', 'initdb', 'pg_config', 'psql'])
      program(name, `touch ${marks}/${name}$1-$(id -u); echo '${name} (PostgreSQL) 18.4'`);
    for (const folder of [marks, bin]) chownSync(folder, user!.uid, user!.gid);
    const engine = await findEngine({ kind: 'postgres', version: 18, bin }, top);
    await expect(describeBuild(engine)).rejects.toThrow('plpgsql.so');
    await citusIn(bin, engine.tools);
    await complaint(engine, []);
    await psqlMajor({ PATH: bin });
    expect(readdirSync(marks).sort()).toEqual(
      [
        'pg_config--pkglibdir',
        'pg_config--sharedir',
        'postgres--version',
        'postgres-C',
        'psql--version',
      ].map((call) => `${call}-${user!.uid}`),
    );
  });

  test.each(['build', 'build/bin', 'build/bin/postgres', 'build/lib/libpq.so'])(
    'runs a program in a closed folder itself only until another account owns %s',
    async (part) => {
      const file = program('postgres', 'id -u');
      chmodSync(top, 0o700);
      mkdirSync(join(top, 'build', 'lib'), { mode: 0o755 });
      writeFileSync(join(top, 'build', 'lib', 'libpq.so'), '', { mode: 0o644 });
      expect((await runForeign(file, [])).stdout).toBe('0\n');
      onTestFinished(() => release(bin, user));
      chownSync(join(top, part), user!.uid + 1, 0);
      expect((await runForeign(file, [])).stdout).toBe(`${user!.uid}\n`);
    },
  );
});
