/** The names of the actions, as on their buttons. */
import type { ActionKind, ActionRequest, NewRole, RequestOf } from '../../../api/actions.ts';
import { texts } from '../../texts.ts';

type Names = { [K in ActionKind]: (request: RequestOf<K>) => string };

const ZH_ROLES: Record<NewRole, string> = {
  replica: '只读节点',
  logger: ' logger',
  standby: '备库',
};

const t = texts<Names>({
  en: {
    switchover: ({ to }) => (to ? `Switch over to ${to}` : 'Switch over'),
    add: ({ role, name }) => (name ? `Add ${role} ${name}` : `Add a ${role}`),
    restart: ({ member }) => `Restart ${member ?? 'all members'}`,
    remove: ({ member }) => `Remove ${member}`,
    reinit: ({ member }) => `Reinitialize ${member}`,
    stop: ({ member }) => `Stop ${member}`,
    start: ({ member }) => `Start ${member}`,
    pause: () => 'Pause the cluster',
    resume: () => 'End the pause',
    backup: ({ incremental }) => `Take ${incremental ? 'an incremental' : 'a'} backup`,
    'branch-create': ({ name }) => (name ? `Create branch ${name}` : 'Create a branch'),
    'branch-reset': ({ name }) => `Reset branch ${name}`,
    'branch-remove': ({ name }) => `Remove branch ${name}`,
    undo: ({ merge }) => (merge ? 'Merge the rows' : 'Bring back'),
  },
  zh: {
    switchover: ({ to }) => (to ? `切换到 ${to}` : '主动切换'),
    add: ({ role, name }) => `增加${ZH_ROLES[role]}${name ? ` ${name}` : ''}`,
    restart: ({ member }) => (member ? `重启 ${member}` : '重启全部成员'),
    remove: ({ member }) => `移除 ${member}`,
    reinit: ({ member }) => `重新初始化 ${member}`,
    stop: ({ member }) => `停止 ${member}`,
    start: ({ member }) => `启动 ${member}`,
    pause: () => '暂停集群',
    resume: () => '结束暂停',
    backup: ({ incremental }) => (incremental ? '立即增量备份' : '立即备份'),
    'branch-create': ({ name }) => (name ? `创建分支 ${name}` : '创建分支'),
    'branch-reset': ({ name }) => `重置分支 ${name}`,
    'branch-remove': ({ name }) => `删除分支 ${name}`,
    undo: ({ merge }) => (merge ? '合并数据' : '找回数据'),
  },
});

/** Such as `Switch over to n2`. It does not name the group. */
export const actionName = (request: ActionRequest): string =>
  (t()[request.kind] as (request: ActionRequest) => string)(request);
