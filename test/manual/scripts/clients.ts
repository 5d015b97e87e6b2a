import type { Sitting } from '../script.ts';

const MANIFEST = `
cluster: shop
hosts: { h1: 10.0.0.1, h2: 10.0.0.2, h3: 10.0.0.3, h4: 10.0.0.4 }
groups: { main: { storage: local, members: { n1: { host: h1, role: primary } } } }`;
const PSQL = 'psql "$(pgorbit uri)"';
const NO_SSH = 'The machines have no SSH server.';

export const sitting: Sitting = {
  programs: ['curl', 'pgbouncer'],
  scripts: [
    {
      page: 'docs/guide/pgbouncer.md',
      given: `for i in 1 2 3 4; do ip address add 10.0.0.$i dev lo; done
        echo '${MANIFEST}' >pgorbit.yaml`,
      notes: [
        { at: 'pgbouncer: true', addTo: ['pgorbit.yaml'] },
        { at: 'cves:', addTo: ['pgorbit.yaml'], after: 'pgorbit up' },
        { at: 'show pools', shows: /cl_waiting/ },
        { at: 'logs', shows: /process up/ },
      ],
    },
    {
      page: 'docs/guide/router.md',
      notes: [{ at: 'router: true', addTo: ['pgorbit.yaml'], after: 'pgorbit up' }],
    },
    {
      page: 'docs/reference/router.md',
      notes: [
        {
          at: 'audit()',
          before: `query 'create function audit() returns int return 1'`,
          into: PSQL,
        },
      ],
    },
    {
      page: 'docs/reference/router-operation.md',
      notes: [
        { at: 'idle_timeout', addTo: ['pgorbit.yaml'], after: 'pgorbit up' },
        {
          at: 'add follower',
          into: `while read -r line; do
            ${PSQL} <<<"$line"
            [[ $line != *' add '* ]] || eventually "pg_isready -p 5433 -h $(grep -o '10[.0-9]*' <<<"$line")"
            healthy
          done`,
        },
      ],
    },
    {
      page: 'docs/guide/console.md',
      notes: [
        { at: 'pgorbit console', shows: /https:\/\/10\.0\.0\.\d:76/ },
        { at: 'ssh', skip: NO_SSH },
        { at: 'ssh', skip: NO_SSH },
        {
          at: 'token watch',
          after: `export TOKEN=$(grep -A2 'shown only now' $PRINTED | tail -1 | xargs)
            cp "$(grep -o '/[^ ]*/ca.crt' $PRINTED)" .`,
        },
        { at: 'tokens', shows: /deploy +operator/ },
        {
          at: 'curl',
          before: `eventually 'curl -f --cacert ca.crt --oauth2-bearer $TOKEN https://10.0.0.1:7600/api/status'`,
          shows: /"cluster": ?"shop"/,
        },
      ],
    },
    {
      page: 'docs/guide/activity.md',
      given: `${PSQL} --no-psqlrc -c 'select pg_sleep(900)' -c 'select pg_sleep(900)' &>/dev/null &
        eventually 'pgorbit top | grep pg_sleep'
        export SESSION=$(pgorbit top | awk '/pg_sleep/ { print $1 }')`,
      notes: [
        { at: 'top cancel', values: { '3fa91c07be': '$SESSION' } },
        { at: 'top end', values: { '3fa91c07be': '$SESSION' } },
        { at: '--sort mean', shows: /Statements by mean time/ },
      ],
    },
  ],
};
