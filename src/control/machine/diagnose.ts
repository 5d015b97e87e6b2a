/**
 * The checks of `pgorbit doctor`, one function each. They change nothing, except that the embedded
 * PostgreSQL may be copied into PGORBIT_HOME.
 */
import { readFile, statfs } from '../../system/paths/fs.ts';
import { findPort } from '../../common/checks/ports.ts';
import { tryPostgresAccount } from '../../system/account.ts';
import { openCgroup } from '../../system/cgroup.ts';
import { logoutRisk } from '../../system/linger.ts';
import { engineOfCluster } from '../../engine/builds/chosen.ts';
import { EMBEDDED_LACKS } from '../../engine/builds/packages.ts';
import { findEngine, listEngines, type Engine } from '../../engine/find.ts';
import { postgresOsUser } from '../../system/os-user.ts';
import { toReport } from '../../system/errors.ts';
import { volumeFacts } from '../../volume/facts.ts';
import { chooseDriver } from '../../volume/probe.ts';
import { listAgents, listClusters, readApplied } from '../../common/client/admin.ts';
import { Cluster } from '../../common/client/cluster.ts';
import type { Control } from '../../common/control.ts';
import { describeOutdated, hostsWithoutRelease, outdated } from '../../decide/cluster/releases.ts';
import { nearestFolder } from '../../system/nearest-folder.ts';
import { memoryFacts } from '../../common/checks/memory.ts';
import { findPsql } from './machine.ts';
import { chooseImageFs, imageObstacle } from '../../volume/image-fs.ts';
import { FIRST_MEMBER_PORT } from '../../decide/cluster/ports.ts';
import { readStatus } from '../observe/status.ts';
import { formatBytes } from '../../common/units.ts';
import type { ClusterSpec } from '../../model/spec.ts';
import { NEWEST_BY_DEFAULT, SUPPORTED } from '../../model/versions.ts';
import { citusIn, howToInstallCitus } from '../../engine/citus.ts';
import { faultOf, findPgBouncer, HOW_TO_INSTALL } from '../../engine/pgbouncer.ts';
import { SOUND_VERSION, unfixedHoles } from '../../engine/pgbouncer-holes.ts';
import { volumesOf } from '../../contract/volumes.ts';
import { checkCeph } from './ceph.ts';
import { checkRepositories, specsHere } from './diagnose-backups.ts';
import { checkMemory } from './diagnose-memory.ts';
import { checkNames } from './diagnose-names.ts';
import { obstacleTo } from '../../volume/network/needs.ts';
import { partChangedBy } from '../../system/paths/exposure.ts';
import { clusterReasons } from '../../decide/health/compat.ts';
import type { StatusDocument } from '../../model/api.ts';
import { MEND_CERTIFICATES } from '../../common/identity/validity.ts';
import { invalidCertificates } from './invalid-certificates.ts';
import type { Finding } from './finding.ts';

const GB = 1024 ** 3;
const MB = 1024 ** 2;

type Result = Omit<Finding, 'what'>;

export async function diagnose(control: Control): Promise<Finding[]> {
  const { home, env } = control;
  let read: Promise<StatusDocument[]> | undefined;
  const statuses = (): Promise<StatusDocument[]> => (read ??= readStatuses(control));
  let known: ReturnType<typeof specsHere> | undefined;
  const specs = (): ReturnType<typeof specsHere> => (known ??= specsHere(control));
  const unlessOnCeph = (check: () => Promise<Result>) => async (): Promise<Result> => {
    const [result, volumes] = [await check(), (await specs()).flatMap(volumesOf)];
    const isNeedless = volumes.length > 0 && volumes.every(({ kind }) => kind === 'ceph');
    return isNeedless && result.state === 'warn'
      ? { state: 'ok', found: 'not needed on Ceph' }
      : result;
  };
  const checks: [string, () => Promise<Result>][] = [
    // bin/pgorbit refuses a Node that is too old.
    ['Node', async () => ({ state: 'ok', found: process.versions.node })],
    ['home', () => folder(home)],
    ['PostgreSQL', () => engines(home)],
    ['full build', () => fullBuild(home)],
    ['Citus', () => citus(home)],
    ['PgBouncer', async () => pgBouncer(await statuses(), await specs())],
    ['minor release', async () => releases(await statuses())],
    ['OS user', osUser],
    ['logout', logout],
    ['cgroup v2', cgroup],
    ['copy on write', unlessOnCeph(() => clones(home))],
    ['image volumes', unlessOnCeph(images)],
    ['network volumes', unlessOnCeph(networkVolumes)],
    ['Ceph', async () => checkCeph(await specs())],
    ['memory', () => checkMemory(home)],
    ['/dev/shm', shm],
    ['disk', () => disk(home)],
    ['locale', async () => locale(env)],
    ['ports', ports],
    ['host names', () => checkNames(control)],
    ['clocks', async () => clocks(await statuses())],
    ['certificates', () => certificates(home)],
    ['repositories', async () => checkRepositories(control, await specs())],
    ['psql', () => psql(env)],
  ];
  const findings: Finding[] = [];
  for (const [what, check] of checks) {
    try {
      findings.push({ what, ...(await check()) });
    } catch (error) {
      const { message, hint } = toReport(error);
      findings.push({ what, state: 'fail', found: message, mend: hint });
    }
  }
  return findings;
}

