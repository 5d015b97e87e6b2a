/** Creates, resets and removes branches, and follows that work until it has ended. */
import type { Calls } from '../../common/api/calls.ts';
import type { BranchStatus } from '../../model/branch.ts';
import type { Connection } from '../../model/connection.ts';
import { PgorbitError } from '../../system/errors.ts';
import { withCluster, type Cluster } from '../../common/client/cluster.ts';
import { Deadline, type Control } from '../../common/control.ts';
import { fetchLogins } from '../../common/client/access.ts';
import { memberConnection, type Place, type UriOptions } from '../observe/uri.ts';

/** Copying a large database takes hours if the file system can't clone files. */
const DEFAULT_TIMEOUT_MS = 24 * 3_600_000;
const CALL_MS = 90_000;

export type WhichBranch = Calls['GET /v1/branch']['request'];

const optionsOf = ({ signal }: Control): { signal: AbortSignal; timeoutMs: number } => ({
  signal,
  timeoutMs: CALL_MS,
});

export const listBranches = (control: Control): Promise<Calls['GET /v1/branches']['answer']> =>
  withCluster(control, (cluster) => cluster.call('GET /v1/branches', {}, optionsOf(control)));

/** If the creation fails, nothing remains of the branch. */
export const createBranch = (
  control: Control,
  request: Calls['POST /v1/branch/create']['request'],
): Promise<BranchStatus> =>
  withCluster(control, async (cluster) => {
    const { branch } = await cluster.call('POST /v1/branch/create', request, optionsOf(control));
    const ended = await follow(control, cluster, branch, ({ state }) => state === 'creating');
    if (ended?.state === 'failed')
      await remove(control, cluster, { name: ended.name, host: ended.host });
    return made(control, request.name, ended);
  });

/** If the reset fails, the branch keeps its name, port and passwords, and can be reset again. */
export const resetBranch = (
  control: Control,
  request: Calls['POST /v1/branch/reset']['request'],
): Promise<BranchStatus> =>
  withCluster(control, async (cluster) => {
    const { branch } = await cluster.call('POST /v1/branch/reset', request, optionsOf(control));
    const ended = await follow(control, cluster, branch, ({ state }) => state === 'creating');
    return made(control, request.name, ended);
  });

export const removeBranch = (control: Control, which: WhichBranch): Promise<void> =>
  withCluster(control, async (cluster) => {
    control.progress.step(`remove branch ${which.name}`);
    await remove(control, cluster, which);
    control.progress.done();
  });

export async function branchLogin(
  control: Control,
  cluster: Cluster,
  request: Calls['GET /v1/branch/login']['request'],
): Promise<{ place: Place; account: UriOptions['account'] }> {
  const { branch, account } = await cluster.call(
    'GET /v1/branch/login',
    request,
    optionsOf(control),
  );
  if (branch.state !== 'running')
    control.progress.warn(
      `branch ${branch.name} is ${branch.state}${branch.error === null ? '' : `: ${branch.error.message}`}`,
    );
  const { superuser } = await fetchLogins(control, cluster);
  return { place: { ...branch, role: 'branch' }, account: { ...superuser, ...account } };
}

export const branchConnection = (
  control: Control,
  request: Calls['GET /v1/branch/login']['request'],
  options: Omit<UriOptions, 'account'>,
): Promise<Connection> =>
  withCluster(control, async (cluster) => {
    const { place, account } = await branchLogin(control, cluster, request);
    return memberConnection(place, { ...options, account });
  });

async function remove(control: Control, cluster: Cluster, which: WhichBranch): Promise<void> {
  const { branch } = await cluster.call('POST /v1/branch/remove', which, optionsOf(control));
  await follow(control, cluster, branch, ({ state }) => state === 'removing');
}

function made({ progress }: Control, name: string, branch: BranchStatus | null): BranchStatus {
  if (branch?.state === 'failed' && branch.error !== null)
    throw PgorbitError.fromReport(branch.error);
  if (branch === null || branch.data === null)
    throw new PgorbitError('no-such-branch', `branch ${name} was removed before it was complete`, {
      hint: 'its time may have been too short',
    });
  progress.done();
  return branch;
}

/** Shows the branch's steps while `isBusy` holds. @throws the error that keeps its agent from going on */
async function follow(
  control: Control,
  cluster: Cluster,
  first: BranchStatus | null,
  isBusy: (branch: BranchStatus) => boolean,
): Promise<BranchStatus | null> {
  const { progress } = control;
  const deadline = new Deadline(control, DEFAULT_TIMEOUT_MS);
  const hint = 'Its agent continues: see `pgorbit branch ls`.';
  progress.background = hint;
  let shown = '';
  let branch = first;
  while (branch !== null && isBusy(branch)) {
    const { name, host, state, step, error } = branch;
    if (error !== null) throw PgorbitError.fromReport(error);
    if (step !== null && step.text !== shown) progress.step((shown = step.text));
    if (step?.detail != null) progress.detail(step.detail);
    await deadline.rest(20, () => ({ message: `branch ${name} is still ${state}`, hint }));
    ({ branch } = await cluster.call('GET /v1/branch', { name, host }, optionsOf(control)));
  }
  return branch;
}
