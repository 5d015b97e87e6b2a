/** Decides whether a build can run a database system. Pure. */
import type {
  Build,
  BuildFinding,
  BuildVerdict,
  CollationNeed,
  Need,
  Needs,
} from '../../model/build.ts';
import { PgorbitError } from '../../system/errors.ts';
import { firstOf } from '../../system/first-of.ts';
import { INSTALLABLE } from './packages.ts';
import { quoteIdent } from '../quote.ts';

export interface JudgeOptions {
  /**
   * `replace`: the build takes over the data. `join`: it runs a standby of servers that go on
   * writing, so that indexes which don't exist yet matter, too. `upgrade`: it gets the data through
   * pg_upgrade.
   */
  purpose: 'replace' | 'join' | 'upgrade';
  /** Whether a person will rebuild the indexes. Another sort order is then only a warning. */
  willReindex?: boolean | undefined;
  /** The option by which the person can say so, for the hints; without it, they describe another way. */
  reindexOption?: string;
}

type Judged = BuildFinding & { refuses: boolean };

/** @param build its description must cover `questionOf(needs)` */
export function judgeBuild(needs: Needs, build: Build, options: JudgeOptions): BuildVerdict {
  const it = `PostgreSQL ${build.version} in ${build.bin}`;
  const upgrade = options.purpose === 'upgrade';
  if (upgrade ? build.major < needs.major : build.major !== needs.major) {
    const message = `${it} cannot run the data of PostgreSQL ${needs.major}`;
    const hint = `\`pgorbit engine install ${needs.major}\` installs that major version`;
    return { obstacles: [{ code: 'major-version', message, hint }], warnings: [] };
  }
  const all: Judged[] = [
    ...judgeExtensions(needs, build, it, upgrade),
    ...judgeOptions(needs, build, it),
    ...judgeCollations(needs, build, it, options),
    ...needs.unread.map((what): Judged => ({
      refuses: false,
      code: 'not-read',
      message: `not checked: ${what}`,
      hint: 'make sure that the build has the extensions, libraries and locales used there',
    })),
  ];
  const those = (refuses: boolean): BuildFinding[] =>
    all
      .filter((one) => one.refuses === refuses)
      .map(({ code, message, hint }) => ({ code, message, hint }));
  return { obstacles: those(true), warnings: those(false) };
}

/** The first version whose data record whether `char` has a sign, on which pg_trgm's order depends. */
const KNOWS_CHAR_SIGN = 18;

/** Compares the processor of a host with that of the primary. An unknown one is not judged. */
export function judgeProcessor(
  needs: Needs,
  { processor, major }: Build,
  primary: Build,
  { purpose, willReindex = false }: JudgeOptions,
): BuildVerdict {
  const differs = processor && primary.processor && processor !== primary.processor;
  if (!differs || needs.major >= KNOWS_CHAR_SIGN) return { obstacles: [], warnings: [] };
  const users = needs.extensions.filter(({ name }) => name === 'pg_trgm');
  const canMend = purpose === 'upgrade' && major >= KNOWS_CHAR_SIGN;
  const found: BuildFinding = {
    code: 'processor',
    message: `the processor is ${processor}, but the primary's is ${primary.processor}: before PostgreSQL ${KNOWS_CHAR_SIGN}, an index of pg_trgm that one has written gives wrong results on the other${users.length === 0 ? '' : `, and pg_trgm is installed in ${databasesOf(users)}`}`,
    hint:
      users.length === 0
        ? 'do not use pg_trgm while the processors differ'
        : canMend
          ? 'upgrade with --will-reindex, and rebuild these indexes afterwards'
          : `use hosts with one kind of processor, or PostgreSQL ${KNOWS_CHAR_SIGN}`,
  };
  return users.length === 0 || (canMend && willReindex)
    ? { obstacles: [], warnings: [found] }
    : { obstacles: [found], warnings: [] };
}

/** The items with equal keys, in the order of their first appearance. */
const grouped = <T>(items: readonly T[], key: (item: T) => string): [T, ...T[]][] =>
  [...Map.groupBy(items, key).values()] as [T, ...T[]][];

const some = (names: readonly string[], count = names.length): string => firstOf(names, 3, count);

function databasesOf(users: readonly { database: string }[]): string {
  const names = [...new Set(users.map(({ database }) => database))];
  return `${names.length === 1 ? 'database' : 'databases'} ${some(names)}`;
}

const usersOf = (needs: readonly Need[]): string => some([...new Set(needs.map(({ by }) => by))]);

