import { adopt, surveyAdoption } from '../../control/adopt/adopt.ts';
import { finishAdoption } from '../../control/adopt/finish.ts';
import { destroy, finishDestroys } from '../../control/machine/destroy.ts';
import { requireReady } from '../../control/adopt/survey/survey.ts';
import { PgorbitError } from '../../system/errors.ts';
import { collect, type Define } from '../command.ts';
import { primaryUri } from '../connect.ts';
import type { Context } from '../context.ts';
import { warnOfLogout } from '../logout.ts';
import { adviceAfter } from '../print/adoption.ts';
import { renderStatus } from '../print/status.ts';
import { renderSurvey } from '../print/survey.ts';
import { readManifestFile } from './up.ts';

interface Options {
  dryRun?: boolean;
  finish?: boolean;
  abandon?: boolean;
  stopCommand?: string;
  discardUnlogged?: boolean;
  discardSlots?: boolean;
  acceptChanges?: boolean;
  acceptStandbys?: boolean;
  standby?: string[];
  stoppedAt?: string;
}

const OF_FINISH = [
  'stopCommand',
  'discardUnlogged',
  'discardSlots',
  'acceptChanges',
  'acceptStandbys',
  'standby',
  'stoppedAt',
];

export const define: Define = (command) => {
  command
    .argument(
      '[uri]',
      'the connection URI of a superuser on the running server; the password may be in PGPASSWORD',
    )
    .argument(
      '[manifest]',
      "a manifest with the new cluster's hosts and members, to which the server's settings are added",
    )
    .option(
      '--dry-run',
      'print the obstacles, the differences and the manifest, and change nothing',
    )
    .option(
      '--finish',
      'wait until the old server has stopped, verify its last WAL, and accept writes',
    )
    .option(
      '--stop-command <command>',
      'with --finish: a shell command that stops the old server (default: you stop it yourself)',
    )
    .option('--discard-unlogged', 'with --finish: accept that unlogged tables lose their rows')
    .option('--discard-slots', 'with --finish: accept that logical replication slots stay behind')
    .option(
      '--accept-changes',
      'with --finish: leave behind the settings and rules that have changed on the old server since the adoption began',
    )
    .option(
      '--accept-standbys',
      'with --finish: go on although Patroni could promote another node, which you must then prevent yourself',
    )
    .option(
      '--standby <host:port>',
      'with --finish: check that this standby of the old server was not promoted; can be repeated',
      collect,
    )
    .option(
      '--stopped-at <lsn>',
      'with --finish: the "Latest checkpoint location" that pg_controldata prints for the stopped server',
    )
    .option('--abandon', 'remove the slot from the old server, and destroy the unfinished cluster');
  command.example(
    "pgorbit adopt postgresql://postgres@db0:5432/postgres --dry-run\npgorbit adopt postgresql://postgres@db0:5432/postgres shop.yaml\npgorbit adopt --finish --stop-command 'pg_ctlcluster 15 main stop -m fast'",
  );
  command.run<Options>(async (context, [uri, manifest], options) => {
    const ways = [uri !== undefined, options.finish, options.abandon].filter(Boolean);
    if (ways.length !== 1)
      throw usage('give one of a URI, --finish and --abandon', 'see `pgorbit adopt --help`');
    if (options.finish !== true && OF_FINISH.some((name) => name in options))
      throw usage(
        'an option that belongs to --finish was given without it',
        'first adopt, then finish',
      );
    if (uri !== undefined) return begin(context, uri, manifest, options.dryRun === true);
    if (options.dryRun === true)
      throw usage('--dry-run needs a URI', 'pgorbit adopt URI --dry-run');
    return options.finish === true ? finish(context, options) : abandon(context);
  });
};

const usage = (message: string, hint: string): PgorbitError =>
  new PgorbitError('usage', message, { hint });

async function begin(
  context: Context,
  uri: string,
  file: string | undefined,
  dryRun: boolean,
): Promise<void> {
  const { out, style } = context;
  const requireRemoved = dryRun ? null : await finishDestroys(context);
  const manifest = file === undefined ? undefined : await readManifestFile(context, file);
  const survey = await surveyAdoption(context, { uri, manifest, name: context.wantedCluster });
  const { report } = survey;
  requireRemoved?.(report.cluster);
  out.text(renderSurvey(report, style, { manifest: dryRun, obstacles: false }));
  if (dryRun) {
    if (report.obstacles.length === 0)
      out.text('\nNothing stands in the way. Nothing was changed.\n');
    out.document({ ...report, dryRun });
    requireReady(survey);
    return;
  }
  const status = await adopt(context, survey, manifest !== undefined);
  await warnOfLogout(context);
  out.text(`\n${renderStatus(status, style)}`);
  out.document({ ...report, status });
}

async function finish(context: Context, options: Options): Promise<void> {
  const { stopCommand, stoppedAt, standby = [] } = options;
  if (stopCommand?.trim() === '')
    throw usage('--stop-command is empty', 'leave it out to stop the old server yourself');
  if (stoppedAt !== undefined && !/^[\dA-F]{1,8}\/[\dA-F]{1,8}$/i.test(stoppedAt))
    throw usage(
      `--stopped-at ${JSON.stringify(stoppedAt)} is not an LSN`,
      'write it like 0/3000028',
    );
  const { origin, notes, status } = await finishAdoption(context, {
    ...(stopCommand !== undefined && { stopCommand }),
    ...(stoppedAt !== undefined && { stoppedAt }),
    standbys: standby.map(parsePlace),
    acceptChanges: options.acceptChanges === true,
    acceptStandbys: options.acceptStandbys === true,
    discardUnlogged: options.discardUnlogged === true,
    discardSlots: options.discardSlots === true,
  });
  const { cluster } = status;
  const advice = adviceAfter(origin, notes);
  const uri = await primaryUri(context, cluster, status);
  context.out.text(
    `Cluster ${cluster} has taken the place of ${origin.where}, and accepts writes:\n\n  ${uri}\n\nAll roles keep their passwords.\n${advice.join('\n')}\n`,
  );
  context.out.document({ cluster, source: origin.where, slot: origin.slot, advice, status });
}

function parsePlace(text: string): { host: string; port: number } {
  const [, bracketed, host = bracketed, port] = /^(?:\[(.+)]|([^\s:]+)):(\d+)$/.exec(text) ?? [];
  if (host !== undefined && Number(port) >= 1 && Number(port) <= 65_535)
    return { host, port: Number(port) };
  throw usage(`--standby ${JSON.stringify(text)} is not an address`, 'write it like db2:5432');
}

async function abandon(context: Context): Promise<void> {
  const result = await destroy(context, async () => undefined, { onlyAdopting: true });
  const left = result.kept.map((sentence) => `Left as it is: ${sentence}\n`).join('');
  context.out.text(`The adoption is abandoned, and cluster ${result.destroyed} is gone.\n${left}`);
  context.out.document(result);
}
