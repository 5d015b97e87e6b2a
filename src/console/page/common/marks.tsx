/** A shape says the role. A state has a shape and a colour, so that colour never speaks alone. */
import type { JSX } from 'preact';
import { texts } from '../texts.ts';
import './marks.css';

export type Level = 'ok' | 'warn' | 'bad' | 'work' | 'unknown';

const t = texts({
  en: {
    levels: {
      ok: 'healthy',
      warn: 'needs attention',
      bad: 'down',
      work: 'in progress',
      unknown: 'unknown',
    },
    roles: {
      primary: 'primary',
      replica: 'replica',
      standby: 'standby',
      logger: 'logger',
    } as Record<string, string>,
  },
  zh: {
    levels: { ok: '正常', warn: '需要注意', bad: '故障', work: '进行中', unknown: '未知' },
    roles: {
      primary: '主库',
      replica: '只读节点',
      standby: '备库',
      coordinator: '协调节点',
      datanode: '数据节点',
    },
  },
});

export const roleName = (role: string): string => t().roles[role] ?? role;

const RING = 'M2.3 7a4.7 4.7 0 1 0 9.4 0a4.7 4.7 0 1 0-9.4 0z';
const DISC = 'M.8 7a6.2 6.2 0 1 0 12.4 0A6.2 6.2 0 1 0 .8 7z';

const ROLES: Record<string, string> = {
  logger: 'M2.3 2.3h9.4v9.4H2.3zM4.6 5.4h4.8M4.6 8.6h4.8',
  coordinator: 'M7 1.6l5.4 10H1.6z',
  gtm: 'M7 1.2L12.8 7 7 12.8 1.2 7z',
};

/** The shape, and the sign on it. */
const STATES: Record<Level, [string, string]> = {
  ok: [DISC, 'M4 7.2l2.1 2.1L10 5'],
  warn: ['M7 .9l6.3 11.6H.7z', 'M7 4.6v4M7 10v1.4'],
  bad: ['M4.2.5h5.6l3.7 3.7v5.6l-3.7 3.7H4.2L.5 9.8V4.2z', 'M4.6 4.6l4.8 4.8M9.4 4.6L4.6 9.4'],
  work: ['M1.6 7a5.4 5.4 0 1 0 10.8 0A5.4 5.4 0 1 0 1.6 7z', ''],
  unknown: [DISC, 'M5.3 5.6C5.3 3.5 8.9 3.6 8.7 5.7 8.6 7 7 6.9 7 8.4M7 9.6v1.2'],
};

/** Screen readers skip it, so say the role in words too. */
export function RoleMark({ role }: { role: string }): JSX.Element {
  return (
    <svg class={`mark role role-${role}`} viewBox="0 0 14 14" aria-hidden="true">
      <path d={ROLES[role] ?? RING} />
    </svg>
  );
}

export function StateMark({ level }: { level: Level }): JSX.Element {
  const [shape, sign] = STATES[level];
  return (
    <svg
      class={`mark state state-${level}`}
      viewBox="0 0 14 14"
      role="img"
      aria-label={t().levels[level]}
    >
      <path d={shape} />
      <path class="sign" d={sign} />
    </svg>
  );
}
