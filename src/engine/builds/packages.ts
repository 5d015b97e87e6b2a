/** The packages from which full builds of PostgreSQL come. */

/** The packages of conda-forge that `pgorbit engine install --with` knows, and their extensions. */
export const INSTALLABLE: Readonly<Record<string, string>> = {
  pgvector: 'vector',
  postgis: 'postgis',
};
