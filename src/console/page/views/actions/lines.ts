/** Puts a preview into four lines: what happens, what clients notice, how long, the way back. Pure. */
import { acknowledgementsOf } from '../../../../decide/group/quorum.ts';
import type { ActionKind, ActionRequest, Effect } from '../../../api/actions.ts';
import { bytes, count, duration, list, moment } from '../../format.ts';
import { texts } from '../../texts.ts';

/** A line consists of sentences. Those that are not strings do not apply. */
type Line = (string | false | null | undefined)[];
type Lines<T> = Record<'what' | 'clients' | 'takes' | 'back', T>;

interface Facts extends Effect {
  /** The subject's. */
  name: string;
  role: string;
  host: string;
  /** The names of the servers that stop. */
  stopped: string;
  connections: number | null;
  stopsPrimary: boolean;
  clones: boolean;
  size: string | undefined;
  /** How long the last one took, and when that was. */
  took: [string, string] | undefined;
  /** The votes afterwards, how many a commit needs, and how many voters may fail. */
  quorum: [number, number, number] | undefined;
  at: string | undefined;
  life: string | undefined;
  isIncremental: boolean;
}

type Wording = Record<ActionKind, (facts: Facts) => Lines<Line>>;

/** Null if a server's connections are not known. */
export const connectionsOf = ({ stops }: Effect): number | null =>
  stops.reduce<number | null>(
    (sum, { connections }) => (sum === null || connections === null ? null : sum + connections),
    0,
  );

const closedInEnglish = ({ stops, stopped, connections: n }: Facts): string => {
  if (stops.length === 0) return 'Nothing.';
  if (n === null) return `All connections to ${stopped} are closed; their number is not known.`;
  if (n === 0) return `No client is connected to ${stopped} just now.`;
  return `${n === 1 ? `1 connection to ${stopped} is` : `${count(n)} connections to ${stopped} are`} closed.`;
};

