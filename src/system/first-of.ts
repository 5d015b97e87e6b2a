/**
 * Lists the first names for a message, and counts the rest: "a, b and 3 more".
 * @param count the number of things, if `names` has only some of them
 */
export const firstOf = (names: readonly string[], most: number, count = names.length): string =>
  names.slice(0, most).join(', ') + (count > most ? ` and ${count - most} more` : '');
