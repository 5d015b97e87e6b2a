/** What can be chosen for an action. */
import type { ComponentChildren, JSX } from 'preact';
import type { GroupStatus, StatusDocument } from '../../../../model/api.ts';
import { actionsOf, type ActionRequest, type RequestOf } from '../../../api/actions.ts';
import { roleName } from '../../common/marks.tsx';
import { type ChoiceProps, Choice } from '../../common/parts.tsx';
import { duration, zone } from '../../format.ts';
import { texts } from '../../texts.ts';
import { isArchived } from '../../../../contract/repositories.ts';

const t = texts({
  en: {
    to: 'New primary',
    member: 'Member',
    all: 'All',
    role: 'Role',
    host: 'Host',
    any: 'Least used',
    kind: 'Kind',
    full: 'Full',
    incremental: 'Incremental',
    name: 'Name',
    data: 'Data',
    now: 'As they are',
    past: 'As they were',
    moment: 'Moment',
    keep: 'Keep',
    ever: 'Until removed',
    conflicts: 'At a conflict',
    stop: 'Change nothing',
    skip: 'Merge the rest',
    always: 'These triggers are enabled ALWAYS. Choose what the merge does with all of them:',
    advice:
      'A trigger that copies changes elsewhere, as pg_repack’s does, must fire, or the rows can be lost there. It runs as the table’s owner. Skip triggers whose effects must not happen twice.',
    triggers: 'Triggers',
    fire: 'Fire them',
    disable: 'Skip them',
  },
  zh: {
    to: '新主库',
    member: '成员',
    all: '全部',
    role: '角色',
    host: '主机',
    any: '最空闲的',
    kind: '类型',
    full: '全量',
    incremental: '增量',
    name: '名称',
    data: '数据',
    now: '当前',
    past: '过去某一时刻',
    moment: '时刻',
    keep: '保留',
    ever: '永久',
    conflicts: '遇到冲突时',
    stop: '不做任何改动',
    skip: '合并其余部分',
    always: '以下触发器设为 ALWAYS，请选择合并时如何处理（对它们全部生效）：',
    advice:
      '把变更同步到别处的触发器（如 pg_repack 的）必须触发，否则目标端可能丢失这些行；触发时以表属主的权限执行。如果触发器的效果不能重复发生，请选择跳过。',
    triggers: '触发器',
    fire: '照常触发',
    disable: '跳过',
  },
});

/** More choices than these become a list. */
const MOST_BUTTONS = 6;
const LIVES_S = [3_600, 86_400, 7 * 86_400];

interface Props<Request = ActionRequest> {
  status: StatusDocument;
  group: GroupStatus;
  request: Request;
  /** The request with what the cluster has chosen for it. */
  chosen: ActionRequest | undefined;
  /** The triggers for which a merge has demanded a choice. */
  triggers: string | undefined;
  /** Changes fields of the request. Undefined removes one. */
  change: (fields: Record<string, string | number | boolean | undefined>) => void;
}

/** The actions of this kind that make sense in the group now. */
export const offersOf = <K extends ActionRequest['kind']>(
  status: StatusDocument,
  group: GroupStatus,
  kind: K,
): RequestOf<K>[] =>
  actionsOf(status).filter(
    (one): one is RequestOf<K> =>
      one.kind === kind && (!('group' in one) || one.group === group.name),
  );

function Field({ label, children }: { label: string; children: ComponentChildren }): JSX.Element {
  return (
    <label class="row">
      <span class="quiet">{label}</span>
      {children}
    </label>
  );
}

function Pick<Value>(props: ChoiceProps<Value>): JSX.Element {
  const { label, options, value, onChoose } = props;
  if (options.length <= MOST_BUTTONS)
    return (
      <div class="row">
        <span class="quiet" aria-hidden="true">
          {label}
        </span>
        <Choice {...props} />
      </div>
    );
  return (
    <Field label={label}>
      <select onChange={({ currentTarget }) => onChoose(options[currentTarget.selectedIndex]![0])}>
        {options.map(([one, name]) => (
          <option selected={one === value}>{name}</option>
        ))}
      </select>
    </Field>
  );
}

/** The choice that was made stays in the list, even if it is no longer offered. */
function namesOf(
  offered: (string | undefined)[],
  value: string | undefined,
): [string | undefined, string][] {
  const names = [...new Set([...offered, value])].filter((name) => name !== undefined);
  return names.map((name) => [name, name]);
}