function english(): Wording {
  const clients = (f: Facts): Line => [
    (f.stops.length > 0 || !f.holdsCommits) && closedInEnglish(f),
    f.holdsCommits && `Commits need the vote of ${f.name}, and wait until it is back.`,
    f.stopsPrimary && 'Writes wait until a primary runs again.',
    f.connections !== 0 &&
      f.routed &&
      'Clients of the routers stay connected, but may have to repeat an open transaction.',
  ];
  const votes = ({ quorum: q }: Facts): string | undefined =>
    q &&
    `A commit then needs ${q[1]} of ${q[0]} votes, so ${q[2] || 'no'} voter${q[2] > 1 ? 's' : ''} may fail.`;
  const takes = ({ took }: Facts, until: string): Line => [
    until,
    took && `The last time, on ${took[1]}, it took ${took[0]}.`,
  ];
  const data = ({ copy, size }: Facts): string | undefined =>
    copy &&
    {
      clone: `Its data are a clone of ${copy.source}, which shares its blocks on the volume.`,
      copy: `Its data are a full copy of those of ${copy.source}${size ? `, about ${size}` : ''}.`,
      backup: `Its data are restored from backup ${copy.source} and the archived WAL.`,
    }[copy.how];
  const filled = (f: Facts): Line =>
    takes(
      f,
      f.clones
        ? 'Until the clone has started; no data are copied.'
        : f.copy
          ? 'As long as the copy takes.'
          : 'Until it has caught up with the WAL.',
    );
  const load = ({ copy }: Facts): string | false =>
    copy?.how === 'copy' && `${copy.source} may answer more slowly during the copy.`;
  return {
    switchover: (f) => ({
      what: [
        `${f.primary} writes everything out and stops. ${f.name} takes over with every commit, and ${f.primary} comes back as a replica.`,
      ],
      clients: clients(f),
      takes: [
        f.took
          ? `At the last switchover, on ${f.took[1]}, writes waited ${f.took[0]}.`
          : `No switchover has been measured yet. Writes wait while ${f.primary} stops and ${f.name} is promoted.`,
      ],
      back: [`Switch over to ${f.primary}.`],
    }),
    add: (f) => ({
      what: [
        `${f.name} is created as a ${f.role} on ${f.host}, and added to the manifest.`,
        data(f),
        votes(f),
      ],
      clients: [
        load(f) || 'Nothing.',
        f.role === 'replica' &&
          f.routed &&
          `The read endpoint uses ${f.name} as soon as it keeps up.`,
      ],
      takes: filled(f),
      back: [`Remove ${f.name}.`],
    }),
    restart: (f) => ({
      what: [
        f.subject
          ? `${f.name} stops cleanly and starts again.`
          : 'The members stop and start again, one at a time and the primary last.',
        'Settings that wait for a restart come into force.',
      ],
      clients: clients(f),
      takes: takes(f, 'A checkpoint and a start for each member.'),
      back: ['None is needed.'],
    }),
    remove: (f) => ({
      what: [
        `${f.name} stops and leaves the manifest. Its files and its replication slot are deleted.`,
        f.size && `When last measured, ${f.size} on the volume belonged to it alone.`,
        votes(f),
      ],
      clients: clients(f),
      takes: takes(f, 'Until its files are deleted.'),
      back: [`There is none for its files. A new ${f.role} can be added.`],
    }),
    reinit: (f) => ({
      what: [`${f.name} stops, and its files are replaced.`, data(f)],
      clients: [...clients(f), load(f)],
      takes: filled(f),
      back: ['There is none: what only its files contain is gone.'],
    }),
    stop: (f) => ({
      what: [
        `${f.name} stops cleanly, and stays stopped until it is started on request. It cannot take over meanwhile.`,
      ],
      clients: clients(f),
      takes: takes(f, 'Until it has shut down.'),
      back: [`Start ${f.name}.`],
    }),
    start: (f) => ({
      what: [`${f.name} starts on ${f.host}, and replays the WAL that it lacks.`],
      clients: [f.name === f.primary ? 'Writes are possible again.' : 'Nothing.'],
      takes: takes(f, 'Until it has caught up.'),
      back: [`Stop ${f.name}.`],
    }),
    pause: (f) => ({
      what: ['All servers run on, but there is no failover, restart or repair in any group.'],
      clients: ['Nothing, unless a primary fails: then nobody takes over.'],
      takes: takes(f, 'Until the agents have confirmed it.'),
      back: ['End the pause.'],
    }),
    resume: (f) => ({
      what: ['Failovers, restarts and repairs are made again, at once if something is down.'],
      clients: ['Nothing, unless a failover is due.'],
      takes: takes(f, 'Until the agents have recorded it.'),
      back: ['Pause again.'],
    }),
    backup: (f) => ({
      what: [
        `${f.isIncremental ? 'What has changed since the newest backup is' : 'All data are'} copied from ${f.copy?.source ?? 'all groups'} to ${f.repository}.`,
        f.size && `The last such backup had ${f.size}.`,
      ],
      clients: [load(f) || 'The primaries may answer more slowly during the copy.'],
      takes: takes(f, 'As long as the copy takes.'),
      back: ['`pgorbit backup rm` removes it.'],
    }),
    'branch-create': (f) => ({
      what: [
        `A writable server with its own port and passwords starts on ${f.host}, with the data as they ${f.at ? `were on ${f.at}` : 'are now'}.`,
        data(f),
        f.life && `It is removed after ${f.life}.`,
      ],
      clients: [load(f) || 'Nothing.', 'What is written to the branch never reaches the cluster.'],
      takes: filled(f),
      back: [`Remove branch ${f.name}.`],
    }),
    'branch-reset': (f) => ({
      what: [
        `Everything that was written to branch ${f.name} is deleted. Its port and passwords stay.`,
        data(f),
      ],
      clients: ['The connections to the branch are closed.', load(f)],
      takes: filled(f),
      back: ['There is none.'],
    }),
    'branch-remove': (f) => ({
      what: [`The server of branch ${f.name} on ${f.host} stops, and its files are deleted.`],
      clients: ['The connections to the branch are closed. Clients of the cluster notice nothing.'],
      takes: takes(f, 'Until its files are deleted.'),
      back: ['There is none: what was written to the branch is gone.'],
    }),
    undo: (f) => ({
      what: ['The data come back as they were just before this transaction.'],
      clients: [`No existing rows change. ${f.primary} may answer more slowly meanwhile.`],
      takes: takes(f, 'Until the backup is restored, its WAL replayed and the rows copied.'),
      back: ['Drop what has come back.'],
    }),
  };
}

