/**
 * A major upgrade as bare commands, without agents, routers or checks. It runs on the old data that
 * pgorbit has kept. The pause lasts from the primary's stop to the first acknowledged write.
 */
import { availableParallelism } from 'node:os';
import { dirname, join } from 'node:path';
import { fence } from '../../src/engine/fence.ts';
import { DROP_COLUMN_VERSIONS, knowsColumnVersions } from '../../src/engine/upgrade/catalogs.ts';
import { cleanEnvironment } from '../../src/system/environment.ts';
import { giveTo, postgresOsUser } from '../../src/system/os-user.ts';
import { mustRun } from '../../test/support/program.ts';
import { underWrites } from './load.ts';

export interface BareSetting {
  /** A member's folder with data that were shut down. */
  folder: string;
  /** How the folder is cloned. Null for a quorum group, whose data are upgraded in place. */
  clone: 'btrfs' | 'xfs' | null;
  oldBin: string;
  newBin: string;
  installUser: string;
  /** The first of two free ports. */
  port: number;
  settings: Record<string, string>;
}

const CONFIGURE = `configure() {
  printf "%s\\n" "$SETTINGS" "port = $2" "listen_addresses = '127.0.0.1'" "unix_socket_directories = ''" > $1/postgresql.conf
  : > $1/postgresql.auto.conf
  printf "%s\\n" 'local all all trust' 'host all,replication all 127.0.0.1/32 trust' > $1/pg_hba.conf
}
follow() {
  configure $1 $((PGPORT + 1))
  echo "primary_conninfo = 'host=127.0.0.1 port=$PGPORT user=$PGUSER application_name=replica'" >> $1/postgresql.conf
  touch $1/standby.signal
}`;

/** Does the work of the rsync command in pg_upgrade's manual: links the replica's own files. */
const UPGRADE_REPLICA = `mkdir -m 700 replica-new; cd new
  find . -type d -print0 | (cd ../replica-new; xargs -0 mkdir -p)
  find . -type f \\( -links 1 -o -name '*_*' \\) -print0 | xargs -0 cp --parents -t ../replica-new
  find . -type f -links +1 ! -name '*_*' -print0 | (cd ../replica; xargs -0 cp -l --parents -t ../replica-new)
  cd ..; follow replica-new`;

/** @returns the duration of each step of the pause, in ms */
export async function bareUpgrade(setting: BareSetting): Promise<Record<string, number>> {
  const { folder, clone, oldBin, newBin, installUser, port } = setting;
  const user = await postgresOsUser();
  const site = clone === null ? folder : join(dirname(folder), 'bare');
  const env = {
    ...cleanEnvironment(),
    OLD: oldBin,
    NEW: newBin,
    PGHOST: '127.0.0.1',
    PGPORT: String(port),
    PGUSER: installUser,
    PGDATABASE: 'postgres',
    SETTINGS: Object.entries(setting.settings)
      .map(([name, value]) => `${name} = '${value}'`)
      .join('\n'),
  };
  const shell = async (cwd: string, script: string): Promise<number> =>
    (await mustRun('sh', ['-ec', `${CONFIGURE}\n${script}`], { cwd, env, ...user })).ms;
  const ifQuorum = (script: string): string => (clone === null ? script : ':');
  const synchronous = `-o "-c synchronous_standby_names=${clone === null ? 'replica' : ''}"`;
  const uri = `postgresql://${installUser}@127.0.0.1:${port}/postgres`;
  const steps: Record<string, number> = {};
  await giveTo(folder, user);
  try {
    await shell(
      folder,
      `$NEW/initdb -D new -U $PGUSER -E UTF8 --locale=C.UTF-8 --data-checksums
      configure data $PGPORT; configure new $PGPORT
      $OLD/pg_ctl -D data -l log ${synchronous} start
      ${ifQuorum('$OLD/pg_basebackup -D replica -c fast; follow replica; $OLD/pg_ctl -D replica -l log start')}`,
    );
    await underWrites(uri, async () => {
      await shell(folder, '$OLD/psql -c checkpoint');
      steps['stop'] = await shell(
        folder,
        `$OLD/pg_ctl -D data stop; ${ifQuorum('$OLD/pg_ctl -D replica stop')}`,
      );
      if (clone === 'btrfs')
        steps['clone'] = (await mustRun('btrfs', ['subvolume', 'snapshot', folder, site])).ms;
      if (clone === 'xfs')
        steps['clone'] = (await mustRun('cp', ['-a', '--reflink=always', folder, site])).ms;
      if (!(await knowsColumnVersions({ bin: newBin })))
        steps['catalogs'] = await shell(
          site,
          `for name in postgres template1; do $OLD/postgres --single -D data -F $name <<'END'
${DROP_COLUMN_VERSIONS.replaceAll('\n', ' ')}
END
          done`,
        );
      steps['pg_upgrade'] = await shell(
        site,
        `$NEW/pg_upgrade -b $OLD -d data -D new -s /tmp -p $PGPORT -P $PGPORT --link --no-sync -j ${availableParallelism()}`,
      );
      if (clone === null) steps['replica'] = await shell(site, UPGRADE_REPLICA);
      steps['flush'] = await shell(site, 'sync -f new');
      steps['start'] = await shell(
        site,
        `$NEW/pg_ctl -D new -l log ${synchronous} start
        ${ifQuorum('$NEW/pg_ctl -D replica-new -l log -W start')}
        $NEW/psql -c 'insert into pgbench_history (delta) values (1)'`,
      );
    });
    return steps;
  } finally {
    for (const dir of new Set([folder, site]))
      for (const name of ['data', 'replica', 'new', 'replica-new'])
        await fence(join(dir, name), null);
  }
}
