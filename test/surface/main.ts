/**
 * Records the names that a release has added: `npm run surface -- NAME [CHECKOUT]`. The checkout
 * must be built; the default is this one.
 */
import { writeFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { ROOT } from '../support/built.ts';
import { apiFields, commands, errorCodes, manifestKeys } from './from-files.ts';
import { views } from './from-servers.ts';
import { namesInTypes } from './from-types.ts';
import { keyOf, released, RELEASES, render } from './surface.ts';

const [release, checkout = ROOT] = process.argv.slice(2);
if (release === undefined) throw new Error('usage: npm run surface -- NAME [CHECKOUT]');
const root = resolve(checkout);
const known = new Set(released().map(keyOf));
const added = [
  ...(await commands(root)),
  ...(await errorCodes(root)),
  ...manifestKeys(root),
  ...apiFields(root),
  ...namesInTypes(root),
  ...(await views(root)),
].filter((name) => !known.has(keyOf(name)));
// The file is never replaced, because a release does not change.
if (added.length > 0)
  writeFileSync(join(RELEASES, `${release}.txt`), render(added), { flag: 'wx' });
console.log(`${release} has added ${new Set(added.map(keyOf)).size} names.`);
