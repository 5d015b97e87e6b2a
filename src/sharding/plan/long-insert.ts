/** Cuts an INSERT with many rows into statements that are short enough to be parsed between those of others. */
import { tokenAt } from '../../wire/sql-scanner.ts';
import { CONSTANT } from './long-lists.ts';
import { LONG_TEXT, type Work } from './turns.ts';

export interface LongInsert {
  /** The statement with a few of its rows, which have every form of expression that any row has. */
  sample: string;
  /** The statement for each run of its rows. */
  batches: string[];
}

/** Rows with these words are planned together. */
const NOT_PLAIN = /^(?:select|table|values|set_config|"set_config")$/;

/** Returns null unless the statement is an INSERT with a list of rows that have no subqueries. */
export function* readLongInsert(text: string): Work<LongInsert | null> {
  const bytes = Buffer.from(text);
  const source = bytes.toString('latin1');
  let [start, end, word] = [0, 0, ''];
  const next = (): string => {
    for (word = ''; word === '' && end < source.length;)
      ({ word, end } = tokenAt(source, (start = end)));
    return word;
  };
  if (next() !== 'insert') return null;
  // VALUES is not reserved, so the table or a column can have this name.
  for (
    let [depth, before] = [0, word];
    next() !== 'values' || depth > 0 || /^(?:into|as|\.)$/.test(before);
    before = word
  ) {
    if (/^(?:|select|with|table)$/.test(word)) return null;
    depth += Number(word === '(') - Number(word === ')');
  }
  const head = bytes.toString('utf8', 0, end);
  const forms = new Set<string>();
  const samples: string[] = [];
  const runs: string[] = [];
  let [runStart, rowEnd] = [end, end];
  do {
    if (next() !== '(') return null;
    const [rowStart, known] = [start, forms.size];
    for (let [depth, column, form] = [1, 0, '']; depth > 0;) {
      const name = next() === '"' ? source.slice(start, end) : word;
      if (name === '' || NOT_PLAIN.test(name)) return null;
      depth += Number(word === '(' || word === '[') - Number(word === ')' || word === ']');
      if (depth > 1 || (depth === 1 && word !== ','))
        form += CONSTANT.test(word) ? ' 0' : ` ${name}`;
      else {
        forms.add(column + form);
        [column, form] = [column + 1, ''];
      }
    }
    rowEnd = end;
    if (forms.size > known || samples.length < 2)
      samples.push(bytes.toString('utf8', rowStart, end));
    if (next() === ',' && rowEnd - runStart < LONG_TEXT) continue;
    runs.push(bytes.toString('utf8', runStart, rowEnd));
    runStart = end;
    yield;
  } while (word === ',');
  if (samples.length < 2 || !/^(?:|;|on|returning)$/.test(word)) return null;
  const tail = bytes.toString('utf8', rowEnd);
  return {
    sample: `${head} ${samples.join(', ')}${tail}`,
    batches: runs.map((rows) => head + rows + tail),
  };
}
