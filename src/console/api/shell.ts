import { shellWord } from '../../system/shell-word.ts';

/** A command as a shell takes it. Words that are false are left out. */
export const shellCommand = (words: readonly (string | false)[]): string =>
  words.flatMap((word) => (word === false ? [] : shellWord(word))).join(' ');
