/** The output of `pgorbit engine ls`. */
import type { HostBuilds } from '../../control/builds/list.ts';
import type { Build } from '../../model/build.ts';

/** The extensions that come with PostgreSQL itself, in any supported version. */
const CONTRIB = new Set(
  `adminpack amcheck autoinc bloom btree_gin btree_gist citext cube dblink dict_int dict_xsyn
  earthdistance file_fdw fuzzystrmatch hstore insert_username intagg intarray isn lo ltree moddatetime
  old_snapshot pageinspect pg_buffercache pg_freespacemap pg_logicalinspect pg_prewarm
  pg_stat_statements pg_surgery pg_trgm pg_visibility pg_walinspect pgcrypto pgrowlocks pgstattuple
  plpgsql postgres_fdw refint seg sslinfo tablefunc tcn tsm_system_rows tsm_system_time unaccent
  uuid-ossp xml2`.split(/\s+/),
);

/** The tools that people look for first. */
const MAIN_TOOLS = ['psql', 'pg_dump', 'pg_upgrade', 'pgbench'];

export function renderBuilds(hosts: readonly HostBuilds[], all: boolean): string {
  const blocks = hosts
    .filter(({ error }) => error === null)
    .map(({ host, builds }) => {
      const lines = builds.flatMap((build) => [
        `${build.used ? '*' : ' '} PostgreSQL ${build.version} (${build.source}${build.used ? ', in use' : ''}) in ${build.bin}`,
        ...detailsOf(build, all).map((line) => `      ${line}`),
      ]);
      const title = host === null ? 'This machine' : `Host ${host}`;
      return `${title}:\n${lines.join('\n') || '  none; `pgorbit engine install 18` installs one'}\n`;
    });
  return blocks.join('\n');
}

function detailsOf({ tools, extensions, features, icu, openssl }: Build, all: boolean): string[] {
  const main = MAIN_TOOLS.filter((name) => tools.includes(name));
  const shownTools = all || main.length === 0 ? tools : main;
  const shown = extensions.filter(({ name }) => all || !CONTRIB.has(name));
  const contrib = extensions.length - shown.length;
  const labels: Record<string, string> = {
    icu: `ICU ${icu ?? ''}`.trim(),
    ssl: `OpenSSL ${openssl ?? ''}`.trim(),
    ldap: 'LDAP',
    gssapi: 'GSSAPI',
    pam: 'PAM',
  };
  return [
    `tools       ${shownTools.join(', ')}${tools.length > shownTools.length ? ` and ${tools.length - shownTools.length} more` : ''}`,
    `extensions  ${[...shown.map(({ name, version }) => `${name} ${version}`), ...(contrib > 0 ? [`${contrib} of PostgreSQL's own`] : [])].join(', ')}`,
    `built with  ${features.map((name) => labels[name] ?? name).join(', ') || 'no options'}`,
  ];
}
