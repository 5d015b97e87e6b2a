/** Any role can store a gigabyte with ALTER ROLE … SET, so reading pg_db_role_setting needs a limit. */

export const SETTINGS_MEGABYTES = 1;
const BYTES = SETTINGS_MEGABYTES * 2 ** 20;

/** Its column `setconfig`, or null if that is too large. The first test decompresses nothing. */
export const BOUNDED_SETTINGS = `case when pg_column_size(setconfig) > ${BYTES} then null
  when (select sum(octet_length(one)) from unnest(setconfig) one) <= ${BYTES} then setconfig end`;
