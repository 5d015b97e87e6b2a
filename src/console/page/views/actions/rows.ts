/** The rows of the view of actions, in their order: a title, what it does, and what it costs. */
import type { ActionKind } from '../../../api/actions.ts';
import { texts } from '../../texts.ts';

export type Cost = 'nothing' | 'waits' | 'closes' | 'unguarded' | 'deletes';

export const COSTS = {
  switchover: 'waits',
  undo: 'waits',
  add: 'nothing',
  backup: 'nothing',
  'branch-create': 'nothing',
  restart: 'closes',
  stop: 'closes',
  start: 'nothing',
  pause: 'unguarded',
  resume: 'nothing',
  reinit: 'deletes',
  remove: 'deletes',
} as const satisfies Partial<Record<ActionKind, Cost>>;

export type RowKind = keyof typeof COSTS;

export const rowTexts = texts<{
  rows: Record<RowKind, [string, string]>;
  costs: Record<Cost, string>;
}>({
  en: {
    rows: {
      switchover: ['Switch over', 'Hands the writes to a replica, without losing a commit.'],
      undo: [
        'Undo a mistake',
        'Brings back what a DROP, TRUNCATE, DELETE or UPDATE has destroyed.',
      ],
      add: ['Add a member', 'Creates a replica, a logger or a standby, and lets it catch up.'],
      backup: ['Back up', 'Copies the data to the repository of the manifest.'],
      'branch-create': [
        'Create a branch',
        'Makes a writable copy of the data, as they are or as they were.',
      ],
      restart: ['Restart', 'Stops one member or all, one after the other, and starts them again.'],
      stop: ['Stop a member', 'Keeps a member stopped, for work on its machine.'],
      start: ['Start a member', 'Starts a member that is stopped.'],
      pause: ['Pause the cluster', 'Suspends failovers, restarts and repairs. All servers run on.'],
      resume: ['End the pause', 'Allows failovers, restarts and repairs again.'],
      reinit: ['Reinitialize', "Replaces a member's data by a new copy."],
      remove: ['Remove a member', 'Deletes a member with its files and its replication slot.'],
    },
    costs: {
      nothing: 'nothing stops',
      waits: 'writes wait',
      closes: 'its connections close',
      unguarded: 'no failover',
      deletes: 'data are deleted',
    },
  },
  zh: {
    rows: {
      switchover: ['主动切换', '把写入交给一个只读节点，不丢任何提交。'],
      undo: ['撤销误操作', '找回被 DROP、TRUNCATE、DELETE 或 UPDATE 误删、误改的数据。'],
      add: ['增加成员', '创建只读节点、logger 或备库，并等它追上。'],
      backup: ['备份', '把数据复制到清单指定的仓库。'],
      'branch-create': ['创建分支', '用当前或过去某一时刻的数据创建可写副本。'],
      restart: ['重启', '重启一个成员，或依次重启全部成员。'],
      stop: ['停止成员', '让一个成员保持停止，以便维护它的机器。'],
      start: ['启动成员', '启动已停止的成员。'],
      pause: ['暂停集群', '暂停故障切换、重启和修复，服务器照常运行。'],
      resume: ['结束暂停', '恢复故障切换、重启和修复。'],
      reinit: ['重新初始化成员', '给成员换一份新数据。'],
      remove: ['移除成员', '删除一个成员，连同文件和复制槽。'],
    },
    costs: {
      nothing: '不中断服务',
      waits: '写入需要等待',
      closes: '其连接会断开',
      unguarded: '不再故障切换',
      deletes: '会删除数据',
    },
  },
});

/** Undefined for the actions on an existing branch, which another view offers. */
export const rowTitle = (kind: ActionKind): string | undefined =>
  kind in COSTS ? rowTexts().rows[kind as RowKind][0] : undefined;
