/** The view of branches. */
import type { JSX } from 'preact';
import { useState } from 'preact/hooks';
import type { BranchStatus } from '../../../../model/branch.ts';
import type { ErrorReport } from '../../../../system/errors.ts';
import type { Branches, BranchUri, BranchUsage } from '../../../api/branches.ts';
import { StateMark, type Level } from '../../common/marks.tsx';
import { Warning, Button, Command, Empty, Failure, Prose, Sentence } from '../../common/parts.tsx';
import { useFetched } from '../../common/use-fetched.ts';
import { post } from '../../connection.ts';
import { ago, bytes, DASH, duration, list, moment } from '../../format.ts';
import { now } from '../../state.ts';
import { openAction } from '../actions/dialog.tsx';
import { mayOperate, reportOf } from '../actions/standing.ts';
import type { View, ViewProps } from '../view.ts';
import { t } from './texts.ts';
import './branches.css';

const LIST_MS = 1_000;
const USAGE_MS = 60_000;
/** A branch that expires sooner than this is marked. */
const SOON_MS = 3_600_000;

const LEVELS: Record<BranchStatus['state'], Level> = {
  creating: 'work',
  starting: 'work',
  running: 'ok',
  stopped: 'warn',
  failed: 'bad',
  removing: 'work',
};

function originOf({ data, at, from }: BranchStatus): string {
  if (data === null) return at === null ? (from ?? DASH) : targetOf(at);
  if (data.how !== 'backup')
    return t().origins[data.how === 'copy' ? 'copy' : 'clone'](data.source);
  return t().origins.backup(data.source, at === null || at === 'latest' ? null : targetOf(at));
}

/** A target is a time as PostgreSQL writes it, a WAL position or the name of a restore point. */
function targetOf(at: string): string {
  const [, day, time] = /^(\d{4}-\d\d-\d\d) (\d\d:\d\d:\d\d)\.\d+\+00$/.exec(at) ?? [];
  return time === undefined ? at : moment(`${day}T${time}Z`);
}

function Connect({ live, branch, isShared }: Omit<CardProps, 'usage'>): JSX.Element {
  const { name, host } = branch;
  const [shown, setShown] = useState<{ uri?: string; error?: ErrorReport }>({});
  const toggle = (): void => {
    if (shown.uri !== undefined) return setShown({});
    post<BranchUri>('/api/branches/uri', { name, host }).then(setShown, (error: unknown) =>
      setShown({ error: reportOf(error) }),
    );
  };
  return (
    <div class="branch-connect">
      <Command
        text={`pgorbit psql --branch ${name}${isShared ? `@${host}` : ''} --cluster ${live.status.cluster}`}
      />
      {shown.uri && <Command text={shown.uri} />}
      {shown.error && <Failure error={shown.error} />}
      {mayOperate() && (
        <Button class="link small" onClick={toggle} text={shown.uri ? t().hide : t().show} />
      )}
    </div>
  );
}

interface CardProps extends Pick<ViewProps, 'live'> {
  branch: BranchStatus;
  usage: BranchUsage | null;
  /** Whether another host has a branch of this name. */
  isShared: boolean;
}

