import { textOf } from '../../backup/restore/target.ts';
import { targetForAgent } from '../../jobs/restore/choose.ts';
import {
  branchConnection,
  createBranch,
  listBranches,
  removeBranch,
  resetBranch,
  type WhichBranch,
} from '../../control/branch/branches.ts';
import { requireName } from '../../manifest/names.ts';
import { type BranchStatus, LONGEST_TTL_S } from '../../model/branch.ts';
import type { Command, Define } from '../command.ts';
import type { Context } from '../context.ts';
import { FORMAT, printerOf } from '../print/connection.ts';
import { renderTable } from '../print/table.ts';
import { PRIVILEGED_PORTS } from '../../manifest/units.ts';
import { PgorbitError } from '../../system/errors.ts';
import { parseCount, parseSpan } from '../quantities.ts';
import { mistakeOf } from '../../control/undo/undo.ts';
import { beforeOption } from '../backup-options.ts';

interface Options {
  source?: string;
  at?: string;
  before?: string;
  ttl?: string;
  group?: string;
  host?: string;
  port?: number;
  user?: string;
  db?: string;
  format?: string;
}

const TTL = ['--ttl <span>', 'remove it after this time from now, such as 90min or 2d'] as const;

export const define: Define = (command) => {
  create(command.sub('create', 'make a writable copy, with its own port and passwords'));
  list(command.sub('ls', 'the branches of all hosts'));
  uri(named(command.sub('uri', "print a branch's connection URI, password included")));
  reset(named(command.sub('reset', 'replace its data by a new copy; the URI stays')));
  remove(named(command.sub('rm', 'remove a branch and its data')));
};

const named = (command: Command): Command =>
  command
    .argument('<name>', 'the branch')
    .option('--host <name>', 'its host, if two hosts have a branch of this name');

function which(name = '', { host }: Options): WhichBranch {
  requireName(name, 'branch', 'the argument');
  return { name, ...(host !== undefined && { host }) };
}

function lifeOf({ ttl }: Options): { ttlSeconds?: number } {
  if (ttl === undefined) return {};
  const ttlSeconds = parseSpan(ttl, '--ttl') / 1000;
  if (ttlSeconds <= LONGEST_TTL_S) return { ttlSeconds };
  throw new PgorbitError('usage', '--ttl is longer than 100 years', {
    hint: 'without --ttl, a branch stays until you remove it',
  });
}

function create(command: Command): void {
  command
    .argument('<name>', 'the name of the branch')
    .option('--source <member>', 'the member to copy (default: the primary)')
    .formerly('from')
    .option('--at <target>', 'restore a backup to this target, as with `restore --at`');
  beforeOption(command, 'at', 'source', 'from')
    .option(...TTL)
    .option('-g, --group <name>', 'the group, if the cluster has several')
    .option(
      '--host <name>',
      'the host on which it runs (default: that of a member that is cloned or named by --source, or else the host that archives WAL, or that of the primary)',
    )
    .option('--port <number>', 'its port (default: the first free one from 8433)', (text) =>
      parseCount(text, '--port', PRIVILEGED_PORTS, 65_535),
    );
  command.example(
    "pgorbit branch create try --ttl 2d\npgorbit branch create rescue --at '2026-11-21 11:30:00'",
  );
  command.run<Options>(async (context, [name], options) => {
    const { source: from, at, before, group, port } = options;
    if (from !== undefined) requireName(from.split('/').at(-1)!, 'member', '--source');
    // A time without a zone is meant in that of this machine, not of the agent's.
    const stored = group === undefined ? {} : { group };
    const target =
      at === undefined ? null : await targetForAgent(context, stored, { backup: 'latest', to: at });
    const request = {
      ...which(name, options),
      ...lifeOf(options),
      ...(from !== undefined && { from }),
      ...(target !== null && { at: textOf(target) }),
      ...(group !== undefined && { group }),
      ...(port !== undefined && { port }),
    };
    if (before !== undefined) {
      // A branch always comes from the manifest's repository.
      const own = { ...context, env: { ...context.env, PGORBIT_BACKUPS: undefined } };
      request.at = (await mistakeOf(own, stored, before)).before;
    }
    show(context, await createBranch(context, request));
  });
}

function reset(command: Command): void {
  command.option(...TTL).example('pgorbit branch reset try');
  command.run<Options>(async (context, [name], options) =>
    show(context, await resetBranch(context, { ...which(name, options), ...lifeOf(options) })),
  );
}

function list(command: Command): void {
  command.example('pgorbit branch ls');
  command.run(async (context) => {
    const { branches, unreachable } = await listBranches(context);
    context.out.text(
      branches.length === 0
        ? 'There is no branch.\n'
        : renderTable(branches, (branch) => ({
            name: branch.name,
            group: branch.group,
            host: branch.host,
            port: { right: String(branch.port) },
            state: branch.state,
            data: sourceOf(branch),
            made: minute(branch.data?.madeAt ?? null),
            expires: minute(branch.expiresAt),
            note: branch.error?.message ?? branch.step?.detail ?? branch.step?.text ?? '',
          })),
    );
    if (unreachable.length > 0)
      context.progress.warn(`the branches of ${unreachable.join(', ')} are not known: no answer`);
    context.out.document({ branches, unreachable });
  });
}

function uri(command: Command): void {
  command
    .option('-U, --user <role>', 'the role (default: postgres)')
    .option('-d, --db <name>', 'the database', 'postgres')
    .option(...FORMAT);
  command.example('pgorbit branch uri try\npgorbit branch uri try --user app --db shop');
  command.run<Options>(async (context, [name], options) => {
    const { user, db: database = 'postgres' } = options;
    const print = printerOf(context, options.format);
    const found = await branchConnection(
      context,
      { ...which(name, options), ...(user !== undefined && { user }) },
      { database },
    );
    print(found);
  });
}

function remove(command: Command): void {
  command.example('pgorbit branch rm try');
  command.run<Options>(async (context, [name], options) => {
    await removeBranch(context, which(name, options));
    context.out.text(`Branch ${name} is removed.\n`);
    context.out.document({ removed: name });
  });
}

function show(context: Context, branch: BranchStatus): void {
  const { name, host, port, expiresAt, data } = branch;
  for (const note of data?.notes ?? []) context.progress.note(note);
  const until = expiresAt === null ? '' : `, until ${minute(expiresAt)}`;
  context.out.text(
    `Branch ${name} (${sourceOf(branch)}) runs on ${host}, port ${port}${until}.\nConnect with: pgorbit psql --branch ${name}\n`,
  );
  context.out.document({ branch });
}

function sourceOf({ data, at }: BranchStatus): string {
  if (data === null) return '';
  if (data.how !== 'backup') return `${data.how} of ${data.source}`;
  return `backup ${data.source} to ${at ?? 'latest'}`;
}

const minute = (iso: string | null): string =>
  iso === null ? '' : `${iso.slice(0, 16).replace('T', ' ')} UTC`;
