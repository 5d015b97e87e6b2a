/** The tables of docs/benchmarks.md, in its order, by the names of their markers. */
import { of, over, times, type Cell, type Table } from './figures.ts';
import type { Section } from './render.ts';

const megabytes = (column: string): Cell => times(1024 ** -2, of(column));

/** The values of two contenders, which the column `key` tells apart, and the first over the second. */
function beside(column: string, key: string, first: string, second: string): Table['cells'] {
  const [a, b] = [of(column, { [key]: first }), of(column, { [key]: second })];
  return { [first]: a, [second]: b, ratio: over(a, b) };
}

/** Two columns of the same rows under their titles, and the first over the second. */
function pair(columns: Record<string, string>): Table['cells'] {
  const cells = Object.entries(columns).map(([title, column]) => [title, of(column)] as const);
  return { ...Object.fromEntries(cells), ratio: over(cells[0]![1], cells[1]![1]) };
}

const ATTACH: Table = {
  by: { volume: 'fs', scale: 'scale', data: 'state' },
  cells: {
    attach: of('total', { way: 'attach' }),
    pg_basebackup: of('total', { way: 'pg_basebackup' }),
    'new space, %': times(100, over(of('newBytes', { way: 'attach' }), of('dataBytes'))),
  },
};

const BACKUP: Table = {
  by: { data: 'data', tool: 'way' },
  cells: {
    backup: of('backupS'),
    restore: of('restoreS'),
    'repository, MB': of('repositoryMB'),
    'memory, MB': of('backupPeakMB'),
  },
};

const UPGRADE: Table = {
  by: { group: 'group', GB: 'gb' },
  cells: {
    'forecast pause': of('forecast'),
    'measured pause': of('pause'),
    'bare commands': of('bare'),
    ratio: over(of('pause'), of('bare')),
  },
};

const ROUTER: Table = {
  by: { load: 'load' },
  cells: {
    ...beside('tps', 'server', 'router', 'pgbouncer'),
    "router's µs": of('cpuUs', { server: 'router' }),
    "pgbouncer's µs": of('cpuUs', { server: 'pgbouncer' }),
  },
};

/** The peer's figure, and the ratios of the routers on the primary's host and on another one. */
function besideStack(column: string, ratio: (ours: Cell, peer: Cell) => Cell): Table['cells'] {
  const peer = of(column, { way: 'Patroni' });
  return {
    "Patroni's stack": peer,
    'ratio: router, same host': ratio(of(column, { way: 'pgorbit, same host' }), peer),
    'ratio: router, other host': ratio(of(column, { way: 'pgorbit, other host' }), peer),
    'ratio: PgBouncer, same host': ratio(of(column, { way: 'pgbouncer, same host' }), peer),
    'ratio: PgBouncer, other host': ratio(of(column, { way: 'pgbouncer, other host' }), peer),
  };
}

const GAP = of('gap', { group: 'quorum' });
const BARE_GAP = of('gap', { group: 'quorum, bare commands' });

