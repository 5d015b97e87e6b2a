import type { Sitting } from '../script.ts';

const MANIFEST = `
cluster: shop
engine: { version: 18 }
hosts: { h1: 127.0.0.1 }
groups: { main: { storage: local, members: { n1: primary } } }`;

/** Waits until all that is committed is in the archive. */
const ARCHIVED = `
  query "select pg_create_restore_point('point$$'), pg_switch_wal()"
  eventually 'pgorbit backup ls | grep -w point$$'`;
/** Drops the table, which has still existed at $MOMENT. */
const MISTAKE = `export MOMENT=$(query 'select now()'); query 'drop table orders' -d shop ${ARCHIVED}`;
const HAS_ORDER = `query 'select 1 / count(*) from orders' -d shop`;
const AT_MOMENT = { '2026-11-21 11:30:00': '$MOMENT' };
const LAST_DROP = { '1-3000A28': '$(last_drop)' };
const INSTALL = 'export PATH=$FULL_BUILD:$PATH';

export const sitting: Sitting = {
  fullBuild: true,
  scripts: [
    {
      page: 'docs/guide/backup.md',
      given: `${INSTALL}; mkdir /srv/backups; echo '${MANIFEST}' >shop.yaml; pgorbit up shop.yaml
        query 'create database shop'
        query 'create table orders as select now() as created' -d shop`,
      notes: [
        {
          at: 'backup:',
          addTo: ['shop.yaml'],
          after: `pgorbit up shop.yaml; eventually 'pgorbit backup verify'`,
        },
        { at: 'pgorbit backup', into: 'between_jobs' },
        { at: 'backup rm', into: 'between_jobs' },
      ],
    },
    {
      page: 'docs/guide/branches.md',
      notes: [{ at: 'psql', answer: 'create table tried () \\g \\q', shows: /CREATE TABLE/ }],
    },
    {
      page: 'docs/guide/undo.md',
      notes: [
        {
          at: 'undo ls',
          before: `query 'drop table orders' -d shop`,
          shownAs: LAST_DROP,
          shows: /DROP TABLE/,
        },
        { at: '--since', shows: /public\.orders/ },
        {
          at: 'undo 1-3000A28',
          values: LAST_DROP,
          shownAs: LAST_DROP,
          answer: 'y',
          after: HAS_ORDER,
        },
        {
          at: '--before',
          values: LAST_DROP,
          after: `psql -c 'table orders' "$(pgorbit branch uri rescue -d shop)"; pgorbit branch rm rescue`,
        },
      ],
    },
    {
      page: 'docs/guide/restore.md',
      given: MISTAKE,
      notes: [
        { at: '--as rescue', values: AT_MOMENT, after: `${HAS_ORDER} --cluster rescue` },
        { at: 'destroy', answer: 'rescue' },
        { at: '--in-place', values: AT_MOMENT, answer: 'y', after: HAS_ORDER },
        { at: '--undo', answer: 'y', after: `query 'create table orders as select now()' -d shop` },
        { at: '--discard', answer: 'y' },
        { at: '--delta', values: AT_MOMENT, answer: 'y', after: HAS_ORDER },
      ],
    },
    {
      page: 'docs/guide/disaster.md',
      given: async (reader) => {
        await reader.run(
          `${ARCHIVED}; pgorbit down; tar -cPf $SHARED/kept shop.yaml /etc/pgorbit /srv/backups`,
        );
        await reader.replace('db1');
        await reader.run(`${INSTALL}; tar -xPf $SHARED/kept`);
      },
      notes: [
        { at: 'restore', after: HAS_ORDER },
        {
          at: 'backup --take-over',
          before: 'pgorbit destroy --yes; pgorbit restore --manifest shop.yaml',
          values: { REPOSITORY: '/srv/backups --key-file /etc/pgorbit/backup.key --compress zstd' },
        },
        { at: 'up shop.yaml', after: `${HAS_ORDER} ${ARCHIVED}` },
      ],
    },
  ],
};
