import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { ROOT } from './built.ts';

/**
 * examples/production.yaml for machines that share one computer's memory, and lack Debian 13's
 * PostgreSQL. test/debian runs it as it is.
 * @param backup the line that replaces its backups
 */
export const productionExample = (backup = ''): string =>
  readFileSync(join(ROOT, 'examples/production.yaml'), 'utf8')
    .replace(/^engine: .*\nmonitoring: true/m, 'engine: { version: 18 }')
    .replace(/^ *memory: auto\n/m, '')
    .replace(/backup:(\n {6}.*)+/, () => backup);
