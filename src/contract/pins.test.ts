import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { expect, it } from 'vitest';
import * as z from 'zod';
import { CALLS } from '../common/api/calls.ts';
import { RELEASE } from './release.ts';
import {
  list,
  nullable,
  number,
  object,
  optional,
  text,
  type JsonSchema,
} from '../model/schema.ts';
import { FORMATS, MODULES } from './testing/formats.ts';
import { breaks, linesOf } from './testing/pins.ts';
import { VERSIONS } from './versions.ts';

const here = (path: string) => new URL(path, import.meta.url).pathname;
const pin = (name: string, version: number, schema: JsonSchema) => [
  `${name} version ${version}`,
  ...linesOf(name, schema),
];

const now = [
  ...Object.entries(FORMATS).flatMap(([name, { version, schema }]) => pin(name, version, schema)),
  ...Object.entries(VERSIONS).map(([name, version]) => `${name} version ${version}`),
  // The version of a call is that in its path. The documents in a request are pinned above.
  ...CALLS.flatMap(({ name, request }) =>
    pin(
      name.replace(' ', ':'),
      1,
      z.toJSONSchema(request, {
        unrepresentable: 'any',
        override: ({ zodSchema, jsonSchema }) => {
          if (zodSchema instanceof z.ZodCustom) Object.assign(jsonSchema, { properties: {} });
          // Zod rewrites a pattern that has flags, in a way that differs between its releases.
          for (const check of (zodSchema instanceof z.ZodString && zodSchema.def.checks) || []) {
            const { pattern } = Reflect.get(check, '_zod').def as { pattern?: RegExp };
            if (pattern?.ignoreCase) jsonSchema.pattern = pattern.source;
          }
        },
      }) as JsonSchema,
    ),
  ),
];

const own = here(`pins/${RELEASE}.txt`);

it('has the pinned schemas (`npm run pin` records a change, until the release is made)', async () => {
  const pins = `${now.join('\n')}\n`;
  const recorded = existsSync(own) ? readFileSync(own, 'utf8') : '';
  if (recorded.startsWith('released\n'))
    expect(`released\n${pins}`, `${RELEASE} is released: a change needs a new release`).toBe(
      recorded,
    );
  else await expect(pins).toMatchFileSnapshot(own);
});

it('has a new version for each format that an earlier release would misread', () => {
  const all = readdirSync(here('pins')).map((name) => here(`pins/${name}`));
  const found = all
    .filter((file) => file !== own)
    .flatMap((file) => breaks(readFileSync(file, 'utf8').trim().split('\n'), now));
  expect(found).toEqual([]);
});

it('writes its version into each document of a later version than the first', () => {
  const unmarked = Object.entries(FORMATS).filter(
    ([name, { version, versionField = 'format' }]) =>
      version > 1 &&
      !now.some((line) =>
        new RegExp(`^${name}\\.${versionField} (\\d+\\|)*${version}$`).test(line),
      ),
  );
  expect(unmarked).toEqual([]);
});

it('knows every file that defines a format', () => {
  const defining = readdirSync(here('.')).filter(
    (name) => /^[\w-]+\.ts$/.test(name) && readFileSync(here(name), 'utf8').includes('= format({'),
  );
  expect(
    Object.keys(MODULES)
      .map((name) => `${name}.ts`)
      .sort(),
  ).toEqual(defining.sort());
});

it('allows a new optional field, and any other change only with a new version', () => {
  const earlier = pin('F', 1, object({ a: text, b: optional(object({ c: text })) }));
  const after = (fields: Parameters<typeof object>[0], version = 1) =>
    breaks(
      earlier,
      pin('F', version, object({ a: text, b: optional(object({ c: text })), ...fields })),
    );
  expect(after({ d: optional(list(object({ e: number }))) })).toEqual([]);
  expect(after({ d: number })).toEqual(['+ F.d number']);
  expect(after({ b: optional(object({ c: text, d: text })) })).toEqual(['+ F.b?.d string']);
  expect(after({ a: nullable(text) })).toEqual(['- F.a string', '+ F.a string or null']);
  expect(after({ a: number }, 2)).toEqual([]);
});
