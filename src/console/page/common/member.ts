/** A member's state as a mark and in words. Pure. */
import type { GroupStatus, MemberStatus } from '../../../model/api.ts';
import type { MemberState } from '../../../model/report.ts';
import { texts } from '../texts.ts';
import type { Level } from './marks.tsx';

type State = MemberState | 'waiting' | 'unknown' | 'held';

const LEVELS: Record<State, Level> = {
  running: 'ok',
  streaming: 'ok',
  waiting: 'work',
  creating: 'work',
  attaching: 'work',
  starting: 'work',
  'catching-up': 'work',
  promoting: 'work',
  stopping: 'work',
  removing: 'work',
  held: 'warn',
  suspended: 'warn',
  stopped: 'bad',
  fenced: 'bad',
  failed: 'bad',
  removed: 'unknown',
  unknown: 'unknown',
};

const t = texts<Record<State, string>>({
  en: {
    running: 'runs',
    streaming: 'follows',
    waiting: 'is not created yet',
    creating: 'is being created',
    attaching: 'gets its data',
    starting: 'starts',
    'catching-up': 'catches up',
    promoting: 'takes over',
    suspended: 'is suspended',
    stopping: 'stops',
    removing: 'is being removed',
    held: 'is stopped on request',
    stopped: 'is stopped',
    fenced: 'is fenced',
    failed: 'has failed',
    removed: 'is removed',
    unknown: 'does not report',
  },
  zh: {
    running: '正在运行',
    streaming: '正在跟随',
    waiting: '尚未创建',
    creating: '正在创建',
    attaching: '正在获取数据',
    starting: '正在启动',
    'catching-up': '正在追赶',
    promoting: '正在接管',
    suspended: '已挂起',
    stopping: '正在停止',
    removing: '正在移除',
    held: '已按要求停止',
    stopped: '已停止',
    fenced: '已隔离',
    failed: '出现故障',
    removed: '已移除',
    unknown: '没有上报状态',
  },
});

/** A state of a later release counts as unknown. */
function stateOf({ state, stoppedSince }: MemberStatus): State {
  if (stoppedSince !== undefined && state === 'stopped') return 'held';
  return Object.hasOwn(LEVELS, state) ? (state as State) : 'unknown';
}

export function memberLevel(member: MemberStatus): Level {
  const level = LEVELS[stateOf(member)];
  const warned = member.error !== null || member.problems.some((one) => one.level === 'warning');
  return warned && (level === 'ok' || level === 'work') ? 'warn' : level;
}

/** Continues the member's name: `catches up`, `is fenced`. */
export const memberWords = (member: MemberStatus): string => t()[stateOf(member)];

/** How far the member is behind its upstream, in ms; null unless it is known to follow. */
export const lagOf = ({ state, lagMs }: MemberStatus): number | null =>
  state === 'streaming' || state === 'catching-up' ? lagMs : null;

/** Null if the lag of one of them is not known. */
export function largestLag(members: readonly MemberStatus[]): number | null {
  const lags = members.map(lagOf);
  return lags.every((one) => one !== null) ? Math.max(0, ...lags) : null;
}

/** The members that replay the primary's WAL, which loggers do not. */
export const replayersOf = ({ members, primary }: GroupStatus): MemberStatus[] =>
  members.filter(({ name, role }) => name !== primary && role !== 'logger');
