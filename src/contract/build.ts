/** The descriptions of PostgreSQL builds that agents send. */
import type {
  Build,
  BuildExtension,
  BuildFeature,
  BuildLocale,
  BuildQuestion,
  BuildSource,
  Locale,
} from '../model/build.ts';
import {
  boolean,
  list,
  number,
  objectOf,
  oneOf,
  optional,
  text,
  textOrNull,
  texts,
  word,
} from './schema.ts';

const locale = { provider: oneOf('libc', 'icu'), locale: text };

export const buildLocales = list(
  objectOf<BuildLocale>({ ...locale, available: boolean, version: textOrNull }),
);

export const buildQuestion = objectOf<BuildQuestion>({
  locales: list(objectOf<Locale>(locale)),
  files: texts,
});

export const build = objectOf<Build>({
  major: number,
  version: text,
  bin: text,
  source: word<BuildSource>(),
  tools: texts,
  extensions: list(objectOf<BuildExtension>({ name: text, version: text, versions: texts })),
  libraries: texts,
  features: list(word<BuildFeature>()),
  icu: textOrNull,
  openssl: textOrNull,
  locales: buildLocales,
  processor: optional(text),
});