function judgeExtensions(needs: Needs, build: Build, it: string, upgrade: boolean): Judged[] {
  const has = (name: string): Build['extensions'][number] | undefined =>
    build.extensions.find((one) => one.name === name);
  const missing = needs.extensions.filter(({ name }) => has(name) === undefined);
  const absent = grouped(missing, ({ name }) => name).map((users): Judged => {
    const { name } = users[0];
    const known = Object.keys(INSTALLABLE).find((one) => INSTALLABLE[one] === name);
    const install = known
      ? `\`pgorbit engine install ${build.major} --with ${known}\` installs a build with it`
      : `install it for PostgreSQL ${build.major} on each host`;
    return {
      refuses: true,
      code: 'extension-missing',
      message: `${it} lacks the extension ${name}, which is installed in ${databasesOf(users)}`,
      hint: `${install}; or remove it with DROP EXTENSION`,
    };
  });
  // The library of a newer version serves the older ones from which its scripts can update.
  const unknown = needs.extensions.filter(
    ({ name, version }) => has(name)?.versions.includes(version) === false,
  );
  const others = grouped(unknown, ({ name, version }) => `${name} ${version}`).map(
    (users): Judged => {
      const { name, version } = users[0];
      const offered = has(name)!.version;
      const older = offered.localeCompare(version, 'en', { numeric: true }) < 0;
      return {
        refuses: older && !upgrade,
        code: 'extension-version',
        message: `${it} has version ${offered} of the extension ${name}, but ${version} is installed in ${databasesOf(users)}`,
        hint: older
          ? `install ${name} ${version} or later for that build`
          : `see the release notes of ${name} for the way from ${version} to ${offered}`,
      };
    },
  );
  const lacking = needs.libraries.filter(
    ({ name }) => !build.libraries.includes(name) && !missing.some((one) => one.name === name),
  );
  const libraries = grouped(lacking, ({ name }) => name).map((users): Judged => ({
    refuses: true,
    code: 'library-missing',
    message: `${it} lacks the library ${users[0].name}, which is used by ${usersOf(users)}`,
    hint: `install it for PostgreSQL ${build.major} on each host, or remove what uses it`,
  }));
  return [...absent, ...others, ...libraries];
}

function judgeOptions(needs: Needs, build: Build, it: string): Judged[] {
  const full = `\`pgorbit engine install ${build.major}\` installs a full build`;
  const lacking = needs.features.filter(({ name }) => !build.features.includes(name));
  const found = grouped(lacking, ({ name }) => name).map((users): Judged => ({
    refuses: true,
    code: 'feature-missing',
    message: `${it} was built without ${users[0].name}, which is used by ${usersOf(users)}`,
    hint: users[0].name === 'pam' ? "use the PostgreSQL project's packages" : full,
  }));
  if (
    needs.knowsLz4 &&
    !build.features.includes('lz4') &&
    !lacking.some(({ name }) => name === 'lz4')
  )
    found.push({
      refuses: false,
      code: 'lz4-possible',
      message: `${it} was built without lz4: it cannot read values that were, or will be, compressed with lz4`,
      hint: `no column and no setting asks for lz4 now, and pg_column_compression() tells how a value is stored; ${full}`,
    });
  return found;
}

function judgeCollations(needs: Needs, build: Build, it: string, options: JudgeOptions): Judged[] {
  const same = grouped(needs.collations, ({ provider, locale }) => `${provider} ${locale}`);
  return same.flatMap((users): Judged[] => {
    const { provider, locale } = users[0];
    const what = localeName(provider, locale);
    const offered = build.locales.find((one) => one.provider === provider && one.locale === locale);
    if (offered?.available !== true)
      return [
        {
          refuses: true,
          code: 'locale-missing',
          message: `${it} lacks ${what}, which is used in ${databasesOf(users)}`,
          hint:
            provider === 'icu'
              ? `\`pgorbit engine install ${build.major}\` installs a build with a current ICU`
              : 'install the locale on that host: with `dpkg-reconfigure locales` on Debian, or a package glibc-langpack-* on Red Hat',
        },
      ];
    // The present servers may sort by another version than that for which the indexes were built.
    const sorting = users.filter(({ recorded, actual }) => (recorded ?? actual) !== null);
    const changed = sorting.filter(
      ({ recorded, actual }) =>
        actual !== offered.version && (options.purpose === 'join' || recorded !== offered.version),
    );
    const stale = sorting.filter(
      (one) =>
        !changed.includes(one) &&
        one.dependents > 0 &&
        (one.recorded ?? one.actual) !== offered.version,
    );
    const found: Judged[] = [];
    if (changed.length > 0)
      found.push(
        otherOrder(
          `${it} sorts ${what} by version ${offered.version ?? 'unknown'} instead of ${changed[0]!.actual ?? changed[0]!.recorded}`,
          changed,
          options,
        ),
      );
    if (stale.length > 0)
      found.push({
        refuses: false,
        code: 'collation-stale',
        message: `${dependentsOf(stale)} may be damaged already: ${what} had version ${stale[0]!.recorded} when it was first used, and has ${stale[0]!.actual} now`,
        hint: repairOf(stale),
      });
    return found;
  });
}

