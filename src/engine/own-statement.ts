/**
 * The beginning of pgorbit's statements that pass the guards of a sharded cluster, which a client's
 * statement may not have. The code that a client runs can read a coordinator's proof, but can't change
 * current_query().
 */
export const OWN_STATEMENT = '/* pgorbit ';
