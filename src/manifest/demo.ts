/** The manifest of the demo cluster. */

/**
 * Returns the text with comments: a primary n1 and replicas n2, n3 and so on, on a shared volume.
 * There are `hosts` hosts (default 3, at least 1), all on this machine, with one member each.
 * `volumePath` is used as given; a relative path is relative to the manifest.
 */
export function demoManifest(options: {
  cluster?: string;
  volumePath: string;
  hosts?: number;
  /** For an installation that includes no PostgreSQL. */
  anyVersion?: boolean;
}): string {
  const hosts = Array.from({ length: Math.max(options.hosts ?? 3, 1) }, (_, i) => `h${i + 1}`);
  const members = hosts.map(
    (host, i) => `      n${i + 1}: { host: ${host}, role: ${i === 0 ? 'primary' : 'replica'} }`,
  );
  const engine = options.anyVersion
    ? '# Without `version`, the newest installed PostgreSQL is used.\nengine: { kind: postgres }'
    : '# The major version of PostgreSQL. If it is not installed, the one that is included in pgorbit is used.\nengine: { kind: postgres, version: 18 }';
  return `# A cluster to try pgorbit with: one primary and ${hosts.length - 1} read-only replicas on one volume.
# To change it, edit this file and run \`pgorbit up\` with it again: pgorbit shows the differences, then applies them.
cluster: ${options.cluster ?? 'demo'}

${engine}

# Health checks for load balancers, and metrics for Prometheus. They need no login, and can change nothing.
monitoring: true

# Each host runs an agent. Here all hosts are on this machine; in a real cluster each has its own address.
hosts:
${hosts.map((host) => `  ${host}: 127.0.0.1`).join('\n')}

# Where the data are stored. \`driver: auto\` uses the best method that the file system supports: btrfs and XFS clone
# a member instantly and share equal blocks; elsewhere data are copied. \`size: 10GB\` (as root) creates the volume in a file.
volumes:
  main: { path: ${JSON.stringify(options.volumePath)}, driver: auto }

groups:
  main:
    storage: shared
    volume: main
    # One address for clients, which stays the same when the primary changes.
    router: true
    # PostgreSQL settings as in postgresql.conf, for every member.
    settings:
      shared_buffers: 128MB
    # Exactly one member is the primary. To add a replica, add a line here or run: pgorbit add replica
    members:
${members.join('\n')}
`;
}
