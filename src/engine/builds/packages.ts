/** The packages from which full builds of PostgreSQL come, and why one is needed. */

/** The packages of conda-forge that `pgorbit engine install --with` knows, and their extensions. */
export const INSTALLABLE: Readonly<Record<string, string>> = {
  pgvector: 'vector',
  postgis: 'postgis',
};

export const EMBEDDED_LACKS =
  'it has OpenSSL 1.1.1 and ICU 60, which get no security fixes, and lacks lz4, zstd, LDAP, GSSAPI, pg_dump, pg_upgrade and pgvector';

/**
 * The commands that install the PostgreSQL project's own packages; null if it has none for this
 * distribution. See https://www.postgresql.org/download/linux/.
 * @param osRelease the text of /etc/os-release
 * @param machine such as `x86_64`
 */
export function packageCommands(
  osRelease: string,
  machine: string,
  major: number,
  packages: readonly string[],
): string[] | null {
  const field = (name: string): string =>
    new RegExp(`^${name}=["']?([\\w .-]*)`, 'm').exec(osRelease)?.[1] ?? '';
  const family = `${field('ID')} ${field('ID_LIKE')}`.split(' ');
  const named = (names: Record<string, string>): string[] => packages.map((one) => names[one]!);
  if (family.includes('debian') || family.includes('ubuntu')) {
    const server = `postgresql-${major}`;
    const more = named({ pgvector: `${server}-pgvector`, postgis: `${server}-postgis-3` });
    return [
      'sudo apt-get install -y postgresql-common',
      'sudo /usr/share/postgresql-common/pgdg/apt.postgresql.org.sh',
      `sudo apt-get install -y ${[server, ...more].join(' ')}`,
    ];
  }
  const release = Number.parseInt(field('VERSION_ID'), 10);
  const fedora = field('ID') === 'fedora';
  if (Number.isNaN(release) || !(fedora || family.includes('rhel') || field('ID') === 'ol'))
    return null;
  const repository = fedora
    ? `F-${release}-${machine}/pgdg-fedora-repo-latest.noarch.rpm`
    : `EL-${release}-${machine}/pgdg-redhat-repo-latest.noarch.rpm`;
  const more = named({ pgvector: `pgvector_${major}`, postgis: `postgis36_${major}` });
  return [
    `sudo dnf install -y https://download.postgresql.org/pub/repos/yum/reporpms/${repository}`,
    ...(!fedora && release < 10 ? ['sudo dnf -qy module disable postgresql'] : []),
    `sudo dnf install -y ${[`postgresql${major}-server`, `postgresql${major}-contrib`, ...more].join(' ')}`,
  ];
}