async function folder(home: string): Promise<Result> {
  await chooseDriver(await nearestFolder(home), 'copy');
  const part = await partChangedBy(await postgresOsUser(), home);
  return part === null
    ? { state: 'ok', found: home }
    : {
        state: 'warn',
        found: `${home}; PostgreSQL's account can change ${part}, and so can move the agents' files away`,
        mend: 'for new clusters, set PGORBIT_HOME to a folder that only root can change',
      };
}

async function engines(home: string): Promise<Result> {
  const found = await listEngines(home);
  if (found.length > 0)
    return {
      state: 'ok',
      found: found
        .map((engine) => `${engine.version} (${engine.source}: ${engine.bin})`)
        .join(', '),
    };
  return {
    state: 'fail',
    found: `none of version ${SUPPORTED}`,
    mend: 'apt-get install postgresql, or pgorbit engine install 18',
  };
}

/** Warns if a cluster of this machine, or a new one, would run the embedded build. */
async function fullBuild(home: string): Promise<Result> {
  const isEmbedded = (engine: Promise<Engine>): Promise<boolean> =>
    engine.then(
      ({ source }) => source === 'embedded',
      () => false,
    );
  const users: string[] = [];
  for (const cluster of await listClusters(home)) {
    const spec = (await readApplied(home, cluster).catch(() => null))?.spec;
    if (spec && (await isEmbedded(engineOfCluster(spec.engine, { home, cluster }))))
      users.push(`cluster ${cluster}`);
  }
  if (await isEmbedded(findEngine({ kind: 'postgres', version: null, bin: null }, home)))
    users.push('new clusters');
  if (users.length === 0) return { state: 'ok', found: 'no cluster uses the embedded PostgreSQL' };
  return {
    state: 'warn',
    found: `the embedded PostgreSQL serves ${users.join(', ')}, and is meant for trying pgorbit: ${EMBEDDED_LACKS}`,
    mend: `pgorbit engine install ${NEWEST_BY_DEFAULT}`,
  };
}

async function pgBouncer(statuses: StatusDocument[], specs: ClusterSpec[]): Promise<Result> {
  const used = statuses.flatMap(({ groups }) =>
    groups.flatMap(({ pgbouncers = [] }) => pgbouncers),
  );
  const found = await findPgBouncer().catch((error: unknown) => {
    if (used.length > 0) throw error;
    return null;
  });
  const failing = used.find(({ error }) => error !== null);
  if (failing !== undefined)
    return {
      state: 'fail',
      found: `on ${failing.host}, it accepts no clients: ${failing.error!.message}`,
      mend: `see \`pgorbit logs pgbouncer@${failing.host}\``,
    };
  const fault = used.length > 0 ? faultOf(found?.version) : null;
  if (fault !== null) return { state: 'warn', found: fault.message, mend: fault.hint! };
  const holes = specs
    .flatMap(({ groups }) => Object.values(groups))
    .flatMap(({ pgbouncer }) => (found && pgbouncer ? unfixedHoles(found.version, pgbouncer) : []));
  if (holes.length > 0)
    return {
      state: 'warn',
      found: `PgBouncer ${found!.version} can let one role act as any other (${[...new Set(holes)].join(', ')})`,
      mend: `install ${SOUND_VERSION} or later, or use \`router: true\`; \`cves\` of \`pgbouncer\` lists what the package has fixed`,
    };
  return found === null
    ? {
        state: 'ok',
        found: 'no usable one is installed; only the key `pgbouncer` needs it',
        mend: `to use it, ${HOW_TO_INSTALL}`,
      }
    : { state: 'ok', found: `${found.version} (${found.program})` };
}

