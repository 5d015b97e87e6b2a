import { installBuild, parseWish } from '../../control/builds/install.ts';
import { buildsOfHosts } from '../../control/builds/list.ts';
import type { Command, Define } from '../command.ts';
import { renderBuilds } from '../print/builds.ts';

export const define: Define = (command) => {
  list(command.sub('ls', 'the builds of PostgreSQL on each host'));
  install(command.sub('install', 'install a full build on this machine, without root'));
};

function list(command: Command): void {
  command.option('--all', "name all tools and extensions, also PostgreSQL's own");
  command.example('pgorbit engine ls');
  command.run<{ all?: boolean }>(async (context, _operands, { all = false }) => {
    const found = await buildsOfHosts(context);
    for (const { host, error } of found.hosts)
      if (error !== null) context.progress.warn(`${host} could not be asked: ${error.message}`);
    context.out.text(renderBuilds(found.hosts, all));
    context.out.document(found);
  });
}

function install(command: Command): void {
  command
    .argument('<version>', 'a major version, such as 18, or a minor release, such as 18.4')
    .option('--with <names>', 'further extensions, separated by commas: pgvector, postgis');
  command.example('pgorbit engine install 18\npgorbit engine install 18 --with pgvector,postgis');
  command.run<{ with?: string }>(async (context, [version = ''], options) => {
    const packages = options.with?.split(',').map((name) => name.trim()) ?? [];
    const { build, installed } = await installBuild(context, parseWish(version, packages));
    context.out.text(
      `PostgreSQL ${build.version} is ${installed ? '' : 'already '}installed in ${build.bin}.\n` +
        `New clusters with \`engine: { version: ${build.major} }\`, and upgrades to ${build.major}, find it by themselves.\n` +
        `An existing cluster keeps its build. To change it, install this one on every host, and run \`pgorbit up\` with:\n\n` +
        `  engine: { version: ${build.major}, bin: ${JSON.stringify(build.bin)} }\n`,
    );
    context.out.document({ installed, build });
  });
}