export const SECTIONS: Record<string, Section> = {
  stack: {
    command: 'stack',
    tables: [
      {
        by: { 'per second': 'load', clients: 'clients' },
        cells: besideStack('tps', over),
      },
      {
        by: { '99th percentile, ms': 'load', clients: 'clients' },
        cells: besideStack('p99Ms', (ours, peer) => over(peer, ours)),
      },
      {
        by: { 'all three hosts, idle': 'stack' },
        cells: { 'memory, MB': megabytes('memoryBytes'), '% of a core': of('cpuPercent') },
      },
    ],
  },
  router: { command: 'router --groups pgbouncer', tables: [ROUTER] },
  failover: {
    command: "failover --groups quorum --steps 'postgres killed,host lost,switchover'",
    faults: ['missing', 'stale'],
    tables: [
      {
        by: { '': 'step' },
        cells: {
          pgorbit: GAP,
          'bare commands': BARE_GAP,
          ratio: over(GAP, BARE_GAP),
          'old primary back': of('back', { step: 'postgres killed' }),
        },
      },
    ],
  },
  quorum: {
    command: 'quorum',
    tables: [
      {
        by: { clients: 'clients' },
        cells: {
          quorum: of('tps', { way: 'quorum' }),
          '`async`': of('tps', { way: 'async' }),
          'plain PostgreSQL': of('tps', { way: 'plain' }),
          'ratio to `async`': over(of('tps', { way: 'quorum' }), of('tps', { way: 'async' })),
          'ratio to plain': over(of('tps', { way: 'quorum' }), of('tps', { way: 'plain' })),
        },
      },
    ],
  },
  attach: { command: 'attach --volumes local --fs btrfs --scales 100', tables: [ATTACH] },
  volume: {
    command: 'volume --steps rate',
    tables: [
      {
        cells: {
          ext4: of('tps', { way: 'ext4' }),
          btrfs: of('tps', { way: 'btrfs' }),
          'btrfs with `wal`': of('tps', { way: 'btrfs with wal' }),
          'ratio without': over(of('tps', { way: 'btrfs' }), of('tps', { way: 'ext4' })),
          'ratio with': over(of('tps', { way: 'btrfs with wal' }), of('tps', { way: 'ext4' })),
          'WAL disk, MB': times(1024 ** -2, of('walBytes', { way: 'btrfs with wal' })),
        },
      },
    ],
  },
  sharing: {
    command: 'sharing --scales 100',
    rounds: 1,
    faults: ['clientErrors'],
    tables: [
      {
        cells: {
          'most copies': of('peakCopies'),
          'with WAL': of('peakCopiesWithWal'),
          'by `df`': of('peakCopiesByDf'),
          reclones: of('reclones'),
          'writes per second': of('writeTps'),
        },
      },
      {
        cells: {
          "members' data": megabytes('dataBytes'),
          WAL: megabytes('walBytes'),
          'set aside': megabytes('copiesBytes'),
          'not freed by btrfs': megabytes('unreferencedBytes'),
          reserve: megabytes('reserveBytes'),
          metadata: megabytes('otherBytes'),
        },
      },
    ],
  },
  'sharing-compact': {
    command: 'sharing --scales 100 --steps compact',
    rounds: 1,
    faults: ['clientErrors'],
    tables: [
      {
        cells: {
          'mean by `df`': of('meanCopiesByDf'),
          'most by `df`': of('peakCopiesByDf'),
          'WAL, MB': megabytes('walBytes'),
          reclones: of('reclones'),
          'writes per second': of('writeTps'),
        },
      },
    ],
  },
  compaction: {
    command: 'volume --steps compact --scales 400',
    faults: ['failed'],
    tables: [
      {
        cells: {
          'copies before': of('before'),
          most: of('peak'),
          after: of('after'),
          time: of('total'),
          'writes per second': of('tps'),
          'WAL, MB': megabytes('walBytes'),
        },
      },
    ],
  },
  ceph: {
    command: 'ceph --steps rate,large,attach,failover',
    faults: ['missing'],
    tables: [
      { cells: pair({ 'TPC-B': 'tps', 'plain PostgreSQL': 'plainTps' }) },
      { cells: pair({ 'TPC-B at scale 200': 'largeTps', 'plain PostgreSQL': 'largePlainTps' }) },
      { cells: pair({ 'new replica at scale 100': 'large', 'at scale 10': 'small' }) },
      { cells: pair({ failover: 'pgorbit', 'bare commands': 'bare' }) },
    ],
  },
  'ceph-sharing': {
    command: 'ceph --steps sharing',
    rounds: 1,
    faults: ['clientErrors'],
    tables: [
      {
        cells: {
          'mean copies': of('meanCopies'),
          'most copies': of('peakCopies'),
          'mean overlays, MB': megabytes('meanOverlayBytes'),
          'most overlays, MB': megabytes('peakOverlayBytes'),
          'writes per second': of('writeTps'),
        },
      },
    ],
  },
  backup: { command: 'backup --steps pgbench --scales 100', tables: [BACKUP] },
  delta: {
    command: 'backup --steps delta',
    tables: [
      {
        by: { GB: 'gb' },
        cells: {
          pgBackRest: of('deltaS', { way: 'pgBackRest' }),
          pgorbit: of('deltaS', { way: 'pgorbit' }),
          ratio: over(of('deltaS', { way: 'pgorbit' }), of('deltaS', { way: 'pgBackRest' })),
          "pgorbit's verification": of('verifyS'),
        },
      },
    ],
  },
  merge: {
    command: 'merge --sizes 1',
    tables: [
      {
        by: { mistake: 'mistake', 'rows, millions': 'millions' },
        cells: {
          copy: of('copy'),
          merge: of('merge'),
          INSERT: of('insert'),
          ratio: over(of('merge'), of('insert')),
          'memory, MB': megabytes('peakBytes'),
          "server's memory, MB": megabytes('serverBytes'),
        },
      },
    ],
  },
  'undo-beside': {
    command: 'undo --steps plain,bundled',
    tables: [
      {
        by: { backup: 'load' },
        cells: {
          ...beside('total', 'way', 'beside', 'alone'),
          'disk alone, MB': times(1024 ** -2, of('diskBytes', { way: 'alone' })),
          'disk, ratio': over(
            of('diskBytes', { way: 'beside' }),
            of('diskBytes', { way: 'alone' }),
          ),
        },
      },
    ],
  },
  upgrade: {
    command: 'upgrade --groups quorum --sizes 0.2',
    faults: ['failed', 'lost'],
    tables: [UPGRADE],
  },
  sharding: {
    command: 'sharding --steps transactions',
    tables: [
      { by: { 'per second': 'load' }, cells: beside('rate', 'way', 'cluster', 'one server') },
    ],
  },
  'scale-out': {
    command: 'scale-out',
    tables: [
      {
        by: { load: 'load', with: 'way' },
        cells: {
          'per second': of('rate'),
          'gtm, µs': of('gtm'),
          'datanodes, µs': of('datanodes'),
          'coordinators, µs': of('coordinators'),
          'servers, µs': of('servers'),
        },
      },
    ],
  },
  ageing: {
    command: 'ageing',
    rounds: 1,
    faults: ['grown'],
    tables: [
      {
        by: { '': 'figure' },
        cells: { 'first quarter': of('first'), end: of('last'), limit: of('limit') },
      },
    ],
  },
  size: {
    command: 'size',
    rounds: 1,
    faults: ['failed'],
    tables: [
      {
        by: { '': 'measure', sizes: 'sizes' },
        cells: { small: of('small'), large: of('large'), ratio: of('ratio') },
      },
    ],
  },
};
