/** Finds out what holds back vacuum, and whether a primary nears the wraparound of its IDs. */
import type { MemberProblem } from '../../model/report.ts';
import { describeHolder, type XminHolder } from '../../model/xmin.ts';
import { printable } from '../../system/printable.ts';

type Finding = Omit<MemberProblem, 'since'>;

/** The oldest unfrozen IDs of a primary. */
export interface Ages {
  xid: number;
  multixact: number;
  /** The databases that have them. */
  xidDatabase: string;
  multixactDatabase: string;
  /** The ages at which autovacuum has to freeze a table. */
  xidLimit: number;
  multixactLimit: number;
}

const WARNED_AGE = 1e9;
/** If autovacuum is told to freeze later than that, it gets this many more IDs to do so. */
const GRACE = 1e8;
/**
 * PostgreSQL stops 3 million IDs before the wraparound (SetTransactionIdLimit() in varsup.c, and
 * SetMultiXactIdLimit() in multixact.c), give or take the three special IDs.
 */
const STOP_AGE = 2 ** 31 - 1 - 3_000_000 - 3;
/** A younger xmin is not what has kept vacuum from freezing. */
const BLAMED_AGE = 1e8;

/** A limit of -2 means that DROP DATABASE was interrupted. */
const DATABASES = 'pg_database where datconnlimit <> -2';
export const MULTIXACT_AGE_AT_CHECKPOINT =
  '(select (next_multixact_id::text::int8 - oldest_multi_xid::text::int8) & 4294967295 from pg_control_checkpoint())';

/**
 * SQL for Ages, in a query that has `r.recovery`; null while all IDs are young. mxid_age() would wait
 * for a process that waits for the disk, so it is called only when the last checkpoint gives cause.
 */
export const AGES = `case when not r.recovery and greatest((select max(age(datfrozenxid)) from ${DATABASES}), ${MULTIXACT_AGE_AT_CHECKPOINT}) >= ${WARNED_AGE}
  then (select json_build_object('xid', max(age(datfrozenxid)), 'multixact', max(mxid_age(datminmxid)),
    'xidDatabase', (array_agg(datname order by age(datfrozenxid) desc, datname))[1],
    'multixactDatabase', (array_agg(datname order by mxid_age(datminmxid) desc, datname))[1],
    'xidLimit', current_setting('autovacuum_freeze_max_age')::int8,
    'multixactLimit', current_setting('autovacuum_multixact_freeze_max_age')::int8) from ${DATABASES}) end`;

/**
 * SQL for the XminHolder, in a query that has `r.recovery`. Snapshots and the feedback of replicas
 * repeat the ID of the oldest transaction, so that comes first among equals.
 */
export const XMIN_HOLDER = `case when not r.recovery then (select json_build_object('kind', kind, 'name', name, 'age', age, 'active', active) from (
    select 'session' as kind, pid::text as name, greatest(age(backend_xid), age(backend_xmin)) as age, true as active,
        case when age(backend_xid) >= coalesce(age(backend_xmin), 0) then 0 else 2 end as rank
      from pg_stat_get_activity(null) where pid <> pg_backend_pid() and backend_type <> 'autovacuum worker'
    union all select 'prepared', gid, age(transaction), false, 0 from pg_prepared_xact()
    union all select 'slot', slot_name, greatest(age(s.xmin), age(catalog_xmin)), active, 1
      from pg_get_replication_slots() s where wal_status is distinct from 'lost') holders
  where age > 0 order by age desc, rank, name limit 1) end`;

const RELEASE: Record<XminHolder['kind'], string> = {
  session: 'end that session (`pgorbit top` lists it)',
  prepared: 'commit it or roll it back',
  slot: 'let its consumer or replica go on, or drop a slot of yours that nobody needs',
};

/** The message has no figures, because each new one causes an event. Pure. */
export function wraparoundProblems(ages: Ages | null, holder: XminHolder | null): Finding[] {
  if (ages === null) return [];
  const [worst] = [
    { ids: 'transaction', age: ages.xid, limit: ages.xidLimit, of: ages.xidDatabase },
    {
      ids: 'multixact',
      age: ages.multixact,
      limit: ages.multixactLimit,
      of: ages.multixactDatabase,
    },
  ]
    .filter(({ age, limit }) => age >= Math.max(WARNED_AGE, limit + GRACE))
    .sort((a, b) => b.age - a.age);
  if (worst === undefined) return [];
  const hasStopped = worst.age >= STOP_AGE;
  const what = `the wraparound of its ${worst.ids} IDs`;
  const database = `database ${printable(worst.of)}`;
  const blamed = holder !== null && holder.age >= BLAMED_AGE ? holder : null;
  const freeze =
    worst.of === 'template0'
      ? 'wait for autovacuum, since nobody else can connect to template0'
      : 'run `vacuumdb --all` as a superuser';
  return [
    {
      code: 'wraparound',
      level: 'warning',
      message:
        (hasStopped
          ? `PostgreSQL refuses writes, because ${database} has reached ${what}`
          : `${database} is nearing ${what}, at which PostgreSQL refuses writes`) +
        (blamed === null ? '' : `; ${describeHolder(blamed)} holds the oldest xmin`),
      hint: `${blamed === null ? '' : `${RELEASE[blamed.kind]}, and then `}${freeze}`,
      ...(hasStopped && { stops: 'writes' }),
    },
  ];
}