/** For an input of the type `datetime-local`. */
const localTime = (iso: string): string =>
  new Date(Date.parse(iso) - new Date(iso).getTimezoneOffset() * 60_000).toISOString().slice(0, 19);

function BranchOptions({
  group,
  request,
  chosen,
  change,
}: Props<RequestOf<'branch-create'>>): JSX.Element {
  const { name, at, ttlSeconds } = request;
  const aMinuteAgo = (): string =>
    new Date(Math.floor(Date.now() / 1000 - 60) * 1000).toISOString();
  return (
    <>
      <Field label={t().name}>
        <input
          size={16}
          autocomplete="off"
          autocapitalize="none"
          spellcheck={false}
          value={name ?? ''}
          placeholder={chosen?.kind === 'branch-create' ? chosen.name : undefined}
          onInput={({ currentTarget }) => change({ name: currentTarget.value || undefined })}
        />
      </Field>
      <Pick
        label={t().keep}
        options={[
          ...LIVES_S.map((life) => [life, duration(life * 1000)] as const),
          [undefined, t().ever],
        ]}
        value={ttlSeconds}
        onChoose={(life) => change({ ttlSeconds: life })}
      />
      {(isArchived(group) || at !== undefined) && (
        <Pick
          label={t().data}
          options={[
            [false, t().now],
            [true, t().past],
          ]}
          value={at !== undefined}
          onChoose={(isPast) => change({ at: isPast ? (at ?? aMinuteAgo()) : undefined })}
        />
      )}
      {at !== undefined && (
        <Field label={`${t().moment} (${zone(at)})`}>
          <input
            type="datetime-local"
            step={1}
            max="9999-12-31T23:59"
            required
            defaultValue={localTime(at)}
            onChange={({ currentTarget: { value } }) =>
              value && change({ at: new Date(value).toISOString() })
            }
          />
        </Field>
      )}
    </>
  );
}

export function Options(props: Props): JSX.Element | null {
  const { status, group, request, chosen, triggers, change } = props;
  switch (request.kind) {
    case 'switchover': {
      const value = request.to ?? (chosen?.kind === 'switchover' ? chosen.to : undefined);
      const offered = offersOf(status, group, 'switchover').map(({ to }) => to);
      return (
        <Pick
          label={t().to}
          options={namesOf(offered, value)}
          value={value}
          onChoose={(to) => change({ to })}
        />
      );
    }
    case 'add': {
      const roles = offersOf(status, group, 'add').map(
        ({ role }) => [role, roleName(role)] as const,
      );
      const hosts = namesOf(
        status.agents.map(({ host }) => host),
        request.host,
      );
      return (
        <>
          <Pick
            label={t().role}
            options={roles}
            value={request.role}
            onChoose={(role) => change({ role })}
          />
          <Pick
            label={t().host}
            options={[[undefined, t().any], ...hosts]}
            value={request.host}
            onChoose={(host) => change({ host })}
          />
        </>
      );
    }
    case 'restart':
    case 'remove':
    case 'reinit':
    case 'stop':
    case 'start': {
      const offered = offersOf(status, group, request.kind).map(({ member }) => member);
      const options = namesOf(offered, request.member);
      if (offered.includes(undefined)) options.push([undefined, t().all]);
      return (
        <Pick
          label={t().member}
          options={options}
          value={request.member}
          onChoose={(member) => change({ member })}
        />
      );
    }
    case 'backup':
      return (
        <Pick
          label={t().kind}
          options={[
            [false, t().full],
            [true, t().incremental],
          ]}
          value={request.incremental === true}
          onChoose={(is) => change({ incremental: is || undefined })}
        />
      );
    case 'undo':
      return request.merge === undefined ? null : (
        <>
          <Pick
            label={t().conflicts}
            options={[
              ['all', t().stop],
              ['rest', t().skip],
            ]}
            value={request.merge}
            onChoose={(merge) => change({ merge })}
          />
          {triggers !== undefined && (
            <div class="undo-triggers">
              <p role="alert">{t().always}</p>
              <p class="mono">{triggers}</p>
              <p class="quiet">{t().advice}</p>
              <Pick
                label={t().triggers}
                options={[
                  ['fire', t().fire],
                  ['skip', t().disable],
                ]}
                value={request.alwaysTriggers}
                onChoose={(alwaysTriggers) => change({ alwaysTriggers })}
              />
            </div>
          )}
        </>
      );
    case 'branch-create':
      return <BranchOptions {...props} request={request} />;
    default:
      return null;
  }
}