function Card({ live, branch, usage, isShared }: CardProps): JSX.Element {
  const { name, host, address, port, state, step, data, expiresAt, error } = branch;
  const own = usage?.bytes[host]?.[name];
  const left = expiresAt === null ? Infinity : Math.max(0, Date.parse(expiresAt) - now.value);
  const act = (kind: 'branch-reset' | 'branch-remove', text: string): JSX.Element => (
    <Button
      aria-label={`${text} ${name}`}
      disabled={state === 'removing'}
      onClick={() => openAction({ kind, name, host })}
      text={`${text}…`}
    />
  );
  return (
    <li class="branch">
      <div class="branch-head">
        <h2>
          <StateMark level={LEVELS[state]} /> {name}
        </h2>
        <span class="quiet">
          {t().states[state](host)}{' '}
          <code>
            {address.includes(':') ? `[${address}]` : address}:{port}
          </code>
        </span>
        {mayOperate() && (
          <span class="row">
            {act('branch-reset', t().reset)}
            {act('branch-remove', t().remove)}
          </span>
        )}
      </div>
      {step && (
        <p class="quiet" lang="en">
          {step.text} <span class="faint">{step.detail}</span>
        </p>
      )}
      {error && <Failure error={error} />}
      <dl class="branch-facts">
        <div>
          <dt>{t().origin}</dt>
          <dd>{originOf(branch)}</dd>
          <dd class="small faint">
            {live.status.groups.length > 1 && `${branch.group} · `}
            {data && (
              <>
                {t().upTo} <code>{data.lsn}</code>
              </>
            )}
          </dd>
        </div>
        <div>
          <dt>{t().made}</dt>
          <dd>{data ? ago(now.value - Date.parse(data.madeAt)) : DASH}</dd>
          <dd class="small faint">{data && moment(data.madeAt, 'min')}</dd>
        </div>
        <div>
          <dt>{t().expires}</dt>
          <dd>
            {left < SOON_MS && <StateMark level="warn" />}{' '}
            {expiresAt === null
              ? t().never
              : t().within(
                  duration(left < 60_000 ? Math.ceil(left / 1000) * 1000 : left - (left % 60_000)),
                )}
          </dd>
          <dd class="small faint">{expiresAt && moment(expiresAt, 'min')}</dd>
        </div>
        <div>
          <dt>{t().own}</dt>
          <dd>{bytes(own)}</dd>
          <dd class="small faint">
            {data &&
              (usage === null
                ? t().measuring
                : own === undefined
                  ? t().unmeasured
                  : t().measured(ago(now.value - Date.parse(usage.time))))}
          </dd>
        </div>
      </dl>
      {data?.notes.map((note) => (
        <p class="small quiet" lang="en">
          <Prose text={note} />
        </p>
      ))}
      {data && <Connect branch={branch} live={live} isShared={isShared} />}
    </li>
  );
}

function headOf({ branches, unreachable }: Branches): { level?: Level; head: string } {
  const named = (state: BranchStatus['state']): string[] =>
    branches.filter((one) => one.state === state).map(({ name }) => name);
  if (named('failed').length > 0) return { level: 'bad', head: t().failed(list(named('failed'))) };
  if (named('stopped').length > 0)
    return { level: 'warn', head: t().stopped(list(named('stopped'))) };
  if (named('creating').length > 0)
    return { level: 'work', head: t().creating(list(named('creating'))) };
  if (branches.length === 0) return { head: unreachable.length > 0 ? t().noneKnown : t().none };
  return named('running').length === branches.length
    ? { level: 'ok', head: t().running(branches.length) }
    : { level: 'work', head: t().some(named('running').length, branches.length) };
}

const isSharded = ({ status }: ViewProps['live']): boolean =>
  status.groups.some(({ sharding }) => sharding !== undefined);

function Page({ live, group }: ViewProps): JSX.Element {
  const { data: value, error } = useFetched<Branches>('/api/branches', {}, LIST_MS);
  // A new or reset branch changes the query, so that it is measured at once.
  const made = value?.branches
    .flatMap(({ data }) => data?.madeAt ?? [])
    .sort()
    .at(-1);
  const usage = useFetched<BranchUsage>(
    made ? '/api/branches/usage' : null,
    { made },
    USAGE_MS,
  ).data;
  const { cluster, groups } = live.status;
  if (isSharded(live)) return <Sentence head={t().sharded} text={t().shardedHint} />;
  const create = (
    <div class="row">
      <Button
        class="button main"
        onClick={() => openAction({ kind: 'branch-create', group: group.name })}
        text={t().create}
      />
    </div>
  );
  const head =
    error !== null
      ? { level: 'unknown' as const, head: t().unknown }
      : value === null
        ? { head: t().asking }
        : headOf(value);
  return (
    <>
      <Sentence {...head} text={t().about} />
      <div class="branches">
        {error && <Failure error={error} />}
        {value && value.unreachable.length > 0 && (
          <Warning message={t().unreachable(list(value.unreachable))} />
        )}
        {value && mayOperate() && create}
        {value?.branches.length === 0 && (
          <Empty
            text={t().first}
            command={`pgorbit branch create try --ttl 2d${groups.length > 1 ? ` --group ${group.name}` : ''} --cluster ${cluster}`}
          />
        )}
        {value && value.branches.length > 0 && (
          <ul class={error ? 'old' : undefined}>
            {value.branches.map((branch) => (
              <Card
                key={`${branch.host}/${branch.name}/${branch.port}`}
                live={live}
                branch={branch}
                usage={usage}
                isShared={value.branches.some(
                  (other) => other !== branch && other.name === branch.name,
                )}
              />
            ))}
          </ul>
        )}
      </div>
    </>
  );
}

export const branches: View = { title: () => t().title, listed: (live) => !isSharded(live), Page };
