import type { Sitting } from '../script.ts';

const create = (version: number): string => `echo '
cluster: shop
engine: { version: ${version} }
hosts: { h1: 127.0.0.1 }
groups: { main: { storage: local, members: { n1: primary } } }' >pgorbit.yaml; pgorbit up`;
const runs = (version: number): string => `query 'show server_version' | grep ^${version}`;
const INSTALL = { at: 'engine install', skip: 'The machines do not reach the internet.' };

export const sitting: Sitting = {
  fullBuild: true,
  programs: ['pg_ctlcluster', 'pg_repack'],
  scripts: [
    {
      page: 'docs/guide/builds.md',
      given: `${create(18)}; query 'create database shop'
        query 'create table words (word text collate "de-x-icu" primary key)' -d shop`,
      notes: [
        INSTALL,
        {
          at: 'engine:',
          values: { '/opt/pgorbit/builds/postgresql-18-pgvector/bin': '$FULL_BUILD' },
          addTo: ['pgorbit.yaml'],
          after: 'pgorbit up --will-reindex',
        },
        { at: 'REINDEX', into: 'psql "$(pgorbit uri -d shop)"' },
      ],
    },
    {
      page: 'docs/guide/major-upgrade.md',
      given: `pgorbit destroy --yes; export PATH=$FULL_BUILD:$PATH; ${create(15)}`,
      notes: [
        INSTALL,
        { at: '--rehearse', after: runs(15) },
        { at: '--major 18', answer: 'y', after: runs(18) },
        { at: '--rollback', answer: 'y', after: runs(15) },
        { at: '--discard', answer: 'y' },
      ],
    },
    {
      page: 'docs/guide/extensions.md',
      given: 'pgorbit destroy --yes',
      notes: [
        { at: 'cluster:', into: 'cat >pgorbit.yaml', after: 'pgorbit up' },
        { at: 'workers=held', after: "query 'show max_worker_processes' | grep -x 0" },
        { at: 'resume', after: "query 'show max_worker_processes' | grep -x 16" },
      ],
    },
  ],
};