function chinese(): Wording {
  const roles: Record<string, string> = { replica: '只读节点', standby: '备库', logger: ' logger' };
  const closed = ({ stops, stopped, connections: n }: Facts): string => {
    if (stops.length === 0) return '无感知。';
    if (n === null) return `到 ${stopped} 的连接会全部断开，数量未知。`;
    return n === 0
      ? `目前没有客户端连接到 ${stopped}。`
      : `到 ${stopped} 的 ${count(n)} 个连接会断开。`;
  };
  const clients = (f: Facts): Line => [
    (f.stops.length > 0 || !f.holdsCommits) && closed(f),
    f.holdsCommits && `提交需要 ${f.name} 的一票，在它恢复之前会一直等待。`,
    f.stopsPrimary && '主库重新可用之前，写入需要等待。',
    f.connections !== 0 && f.routed && '经路由器连接的客户端不会掉线，但未结束的事务可能需要重试。',
  ];
  const votes = ({ quorum: q }: Facts): string | undefined =>
    q &&
    `此后提交需要 ${q[0]} 票中的 ${q[1]} 票，${q[2] ? `可容忍 ${q[2]} 个投票成员故障` : '任何投票成员都不能再故障'}。`;
  const takes = ({ took }: Facts, until: string): Line => [
    until,
    took && `上一次（${took[1]}）用时 ${took[0]}。`,
  ];
  const data = ({ copy, size }: Facts): string | undefined =>
    copy &&
    {
      clone: `数据克隆自 ${copy.source}，两者在卷上共享数据块。`,
      copy: `数据是 ${copy.source} 的完整副本${size ? `，约 ${size}` : ''}。`,
      backup: `数据由备份 ${copy.source} 和归档的 WAL 恢复而来。`,
    }[copy.how];
  const filled = (f: Facts): Line =>
    takes(
      f,
      f.clones
        ? '克隆启动即完成，不拷贝数据。'
        : f.copy
          ? '取决于拷贝数据所需的时间。'
          : '追上 WAL 即完成。',
    );
  const load = ({ copy }: Facts): string | false =>
    copy?.how === 'copy' && `拷贝期间 ${copy.source} 的响应可能变慢。`;
  return {
    switchover: (f) => ({
      what: [
        `${f.primary} 写完全部数据后停止；${f.name} 带着所有已提交的事务接管，${f.primary} 作为只读节点重新加入。`,
      ],
      clients: clients(f),
      takes: [
        f.took
          ? `上一次切换（${f.took[1]}）时，写入等待了 ${f.took[0]}。`
          : `还没有切换的实测记录。从 ${f.primary} 停止到 ${f.name} 提升完成，写入需要等待。`,
      ],
      back: [`再切换到 ${f.primary}。`],
    }),
    add: (f) => ({
      what: [`在 ${f.host} 上创建${roles[f.role]} ${f.name}，并写入清单。`, data(f), votes(f)],
      clients: [
        load(f) || '无感知。',
        f.role === 'replica' && f.routed && `${f.name} 追上后，读端点会自动使用它。`,
      ],
      takes: filled(f),
      back: [`移除 ${f.name}。`],
    }),
    restart: (f) => ({
      what: [
        f.subject ? `${f.name} 正常停止后重新启动。` : '各成员逐个重启，主库排在最后。',
        '等待重启的参数随之生效。',
      ],
      clients: clients(f),
      takes: takes(f, '每个成员需要一次检查点和一次启动。'),
      back: ['不需要。'],
    }),
    remove: (f) => ({
      what: [
        `${f.name} 停止并从清单中去掉，文件和复制槽一并删除。`,
        f.size && `上次测量时，它在卷上独占 ${f.size}。`,
        votes(f),
      ],
      clients: clients(f),
      takes: takes(f, '文件删除后即完成。'),
      back: [`文件无法找回，但可以再增加一个${roles[f.role]}。`],
    }),
    reinit: (f) => ({
      what: [`${f.name} 停止，其文件被全部替换。`, data(f)],
      clients: [...clients(f), load(f)],
      takes: filled(f),
      back: ['无法撤回：只存在于它的文件中的内容将丢失。'],
    }),
    stop: (f) => ({
      what: [`${f.name} 正常停止，直到手动启动为止；其间它不能接管。`],
      clients: clients(f),
      takes: takes(f, '关闭后即完成。'),
      back: [`启动 ${f.name}。`],
    }),
    start: (f) => ({
      what: [`${f.name} 在 ${f.host} 上启动，并回放所缺的 WAL。`],
      clients: [f.name === f.primary ? '写入恢复。' : '无感知。'],
      takes: takes(f, '追上后即完成。'),
      back: [`停止 ${f.name}。`],
    }),
    pause: (f) => ({
      what: ['所有服务器照常运行，但各组都不再自动故障切换、重启或修复。'],
      clients: ['无感知；但如果主库故障，不会有成员接管。'],
      takes: takes(f, '各 agent 确认后即完成。'),
      back: ['结束暂停。'],
    }),
    resume: (f) => ({
      what: ['恢复自动故障切换、重启和修复；已有的故障会立即处理。'],
      clients: ['无感知，除非正好需要故障切换。'],
      takes: takes(f, 'agent 记录后即完成。'),
      back: ['再次暂停。'],
    }),
    backup: (f) => ({
      what: [
        `把${f.copy ? ` ${f.copy.source} ` : '所有组'}${f.isIncremental ? '自最近一次备份以来的改动' : '的全部数据'}复制到 ${f.repository}。`,
        f.size && `上一份同类备份为 ${f.size}。`,
      ],
      clients: [load(f) || '拷贝期间各主库的响应可能变慢。'],
      takes: takes(f, '取决于拷贝数据所需的时间。'),
      back: ['用 `pgorbit backup rm` 删除该备份。'],
    }),
    'branch-create': (f) => ({
      what: [
        `在 ${f.host} 上启动一个可写的服务器，端口和密码独立，内容是${f.at ? ` ${f.at} 时` : '当前'}的数据。`,
        data(f),
        f.life && `${f.life}后自动删除。`,
      ],
      clients: [load(f) || '无感知。', '写入分支的内容不会影响集群。'],
      takes: filled(f),
      back: [`删除分支 ${f.name}。`],
    }),
    'branch-reset': (f) => ({
      what: [`写入分支 ${f.name} 的内容全部删除，端口和密码不变。`, data(f)],
      clients: ['到该分支的连接会断开。', load(f)],
      takes: filled(f),
      back: ['无法撤回。'],
    }),
    'branch-remove': (f) => ({
      what: [`${f.host} 上的分支 ${f.name} 停止，文件被删除。`],
      clients: ['到该分支的连接会断开，集群的客户端无感知。'],
      takes: takes(f, '文件删除后即完成。'),
      back: ['无法撤回：写入分支的内容将丢失。'],
    }),
    undo: (f) => ({
      what: [`通过 ${f.host} 上的临时副本，找回该事务之前那一刻的数据。`],
      clients: ['集群照常运行，现有的行不会改动。', `其间 ${f.primary} 的响应可能变慢。`],
      takes: takes(f, '取决于恢复备份、回放 WAL 和拷贝数据所需的时间。'),
      back: ['删除找回的对象即可。'],
    }),
  };
}

