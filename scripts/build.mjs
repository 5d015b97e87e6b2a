// Builds dist/NAME/main.js for each program. A program is bundled with the modules that it imports,
// because Node needs more time to load hundreds of files than most commands need for their work.
//
// The output goes to a new directory, which replaces dist only after the build has succeeded. A
// failed build therefore leaves dist unchanged, and a running agent never sees a partial build.
import { existsSync, readdirSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import { build } from 'esbuild';

const PROGRAMS = {
  cli: 'src/cli/main.ts',
  agent: 'src/agent/main.ts',
  tasks: 'src/members/task-process.ts',
  logger: 'src/wal/logger/main.ts',
  archiver: 'src/backup/archive/main.ts',
  backup: 'src/control/backup/main.ts',
  router: 'src/router/main.ts',
  'router-worker': 'src/router/worker.ts',
  sharding: 'src/sharding/main.ts',
};

// CommonJS packages call require() for Node's own modules. Node 20 has no `navigator`, without which
// pg loads Node's whole HTTP client to find out where it runs.
const PRELUDE = `const require = process.getBuiltinModule('module').createRequire(import.meta.url);
const navigator = { userAgent: 'Node.js' };`;

const at = (path) => fileURLToPath(new URL(`../${path}`, import.meta.url));
const fresh = at(`dist.new-${process.pid}`);
const old = at(`dist.old-${process.pid}`);

/** Builds one program, and returns the paths of the files that went into it. */
async function bundle([name, main]) {
  const { metafile } = await build({
    absWorkingDir: at(''),
    entryPoints: { main },
    outdir: `${fresh}/${name}`,
    bundle: true,
    platform: 'node',
    target: 'node20.19',
    format: 'esm',
    // The CLI loads only the command that it runs. The other programs are single files, because they
    // continue to run when pgorbit is updated, and some may not read dist after giving up root.
    splitting: name === 'cli',
    // libpg-query reads its WebAssembly from its own folder.
    external: ['libpg-query', 'pg-native'],
    banner: { js: PRELUDE },
    metafile: true,
  });
  return Object.keys(metafile.inputs);
}

/** The license texts of the packages to which `files` belong. Some packages have it in the README. */
function licenses(files) {
  const folders = files.flatMap((file) => /^.*node_modules\/(?:@[^/]+\/)?[^/]+/.exec(file) ?? []);
  return [...new Set(folders)].sort().map((folder) => {
    const find = (pattern) => readdirSync(at(folder)).find((name) => pattern.test(name));
    const file = `${folder}/${find(/^licen[cs]e/i) ?? find(/^readme/i)}`;
    return `== ${file}\n\n${readFileSync(at(file), 'utf8')}`;
  });
}

try {
  const files = await Promise.all(Object.entries(PROGRAMS).map(bundle));
  writeFileSync(`${fresh}/THIRD-PARTY-LICENSES`, licenses(files.flat()).join('\n'));
  if (existsSync(at('dist'))) renameSync(at('dist'), old);
  renameSync(fresh, at('dist'));
} finally {
  rmSync(fresh, { recursive: true, force: true });
  rmSync(old, { recursive: true, force: true });
}
