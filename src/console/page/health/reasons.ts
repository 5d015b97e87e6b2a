/** The words for the reasons in the status. They are written to follow a group's name. */
import { groupReasons } from '../../../decide/health/compat.ts';
import type { GroupStatus } from '../../../model/api.ts';
import type { Reason, ReasonCode } from '../../../model/health.ts';
import { language } from '../texts.ts';

/** `%s` stands for the reason's subject. */
const WORDS: Record<ReasonCode, [en: string, zh: string]> = {
  stopped: ['the cluster is stopped', '集群已停止'],
  'group-creating': ['the group is being created', '正在创建组'],
  'primary-creating': ['the first member is being created', '正在创建第一个成员'],
  upgrading: ['a major upgrade is in progress', '正在进行大版本升级'],
  'upgraded-data-away': [
    'only %s has the upgraded data, and it does not report',
    '只有 %s 有升级后的数据，但它没有上报状态',
  ],
  restoring: ['a restore is switching to the restored data', '正在切换到恢复出的数据'],
  'restore-incomplete': ['a restore was not completed', '恢复没有完成'],
  electing: ['a primary is being elected', '正在选举主库'],
  promoting: ['%s is being promoted', '正在提升 %s'],
  'primary-stopped': ['the primary %s is stopped on request', '主库 %s 已按要求停止'],
  'primary-stalled': ['the primary %s or its storage hangs', '主库 %s 或它的存储卡住了'],
  'writes-refused': ['no client can write on the primary %s', '客户端无法在主库 %s 上写入'],
  'primary-failed': ['the primary %s does not accept writes', '主库 %s 不接受写入'],
  'primary-unknown': ['the state of %s is not known', '%s 的状态未知'],
  'no-successor': ['a member cannot take over', '有成员无法接管'],
  'no-quorum': ['too few voters acknowledge the commits of %s', '确认 %s 提交的投票成员不足'],
  'handing-over': ['this site hands over to %s', '本站点正在移交给 %s'],
  'taking-over': ['this site is taking over', '本站点正在接管'],
  'not-following': ['%s does not follow its source', '%s 没有在跟随上游'],
  'no-leader': ['no agent leads', '没有主导 agent'],
  'manifest-changed': ['the manifest has just been changed', '清单刚刚变更'],
  'primary-unwatched': [
    'the primary %s runs without its agent',
    '主库 %s 仍在运行，但不受 agent 监控',
  ],
  'member-stopped': ['%s is stopped on request', '%s 已按要求停止'],
  'member-unknown': ['%s does not report', '%s 没有上报状态'],
  'member-not-streaming': ['%s does not follow', '%s 没有在跟随'],
  'member-problem': ['%s needs attention', '%s 需要注意'],
  'member-not-voting': ['%s does not vote yet', '%s 尚未参与投票'],
  'member-leaving': ['%s is being removed', '正在移除 %s'],
  'voters-changing': ['the voters are changing', '正在变更投票成员'],
  'voters-unchosen': ['the voters are being chosen', '正在确定投票成员'],
  'loss-open': ['a forced promotion may have lost commits', '强制提升可能丢失了提交'],
  'router-unknown': [
    'the state of a router or PgBouncer on %s is not known',
    '%s 上的路由器或 PgBouncer 状态未知',
  ],
  'router-closed': [
    'a router or PgBouncer on %s accepts no clients',
    '%s 上的路由器或 PgBouncer 不接受客户端',
  ],
  'pgbouncer-full': ['new clients of PgBouncer on %s wait', '%s 上 PgBouncer 的新客户端正在排队'],
  'pgbouncer-mode-unwritten': [
    'PgBouncer pools transactions, but the manifest names no mode',
    'PgBouncer 使用事务模式，但清单没有写明',
  ],
  'pgbouncer-vulnerable': ['PgBouncer on %s has a known hole', '%s 上的 PgBouncer 有已知漏洞'],
  'pgbouncer-trusted': [
    'a trust rule lets clients of PgBouncer act as another role',
    '有 trust 规则可能让 PgBouncer 的客户端冒充其他角色',
  ],
  'access-loose': [
    'stricter access rules would lock a client out',
    '收紧访问规则会把某个客户端挡在外面',
  ],
  'certificate-unverified': ["the certificate %s can't be verified", '无法验证证书 %s'],
  'archive-failing': ['WAL is not archived', 'WAL 没有归档'],
  'backup-problem': ['the backups need attention', '备份需要注意'],
  'adoption-problem': ['the adoption needs attention', '迁入外部服务器时遇到问题'],
  'name-problem': ['a host name does not lead to its host', '有主机名没有解析到对应的主机'],
  'port-closed': ['a port for monitoring is not open', '有监控端口没有打开'],
  'peer-silent': ['the other site, %s, does not answer', '另一站点 %s 没有应答'],
  'agent-silent': ['%s does not answer', '%s 没有应答'],
  'descriptors-used-up': [
    'a program on %s has no file descriptors left',
    '%s 上有程序的文件描述符已耗尽',
  ],
  other: ['not everything is as the manifest says', '现状与清单不完全一致'],
  paused: ['the cluster is paused: nobody would take over', '集群已暂停：主库出事时无人接管'],
  'no-failover': [
    'no failover after a lost machine without quorum commit',
    '没有多数派提交，机器宕机后不会故障切换',
  ],
  'voters-together': [
    'no failover if the host with most voters is lost',
    '多数投票成员在同一台主机上，它宕机后不会故障切换',
  ],
  'access-due': ['the access rules are about to be tightened', '访问规则即将收紧'],
  'certificate-unread': ['the certificate %s is being read', '正在读取证书 %s'],
  'quorum-due': [
    'quorum commit begins once all agents are upgraded',
    '所有 agent 升级后启用多数派提交',
  ],
  'change-stuck': ['a change is held up', '变更卡住了'],
  'volume-full': ['the volume %s needs attention', '卷 %s 需要注意'],
  'sharing-lost': [
    "%s shares too little of its data, and can't be recloned",
    '%s 共享的数据太少，且暂时无法重新克隆',
  ],
  'lock-waits': ['sessions on %s wait for a lock', '%s 上有会话在等待锁'],
  'consumer-waits': [
    'the consumer of the slot %s waits for absent members',
    '复制槽 %s 的消费端在等待缺席的成员',
  ],
  'certificate-expiring': ['a certificate on %s is near its end', '%s 上有证书即将过期'],
  'certificate-refused': ["a new certificate on %s can't be used", '%s 上的新证书无法使用'],
  'link-cut': ['the link between %s and another host is broken', '%s 与另一台主机之间的链路已中断'],
  'declared-lost': [
    'the cluster was declared lost: %s has taken its place',
    '集群已被宣告丢失，由 %s 接替',
  ],
  'certificate-invalid': ['a certificate has expired, or is not valid yet', '证书已过期或尚未生效'],
  'clock-differs': ['the clock of %s disagrees with the others', '%s 的时钟与其他主机不一致'],
  'notify-failing': ['%s cannot deliver notifications', '%s 无法发送通知'],
  'credentials-known': [
    'machines that have left as %s still know valid credentials',
    '已离开的机器（%s）仍持有有效凭据',
  ],
};

/** A code of a later release has only the agents' own words. */
export function reasonWords({ code, subject, message }: Reason): string {
  if (!Object.hasOwn(WORDS, code)) return message;
  const [en, zh] = WORDS[code];
  return (language.value === 'zh' ? zh : en).replace('%s', () => subject);
}

/** What is wrong with a group: the `reason` of the status, or as much of it as has Chinese words. */
export function reasonText(group: GroupStatus): string {
  if (language.value !== 'zh') return group.reason;
  const faults = groupReasons(group).filter(({ severity }) => severity !== 'notice');
  return [...new Set(faults.map(reasonWords))].join('；');
}
