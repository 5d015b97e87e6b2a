/** pg_hba.conf and pg_ident.conf as the first release wrote them. */
export const FIRST_RELEASE_FILES = {
  hba: `# Written by pgorbit and overwritten by it.
local\treplication\tpgorbit_replication\tscram-sha-256
local\tall\tall\tscram-sha-256
host\treplication\tpgorbit_replication\t127.0.0.1/32\tscram-sha-256
host\tall\tall\t127.0.0.1/32\tscram-sha-256
host\treplication\tpgorbit_replication\t::1/128\tscram-sha-256
host\tall\tall\t::1/128\tscram-sha-256
host\tall\tall\tall\tscram-sha-256
`,
  ident: '# Written by pgorbit: nobody is mapped.\n',
};