async function citus(home: string): Promise<Result> {
  const installed = (await listEngines(home)).filter(({ source }) => source !== 'embedded');
  const found: string[] = [];
  for (const { bin, tools, version } of installed) {
    const release = await citusIn(bin, tools);
    if (release !== null) found.push(`${release} for PostgreSQL ${version}`);
  }
  if (found.length > 0) return { state: 'ok', found: found.join(', ') };
  return {
    state: 'ok',
    found: 'not installed; only `sharding: { engine: citus }` needs it',
    mend: `to use it, ${howToInstallCitus(installed[0]?.major ?? null)}`,
  };
}

async function readStatuses(control: Control): Promise<StatusDocument[]> {
  const all = await Promise.all(
    (await listClusters(control.home)).map(async (name) => {
      const cluster = await Cluster.openWhole(control, name);
      // The cluster is incomplete: an `up` or a `destroy` was interrupted.
      if (!(cluster instanceof Cluster)) return [];
      return [await readStatus(control, cluster).finally(() => cluster.close())];
    }),
  );
  return all.flat();
}

const isLed = ({ agents }: StatusDocument): boolean =>
  agents.some(({ state }) => state === 'leader');

function clocks(statuses: readonly StatusDocument[]): Result {
  const found = statuses.flatMap((status) =>
    clusterReasons(status).flatMap(({ code, message }) =>
      code === 'clock-differs' ? `cluster ${status.cluster}: ${message}` : [],
    ),
  );
  if (found.length > 0)
    return {
      state: 'warn',
      found: found.join('; '),
      mend: 'set the clock on that host, and keep it synchronized: timedatectl set-ntp true',
    };
  return {
    state: 'ok',
    found: statuses.some(isLed)
      ? 'those of the hosts that report agree'
      : 'not compared, because no agent leads a cluster of this machine',
  };
}

async function certificates(home: string): Promise<Result> {
  const joined = (await listAgents(home)).map(({ cluster }) => cluster);
  const found: string[] = [];
  for (const cluster of new Set([...(await listClusters(home)), ...joined])) {
    const [invalid] = await invalidCertificates(home, cluster);
    if (invalid !== undefined) found.push(`cluster ${cluster}: ${invalid.why}`);
  }
  return found.length === 0
    ? { state: 'ok', found: 'no agent or command line of this machine has an invalid one' }
    : { state: 'fail', found: found.join('; '), mend: MEND_CERTIFICATES };
}

/** Looks for members that run an older minor release than their host has installed. */
function releases(statuses: readonly StatusDocument[]): Result {
  const leaderless: string[] = [];
  const found = statuses.flatMap((status) => {
    const { cluster: name, groups } = status;
    if (!isLed(status) && hostsWithoutRelease(groups).length > 0) {
      leaderless.push(name);
      return [];
    }
    const phrases = [
      ...describeOutdated(groups.flatMap(outdated)),
      ...hostsWithoutRelease(groups).map(
        (host) => `the agent of ${host} does not say which release its servers run`,
      ),
    ];
    return phrases.map((phrase) => `cluster ${name}: ${phrase}`);
  });
  if (found.length === 0 && leaderless.length > 0)
    return {
      state: 'warn',
      found: `not checked, because no agent leads in ${leaderless.join(', ')}`,
      mend: 'pgorbit status',
    };
  return found.length === 0
    ? { state: 'ok', found: 'no member runs an older one than is installed' }
    : { state: 'warn', found: found.join('; '), mend: 'pgorbit upgrade' };
}

async function osUser(): Promise<Result> {
  const user = await postgresOsUser();
  if (user === null) return { state: 'ok', found: 'PostgreSQL runs as yourself' };
  await tryPostgresAccount();
  if (user.name === 'nobody')
    return {
      state: 'warn',
      found: 'PostgreSQL would run as the user nobody, which other programs use too',
      mend: 'useradd --system --no-create-home postgres',
    };
  return { state: 'ok', found: `you are root: PostgreSQL runs as ${user.name}` };
}

async function logout(): Promise<Result> {
  const risk = await logoutRisk();
  return risk === null
    ? { state: 'ok', found: 'the servers keep running when you log out' }
    : { state: 'warn', ...risk };
}

async function cgroup(): Promise<Result> {
  const group = await openCgroup(`doctor-${process.pid}`);
  if (group === null)
    return {
      state: 'warn',
      found:
        'pgorbit cannot create cgroups here: a dead primary is fenced by ending its processes one by one',
      mend: 'run as root, or under systemd with Delegate=yes',
    };
  await group.remove();
  return { state: 'ok', found: 'each member gets its own cgroup, by which it can be fenced' };
}