const mergeInEnglish = (fires: boolean): Lines<Line> => ({
  what: ['What this transaction did to the rows is reversed. What others have done since stays.'],
  clients: [
    'Writers of these tables wait until the merge has committed.',
    fires ? 'Only the triggers that are enabled ALWAYS fire.' : 'No trigger fires.',
  ],
  takes: ['Until the rows are compared and written.'],
  back: ['What it overwrites or deletes is kept in private tables.'],
});

const mergeInChinese = (fires: boolean): Lines<Line> => ({
  what: ['撤销该事务对各行所做的改动，此后其他事务的改动保持不变。'],
  clients: [
    '合并提交之前，对这些表的写入需要等待。',
    fires ? '只有设为 ALWAYS 的触发器会执行。' : '合并不会触发触发器。',
  ],
  takes: ['取决于比较和写入各行所需的时间。'],
  back: ['被覆盖或删除的行保存在私有表中。'],
});

const t = texts({
  en: { gap: ' ', ...english(), merge: mergeInEnglish },
  zh: { gap: '', ...chinese(), merge: mergeInChinese },
});

function factsOf(request: ActionRequest, effect: Effect): Facts {
  const { subject, stops, primary, copy, last, votes } = effect;
  const { at, ttlSeconds }: { at?: string; ttlSeconds?: number } =
    request.kind === 'branch-create' ? request : {};
  const needed = acknowledgementsOf(votes?.after ?? 0) + 1;
  return {
    ...effect,
    ...(subject ?? { name: '', role: '', host: '' }),
    stopped: list(stops.map(({ name }) => name)),
    connections: connectionsOf(effect),
    stopsPrimary: stops.some(({ name }) => name === primary),
    clones: copy?.how === 'clone',
    size: effect.bytes === undefined ? undefined : bytes(effect.bytes),
    took: last && [duration(last.ms), moment(last.time, 'min')],
    quorum: votes && [votes.after, needed, votes.after - needed],
    at: at === undefined ? undefined : moment(at),
    life: ttlSeconds === undefined ? undefined : duration(ttlSeconds * 1000),
    isIncremental: request.kind === 'backup' && request.incremental === true,
  };
}

export function linesOf(request: ActionRequest, effect: Effect): Lines<string> {
  const { what, clients, takes, back } =
    request.kind === 'undo' && request.merge
      ? t().merge(request.alwaysTriggers === 'fire')
      : t()[request.kind](factsOf(request, effect));
  const join = (line: Line): string => line.filter(Boolean).join(t().gap);
  return { what: join(what), clients: join(clients), takes: join(takes), back: join(back) };
}
