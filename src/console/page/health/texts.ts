import { texts } from '../texts.ts';

const s = (many: boolean): string => (many ? '' : 's');

export const t = texts({
  en: {
    space: ' ',
    agentsSay: 'The agents report: ',
    original: 'In their own words',
    goOnAt: (host: string) => `Continue on ${host}`,
    sentence: (words: string) => `${words}.`,
    inGroup: (group: string, head: string) => `In ${group}, ${head}`,
    both: (head: string, rest: string) => `${head}; ${rest}`,

    healthy: (writer: string) => `Healthy: ${writer} takes the writes`,
    healthyStandby: (peer: string) => `Healthy: this site follows ${peer}`,
    healthyGroups: (groups: number) => `Healthy: all ${groups} groups take writes`,
    members: (members: number) => `${members} members`,
    follow: (head: string, names: string, many: boolean, lag: string | null) =>
      `${head}; ${names} follow${s(many)}${lag === null ? '' : ` within ${lag}`}`,
    upToDate: (head: string, names: string, many: boolean) =>
      `${head}; ${names} ${many ? 'are' : 'is'} up to date`,
    alone: 'It has no replica, so nobody could take over.',
    standbyText: 'It takes no writes, and takes over only when you say so.',

    goOn: 'writes and reads go on',
    readsGoOn: (names: string) => `Reads go on at ${names}.`,
    noReads: 'No replica serves reads.',
    writesWait: 'Writes wait.',
    others: (groups: string, many: boolean) => `${groups} need${s(many)} attention too.`,

    old: (age: string) => `No news for ${age}: the cluster's state is not known`,
    oldText:
      "The console's host or the agents do not answer in time. What you see is the last known state.",
    noContact: (host: string, age: string | null) =>
      `No contact with ${host}${age === null ? '' : ` for ${age}`}: the cluster's state is not known`,
    noContactText:
      'The cluster may be well. The page keeps trying, also through the other control hosts. If it does not come back, run:',
    noLeader: (primary: string | null) =>
      `No agent leads: nobody would take over${primary === null ? '' : ` from ${primary}`}`,
    noLeaderStopped: (primaries: string, many: boolean) =>
      `No agent leads: ${primaries} ${many ? 'have' : 'has'} stopped, and take${s(many)} no writes`,
    noLeaderSuspended: (primaries: string, many: boolean) =>
      `No agent leads: ${primaries} ${many ? 'are' : 'is'} suspended, and clients wait`,
    mayRead: 'Replicas that still run serve reads.',
    noneKnown: 'No replica is known to serve reads either.',
    mayBeCutOff: (host: string) =>
      `If ${host} is only cut off from the others, they may have a new primary.`,
    noLeaderText: 'An election takes seconds, if a majority of the agents is there.',
    electing: 'No agent leads at the moment',
    noMajority: (hosts: string, many: boolean) =>
      `${hosts} ${many ? 'do' : 'does'} not answer, and the rest is no majority.`,
    runsOn: 'Servers that run go on serving reads and writes.',
    leaseEnds:
      'Expect writes to have stopped: a primary on local storage is suspended when its lease runs out, unless it has `without_majority: run`. Replicas that still run serve reads.',
    startAgents: 'On each host whose agent does not run:',

    noGroup: 'The cluster is being created',
    noGroupText: 'It appears here when the agents have its manifest. If nothing happens, run:',
    stoppedText: 'No server runs, and the data are kept. To start it:',

    failover: (from: string, to: string) => `${to} takes over from ${from}`,
    election: (from: string) => `${from} is lost: its successor is being elected`,
    switchover: (from: string, to: string) => `${from} hands over to ${to}`,
    waitedFor: (age: string) => `Writes have waited for ${age}.`,
    stillWrites: 'Writes still go on.',
    keeps: 'No acknowledged commit is lost.',
    mayLose: 'Commits that no replica has received are lost.',
    tookOver: (to: string, from: string) => `${to} took over from ${from}`,
    waited: (span: string) => `writes waited ${span}`,

    restoringText: 'Clients wait until it has ended.',
    preparing: (member: string) => `a restore is being prepared on ${member}`,
    preparingText: 'Nothing is replaced until you confirm the switch.',

    noWrites: (primary: string | null) => `${primary ?? 'the group'} takes no writes`,
    cause: (words: string) => `The cause: ${words}.`,
    noFollowing: 'this site does not follow',
    shut: 'no router accepts clients',
    shutText: 'Clients can connect to the members directly. The log says why:',
    router: (names: string, many: boolean) => `${names} accept${s(many)} no clients`,
    routerOn: (host: string) => `the router on ${host}`,
    silent: (hosts: string, many: boolean, age: string | null) =>
      age === null
        ? `${hosts} ${many ? 'do' : 'does'} not answer`
        : `${hosts} ${many ? 'have' : 'has'} not answered for ${age}`,
    unwatched: (names: string) => `Nobody watches ${names}.`,
    stillRuns: (primary: string) => `Replicas still stream from ${primary}.`,
    startAgent: (hosts: string) => `Start the agent on ${hosts}, by its systemd unit or else with:`,
    ill: (names: string, many: boolean) => `${names} need${s(many)} attention`,
    busy: (names: string) => `${names} are getting ready`,
    routersFollow: 'The routers are moving to the new primary; there is nothing to do.',
    member: (name: string, words: string) => `${name} ${words}`,
    bySelf: 'The agents see to it; there is nothing to do.',
    startIt: (name: string) => `To start ${name}:`,
    readLogOf: (name: string) => `The log of ${name} says why:`,
    triesAgain: 'Its agent tries again.',
    cure: (hint: string) => `What helps: ${hint}`,
    readLog: 'Its log says why:',
    readEvents: 'The events say what has happened:',
    archiveText: 'New commits cannot be restored from a backup until the archive has them.',
    backupsText: 'To check them:',
    pausedText: (since: string) =>
      `Since ${since}, the agents start, stop and promote nothing by themselves. To end the pause:`,
    pausedShort: 'Nobody takes over while the cluster is paused. To end the pause:',
    alsoPaused: 'The cluster is paused, so nothing is repaired.',
    peerText: 'Run `pgorbit status` there.',
    volumeText: 'To see what uses its space:',
    changing: 'a change is being made',
    operating: 'an operation is running',
    credentialsText: 'To replace them:',
  },
  zh: {
    space: '',
    agentsSay: 'agent 报告：',
    original: '英文原文',
    goOnAt: (host) => `改用 ${host}`,
    sentence: (words) => `${words}。`,
    inGroup: (group, head) => `组 ${group}：${head}`,
    both: (head, rest) => `${head}；${rest}`,

    healthy: (writer) => `正常：${writer} 负责写入`,
    healthyStandby: (peer) => `正常：本站点正在跟随 ${peer}`,
    healthyGroups: (groups) => `正常：${groups} 个组都可以写入`,
    members: (members) => `${members} 个成员`,
    follow: (head, names, _many, lag) =>
      `${head}，${names} ${lag === null ? '正在跟随' : `的延迟不超过 ${lag}`}`,
    upToDate: (head, names) => `${head}，${names} 没有延迟`,
    alone: '没有只读节点，主库出事时无人接管。',
    standbyText: '这里不接受写入，只在你下令时才接管。',

    goOn: '读写照常',
    readsGoOn: (names) => `${names} 照常提供读取。`,
    noReads: '没有只读节点提供读取。',
    writesWait: '写入在等待。',
    others: (groups) => `${groups} 也需要注意。`,

    old: (age) => `已有 ${age}没有新数据：集群状态未知`,
    oldText: '控制台所在的主机或 agent 没有及时应答。页面上是最后一次得知的状态。',
    noContact: (host, age) =>
      `与 ${host} 失去联系${age === null ? '' : `已有 ${age}`}：集群状态未知`,
    noContactText:
      '集群本身可能正常。页面会不断重试，也会尝试其他控制主机。如果一直没有恢复，请执行：',
    noLeader: (primary) =>
      `没有主导 agent：${primary === null ? '主库' : `${primary} `}出事时无人接管`,
    noLeaderStopped: (primaries) => `没有主导 agent：${primaries} 已停止，无法写入`,
    noLeaderSuspended: (primaries) => `没有主导 agent：${primaries} 已挂起，客户端正在等待`,
    mayRead: '仍在运行的只读节点照常提供读取。',
    noneKnown: '也没有已知可用的只读节点。',
    mayBeCutOff: (host) => `如果只是 ${host} 与其他主机断开，那边可能已选出新主库。`,
    noLeaderText: '只要多数 agent 还在，选举只需几秒。',
    electing: '暂时没有主导 agent',
    noMajority: (hosts) => `${hosts} 没有应答，其余主机构不成多数派。`,
    runsOn: '正在运行的服务器照常读写。',
    leaseEnds:
      '写入很可能已中断：本地存储上的主库会在租约到期时被挂起，除非设置了 `without_majority: run`。仍在运行的只读节点照常提供读取。',
    startAgents: '请在 agent 没有运行的主机上执行：',

    noGroup: '正在创建集群',
    noGroupText: 'agent 收到清单后，集群就会显示在这里。如果一直没有动静，请执行：',
    stoppedText: '没有服务器在运行，数据都还在。启动集群：',

    failover: (from, to) => `${to} 正在接替 ${from}`,
    election: (from) => `${from} 已失效：正在选举新主库`,
    switchover: (from, to) => `${from} 正在把主库交给 ${to}`,
    waitedFor: (age) => `写入已等待 ${age}。`,
    stillWrites: '写入暂时照常。',
    keeps: '已确认的提交不会丢失。',
    mayLose: '尚未传到任何只读节点的提交会丢失。',
    tookOver: (to, from) => `${to} 已接替 ${from}`,
    waited: (span) => `写入等待了 ${span}`,

    restoringText: '切换完成之前，客户端需要等待。',
    preparing: (member) => `正在 ${member} 上准备恢复`,
    preparingText: '你确认切换之前，不会替换任何数据。',

    noWrites: (primary) => (primary === null ? '没有成员接受写入' : `${primary} 不接受写入`),
    cause: (words) => `原因：${words}。`,
    noFollowing: '本站点没有在跟随',
    shut: '没有路由器接受客户端',
    shutText: '仍可直接连接各成员。原因见日志：',
    router: (names) => `${names}${/\w$/.test(names) ? ' ' : ''}不接受客户端`,
    routerOn: (host) => `${host} 上的路由器`,
    silent: (hosts, _many, age) => `${hosts} ${age === null ? '' : `已有 ${age}`}没有应答`,
    unwatched: (names) => `${names} 目前不受 agent 监控。`,
    stillRuns: (primary) => `只读节点仍在从 ${primary} 接收 WAL。`,
    startAgent: (hosts) => `请在 ${hosts} 上通过 systemd 或下面的命令启动 agent：`,
    ill: (names) => `${names} 需要注意`,
    busy: (names) => `${names} 正在就绪`,
    routersFollow: '路由器正在切换到新主库，无需处理。',
    member: (name, words) => `${name} ${words}`,
    bySelf: 'agent 会自行处理，无需操作。',
    startIt: (name) => `启动 ${name}：`,
    readLogOf: (name) => `原因见 ${name} 的日志：`,
    triesAgain: 'agent 会继续重试。',
    cure: (hint) => `解决办法：${hint}`,
    readLog: '原因见它的日志：',
    readEvents: '事件里有事情的经过：',
    archiveText: '新的提交在归档之前无法从备份恢复。',
    backupsText: '检查备份：',
    pausedText: (since) => `从 ${since} 起，agent 不会自行启动、停止或提升任何成员。结束暂停：`,
    pausedShort: '集群暂停期间无人接管。结束暂停：',
    alsoPaused: '集群已暂停，不会自动修复。',
    peerText: '请在那边执行 `pgorbit status`。',
    volumeText: '查看空间的占用：',
    changing: '正在变更集群',
    operating: '正在执行操作',
    credentialsText: '更换凭据：',
  },
});