async function clones(home: string): Promise<Result> {
  const { driver, why } = await chooseDriver(await nearestFolder(home), 'auto');
  if (driver !== 'copy')
    return {
      state: 'ok',
      found: `${driver} in ${home}: ${why}${driver === 'btrfs' ? FOR_BTRFS : ''}`,
    };
  return {
    state: 'warn',
    found: `not in ${home}: ${why}`,
    mend: 'pgorbit volume create PATH --size 10GB, or put volumes on XFS or btrfs',
  };
}

const FOR_BTRFS = '; on btrfs, commits are much faster with `wal` on another disk';

async function images(): Promise<Result> {
  const facts = await volumeFacts();
  const fs = chooseImageFs('auto', facts);
  const obstacle = imageObstacle(fs, facts);
  if (obstacle !== null) return { state: 'warn', found: obstacle.message, mend: obstacle.hint };
  const both = facts.btrfsProgs && facts.kernelBtrfs && facts.xfsProgs && facts.kernelXfs;
  return {
    state: 'ok',
    found: `loop devices, ${both ? 'btrfs and xfs' : fs}${fs === 'btrfs' ? FOR_BTRFS : ''}`,
  };
}

async function networkVolumes(): Promise<Result> {
  const obstacles = [await obstacleTo('export'), await obstacleTo('attach')].filter(
    (one) => one !== null,
  );
  if (obstacles.length === 0) return { state: 'ok', found: 'nbdkit, nbdfuse, FUSE and XFS' };
  const found = obstacles.map(({ message }) => message).join('; ');
  return { state: 'warn', found, mend: [...new Set(obstacles.map(({ hint }) => hint))].join('; ') };
}

async function shm(): Promise<Result> {
  const { devShm } = await memoryFacts();
  if (devShm === null)
    return {
      state: 'fail',
      found: 'not there',
      mend: 'mount -t tmpfs tmpfs /dev/shm, or set dynamic_shared_memory_type to mmap',
    };
  const found = `${formatBytes(devShm)} free`;
  if (devShm >= 128 * MB) return { state: 'ok', found };
  return {
    state: devShm < 16 * MB ? 'fail' : 'warn',
    found: `${found}; parallel queries need more`,
    mend: 'mount -o remount,size=1G /dev/shm (docker: --shm-size=1g)',
  };
}

async function disk(home: string): Promise<Result> {
  const at = await nearestFolder(home);
  const { bavail, bsize } = await statfs(at);
  const free = bavail * bsize;
  if (free >= 4 * GB) return { state: 'ok', found: `${formatBytes(free)} free at ${at}` };
  return {
    state: free < 1 * GB ? 'fail' : 'warn',
    found: `${formatBytes(free)} free at ${at}`,
    mend: 'free some space, but never in pg_wal; a new cluster can also get a PGORBIT_HOME on a larger disk',
  };
}

/** The locale of the shell only affects the terminal: databases are created with C.UTF-8 or C. */
function locale(env: NodeJS.ProcessEnv): Result {
  const now = env['LC_ALL'] || env['LC_CTYPE'] || env['LANG'] || 'C';
  if (/utf-?8/i.test(now)) return { state: 'ok', found: now };
  return {
    state: 'warn',
    found: `${now}: the terminal may show non-ASCII characters wrongly`,
    mend: 'export LANG=C.UTF-8',
  };
}

async function ports(): Promise<Result> {
  const first = await findPort({
    address: '127.0.0.1',
    from: FIRST_MEMBER_PORT,
    except: [],
    exactly: false,
  });
  const range = (await readFile('/proc/sys/net/ipv4/ip_local_port_range', 'utf8').catch(() => ''))
    .trim()
    .replace(/\s+/, '-');
  if (first === null) return { state: 'fail', found: 'no port of 127.0.0.1 is free' };
  return {
    state: 'ok',
    found: `${first} is the first free one for PostgreSQL${range === '' ? '' : `; outgoing connections take ${range}`}`,
  };
}

async function psql(env: NodeJS.ProcessEnv): Promise<Result> {
  const found = await findPsql(env).catch(toReport);
  if (found !== null && typeof found !== 'string')
    return { state: 'warn', found: found.message, mend: found.hint };
  return found === null
    ? {
        state: 'ok',
        found: 'not installed; `pgorbit sql` works without it (apt-get install postgresql-client)',
      }
    : { state: 'ok', found };
}
