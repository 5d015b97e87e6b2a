/** The operations that run, wherever they were begun. */
import type { JSX } from 'preact';
import { useState } from 'preact/hooks';
import { progressOf, type Envelope, type OperationKind } from '../../../../model/operation.ts';
import { Failure, Prose, Section, Table } from '../../common/parts.tsx';
import { type ApiError, post } from '../../connection.ts';
import { clock, DASH } from '../../format.ts';
import { link } from '../../route.ts';
import { session } from '../../state.ts';
import { texts } from '../../texts.ts';

const t = texts({
  en: {
    title: 'In progress',
    operation: 'Operation',
    by: 'Begun by',
    since: 'Since',
    progress: 'Progress',
    cancel: { idle: 'Cancel it', asking: 'Click again to cancel it', sent: 'Canceling' },
    /** A kind without a word here is shown as the command line shows it. */
    kinds: {} as Partial<Record<OperationKind, string>>,
  },
  zh: {
    title: '进行中的操作',
    operation: '操作',
    by: '发起者',
    since: '开始时间',
    progress: '进度',
    cancel: { idle: '取消操作', asking: '再次点击以确认取消', sent: '正在取消' },
    kinds: {
      switchover: '主动切换',
      promote: '提升',
      restart: '重启',
      reinit: '重新初始化',
      reclone: '重新克隆',
      restore: '恢复',
      upgrade: '大版本升级',
      rehearsal: '升级演练',
      rollback: '升级回滚',
      change: '集群变更',
      'site-switchover': '站点切换',
      adoption: '迁入',
      rotation: '证书轮换',
      backup: '备份',
      branch: '分支',
      undo: '找回数据',
    },
  },
});

export function RunningOperations({ operations }: { operations: Envelope[] }): JSX.Element {
  return (
    <Section title={t().title}>
      <Table
        label={t().operation}
        rows={operations}
        keyOf={({ id }) => id}
        columns={[
          {
            title: t().operation,
            cell: ({ id, kind, group, subject }) => (
              <>
                <a class="link" href={link('events', 'operation', id)}>
                  {t().kinds[kind] ?? kind}
                </a>{' '}
                <Prose text={subject} /> <span class="quiet">{group}</span>
              </>
            ),
          },
          { title: t().by, cell: ({ by }) => by ?? DASH },
          { title: t().since, wide: true, cell: ({ since }) => (since ? clock(since) : DASH) },
          {
            title: t().progress,
            cell: (one) => (
              <>
                <span lang="en">
                  <Prose text={progressOf(one) || (one.phase ?? DASH)} />
                </span>{' '}
                {one.cancellable && session.value?.role === 'operator' && <Cancel id={one.id} />}
              </>
            ),
          },
        ]}
      />
    </Section>
  );
}

function Cancel({ id }: { id: string }): JSX.Element {
  const [state, setState] = useState<'idle' | 'asking' | 'sent'>('idle');
  const [error, setError] = useState<ApiError | null>(null);
  const click = (): void => {
    setError(null);
    if (state === 'idle') return setState('asking');
    setState('sent');
    post('/api/operations/cancel', { id }).catch((cause: ApiError) => {
      setError(cause);
      setState('idle');
    });
  };
  return (
    <>
      <button type="button" class="link small" disabled={state === 'sent'} onClick={click}>
        {t().cancel[state]}
      </button>
      {error && <Failure error={error.report} />}
    </>
  );
}