function otherOrder(what: string, users: readonly CollationNeed[], options: JudgeOptions): Judged {
  const { purpose, willReindex = false, reindexOption } = options;
  const code = 'collation-version';
  const indexed = users.filter(({ dependents }) => dependents > 0);
  const alike = 'use a build with the same version of ICU or the C library';
  if (indexed.length === 0 && purpose !== 'join')
    return {
      refuses: false,
      code,
      message: `${what}; no index depends on it, but ORDER BY may give another order in ${databasesOf(users)}`,
      hint: `afterwards, ${repairOf(users)}`,
    };
  const damaged =
    indexed.length === 0
      ? `each future index on it in ${databasesOf(users)}`
      : dependentsOf(indexed);
  const message = `${what}, which can damage ${damaged}`;
  if (willReindex) return { refuses: false, code, message, hint: `afterwards, ${repairOf(users)}` };
  const through =
    reindexOption === undefined
      ? 'drop these indexes, and create them again afterwards'
      : `add ${reindexOption}, and afterwards ${repairOf(users)}`;
  const only = indexed.length === 0 && reindexOption === undefined;
  return { refuses: true, code, message, hint: only ? alike : `${alike}; or ${through}` };
}

/** @param found not empty */
export function describeResorted(found: readonly CollationNeed[]): Omit<BuildFinding, 'code'> {
  const { provider, locale, recorded, actual } = found[0]!;
  return {
    message: `it sorts ${localeName(provider, locale)} by version ${actual} instead of ${recorded}, so ${dependentsOf(found)} can miss rows and accept duplicates`,
    hint: `give its host the former version of ${provider === 'icu' ? 'ICU' : 'the C library'}, and restart it; or give all hosts the new one, and on the primary ${repairOf(found)}`,
  };
}

const localeName = (provider: CollationNeed['provider'], locale: string): string =>
  `the ${provider === 'icu' ? 'ICU' : 'libc'} locale ${JSON.stringify(locale)}`;

function dependentsOf(users: readonly CollationNeed[]): string {
  const count = users.reduce((sum, { dependents }) => sum + dependents, 0);
  const names = some(
    users.flatMap(({ examples }) => examples),
    count,
  );
  return `${count === 1 ? 'an index or partition key' : `${count} indexes or partition keys`} (${names}) in ${databasesOf(users)}`;
}

/** PostgreSQL's manual describes these steps under ALTER COLLATION. */
function repairOf(users: readonly CollationNeed[]): string {
  const { database, name } = users.find(({ dependents }) => dependents > 0) ?? users[0]!;
  const quoted = quoteIdent(database);
  const refresh =
    name === null
      ? `ALTER DATABASE ${quoted} REFRESH COLLATION VERSION`
      : `ALTER COLLATION ${name} REFRESH VERSION`;
  const reindex = users.some(({ dependents }) => dependents > 0)
    ? `\`REINDEX DATABASE ${quoted}\` and `
    : '';
  return `run ${reindex}\`${refresh}\` in database ${database}${users.length > 1 ? ', and likewise for the others' : ''}`;
}

/** Joins the verdicts of several hosts. Each message begins with the hosts to which it applies. */
export function joinVerdicts(verdicts: ReadonlyMap<string, BuildVerdict>): BuildVerdict {
  const join = (kind: keyof BuildVerdict): BuildFinding[] =>
    grouped(
      [...verdicts].flatMap(([host, verdict]) => verdict[kind].map((found) => ({ host, found }))),
      ({ found }) => found.message,
    ).map((alike) => ({
      ...alike[0].found,
      message: `on ${alike.map(({ host }) => host).join(', ')}: ${alike[0].found.message}`,
    }));
  return { obstacles: join('obstacles'), warnings: join('warnings') };
}

/** Returns the warnings. Throws `build-unfit` with all obstacles, if there are any. */
export function requireFit({ obstacles, warnings }: BuildVerdict): BuildFinding[] {
  const [first] = obstacles;
  if (first === undefined) return warnings;
  if (obstacles.length === 1)
    throw new PgorbitError('build-unfit', first.message, { hint: first.hint });
  const list = obstacles.map(({ message, hint }) => `  - ${message}\n    ${hint}`);
  throw new PgorbitError(
    'build-unfit',
    `${obstacles.length} things stand in the way of this build of PostgreSQL:\n${list.join('\n')}`,
    { hint: '`pgorbit engine ls` shows the builds of all hosts' },
  );
}
