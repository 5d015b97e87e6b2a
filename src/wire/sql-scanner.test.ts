import { expect, it } from 'vitest';
import { tokenAt, withoutComments } from './sql-scanner.ts';

it.each([
  ['Select 1', 'select', 'Select', null],
  ['Größe$1+', 'größe$1', 'Größe$1', null],
  ['$12x', '$12', '$12', null],
  ["'a''b' c", "'", "'a''b'", "a''b"],
  [String.raw`'a\' c'`, "'", String.raw`'a\'`, 'a\\'],
  [String.raw`E'a\'b' c`, "'", String.raw`E'a\'b'`, String.raw`a\'b`],
  ["E'a' -- b\n'\\'c' 'd'", "'", "E'a' -- b\n'\\'c'", "a' -- b\n'\\'c"],
  [String.raw`U&'a\' c`, "'", String.raw`U&'a\'`, 'a\\'],
  ['"a""--" c', '"', '"a""--"', 'a""--'],
  ['$Ü$ $$ $ü$ $Ü$ c', "'", '$Ü$ $$ $ü$ $Ü$', ' $$ $ü$ '],
  ["'open", "'", "'open", 'open'],
  ['$$open', "'", '$$open', 'open'],
  ["-- it's\nx", '', "-- it's", null],
  ['/* a /* b */ c */ d', '', '/* a /* b */ c */', null],
  ['/*/ open', '/*', '/*/ open', null],
])('reads the first token of %j', (text, word, whole, inside) => {
  const { content, end, ...token } = tokenAt(text, 0);
  expect([token.word, text.slice(0, end)]).toEqual([word, whole]);
  expect(content && text.slice(content.start, content.end)).toBe(inside);
});

it.each([
  ["a := '--'; b -- c\nd", 0, "a := '--'; b  \nd"],
  ["a/* it's /* b */ */c", 0, 'a c'],
  ["do $$ f/**/('/**/') $$", 0, "do $$ f/**/('/**/') $$"],
  ["do $$ f/**/('/**/') $$", 1, "do $$ f ('/**/') $$"],
  ["do $$ f/**/('--'); g() $$", 2, "do $$ f (' '); g() $$"],
])('removes the comments of %j to the depth %i', (text, depth, expected) => {
  expect(withoutComments(text, depth)).toBe(expected);
});
