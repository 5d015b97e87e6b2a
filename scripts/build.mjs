// Builds dist/NAME/main.js for each program. A program is bundled with the modules that it imports,
// because Node needs more time to load hundreds of files than most commands need for their work.
// The console's page goes to dist/console/page. An argument names another folder in place of dist.
//
// The output goes to a new directory, which replaces dist only after the build has succeeded. A
// failed build therefore leaves dist unchanged, and a running agent never sees a partial build.
import { execFileSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import {
  copyFileSync,
  existsSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { resolve } from 'node:path';
import { build } from 'esbuild';

const PROGRAMS = {
  agent: 'src/agent/main.ts',
  tasks: 'src/members/task-process.ts',
  signer: 'src/common/identity/signer-thread.ts',
  monitor: 'src/monitoring/main.ts',
  logger: 'src/wal/logger/main.ts',
  archiver: 'src/backup/archive/main.ts',
  job: 'src/jobs/main.ts',
  credentials: 'src/backup/s3/credentials/main.ts',
  packer: 'src/backup/pack/worker.ts',
  upgrade: 'src/engine/upgrade/main.ts',
  console: 'src/console/main.ts',
  router: 'src/router/main.ts',
  'router-worker': 'src/router/worker.ts',
  pgbouncer: 'src/members/pgbouncer/main.ts',
  sharding: 'src/sharding/main.ts',
};

const PAGE = 'console/page';

// CommonJS packages call require() for Node's own modules. libpg-query reads its WebAssembly
// from __dirname, for which DIST is substituted.
const PRELUDE = `const require = process.getBuiltinModule('module').createRequire(import.meta.url);
const DIST = import.meta.dirname + '/..';`;

const at = (path) => resolve(import.meta.dirname, '..', path);
const dist = at(process.argv[2] ?? 'dist');
if (dist !== at('dist') && existsSync(dist)) throw new Error(`${dist} exists already`);
const fresh = `${dist}.new-${process.pid}`;
const old = `${dist}.old-${process.pid}`;

/** For src/system/shell-program.ts. */
const SHELL_PROGRAMS = JSON.stringify(
  Object.fromEntries(
    readdirSync(at('src'), { recursive: true })
      .filter((path) => path.endsWith('.sh'))
      .sort()
      .map((path) => [path, readFileSync(at(`src/${path}`), 'utf8')]),
  ),
);

/**
 * A process keeps its source in memory, with two bytes for each character if a single one needs
 * them. esbuild escapes all but those in regular expressions.
 */
const toAscii = (source) =>
  source.replaceAll(
    /[\u0080-\uffff]/g,
    (unit) => `\\u${unit.charCodeAt(0).toString(16).padStart(4, '0')}`,
  );

/**
 * Builds one program, and returns the paths of the files that went into it. It is a single file,
 * because it continues to run when pgorbit is updated, and may be unable to read dist without root.
 */
async function bundle(name, entryPoints, options = {}) {
  const { metafile } = await build({
    absWorkingDir: at(''),
    entryPoints,
    outdir: `${fresh}/${name}`,
    bundle: true,
    platform: 'node',
    target: 'node26.4',
    format: 'esm',
    // Names and lines remain for stack traces.
    minifyWhitespace: true,
    legalComments: 'none',
    lineLimit: 160,
    external: ['pg-native'],
    define: { __dirname: 'DIST', SHELL_PROGRAMS },
    banner: { js: PRELUDE },
    metafile: true,
    ...options,
  });
  for (const file of Object.keys(metafile.outputs))
    writeFileSync(at(file), toAscii(readFileSync(at(file), 'utf8')));
  return Object.keys(metafile.inputs);
}

/** The command line is a function in a script, which src/cli/start/bundle.ts compiles and calls. */
async function bundleCommandLine() {
  await bundle('cli', ['src/cli/start/main.ts', 'src/cli/start/make-cache.ts'], { banner: {} });
  const prelude = PRELUDE.replaceAll('import.meta', 'IMPORT_META');
  const files = await bundle(
    'cli',
    { bundle: 'src/cli/main.ts' },
    {
      format: 'cjs',
      supported: { 'dynamic-import': false },
      define: { __dirname: 'DIST', SHELL_PROGRAMS, 'import.meta': 'IMPORT_META' },
      banner: { js: `(function (module, IMPORT_META) { 'use strict';\n${prelude}` },
      footer: { js: '})' },
    },
  );
  execFileSync(process.execPath, [`${fresh}/cli/make-cache.js`], { stdio: 'inherit' });
  return files;
}

/** Builds the console's page, and returns the paths of the files that went into it. */
async function bundlePage() {
  const { metafile } = await build({
    absWorkingDir: at(''),
    entryPoints: ['main.tsx', 'index.html'].map((file) => `src/console/page/${file}`),
    outdir: `${fresh}/${PAGE}`,
    bundle: true,
    minify: true,
    charset: 'utf8',
    format: 'esm',
    target: ['chrome111', 'firefox115', 'safari16.4'],
    loader: { '.html': 'copy' },
    metafile: true,
  });
  return Object.keys(metafile.inputs);
}

const filesIn = (folder, pattern = /./) =>
  readdirSync(at(folder))
    .filter((name) => pattern.test(name))
    .sort()
    .map((name) => `${folder}/${name}`);

/** Some packages have their license in the README, and some parts of the AWS SDK only in its core. */
function licenseFilesOf(folder) {
  const own = filesIn(folder, /^(licen[cs]e|(copyright)?notice)/i);
  if (own.length > 0) return own;
  if (folder.includes('/@aws-sdk/')) return ['node_modules/@aws-sdk/core/LICENSE'];
  const [readme] = filesIn(folder, /^readme/i);
  if (readme && readFileSync(at(readme), 'utf8').includes('Permission is hereby')) return [readme];
  throw new Error(`${folder} has no text of its license`);
}

/**
 * The license texts of the packages to which `files` belong, and of the C code in the SQL parser,
 * whose package has only that of its JavaScript.
 */
function licenses(files) {
  const folders = files.flatMap((file) => /^.*node_modules\/(?:@[^/]+\/)?[^/]+/.exec(file) ?? []);
  const texts = [...new Set(folders)].sort().flatMap(licenseFilesOf);
  return [...new Set(texts), ...filesIn('scripts/licenses/libpg-query.wasm')].map(
    (file) => `== ${file}\n\n${readFileSync(at(file), 'utf8')}`,
  );
}

/** The hash of the programs, by which `pgorbit up` recognizes agents of another build. */
function hashOfPrograms() {
  const hash = createHash('sha256');
  for (const name of Object.keys(PROGRAMS)) hash.update(readFileSync(`${fresh}/${name}/main.js`));
  for (const file of readdirSync(`${fresh}/${PAGE}`).sort())
    hash.update(readFileSync(`${fresh}/${PAGE}/${file}`));
  return hash
    .update(readFileSync(`${fresh}/libpg-query.wasm`))
    .digest('hex')
    .slice(0, 12);
}

try {
  const bundles = [
    bundleCommandLine(),
    ...Object.entries(PROGRAMS).map(([name, main]) => bundle(name, { main })),
    bundlePage(),
  ];
  // After a failure, the new directory can be removed only when no bundle writes to it any more.
  await Promise.allSettled(bundles);
  const files = await Promise.all(bundles);
  writeFileSync(`${fresh}/THIRD-PARTY-LICENSES`, licenses(files.flat()).join('\n'));
  const wasm = new URL('libpg-query.wasm', import.meta.resolve('libpg-query'));
  copyFileSync(wasm, `${fresh}/libpg-query.wasm`);
  writeFileSync(`${fresh}/BUILD`, hashOfPrograms());
  if (existsSync(dist)) renameSync(dist, old);
  renameSync(fresh, dist);
} finally {
  rmSync(fresh, { recursive: true, force: true });
  rmSync(old, { recursive: true, force: true });
}
