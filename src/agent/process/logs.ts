/** Where an agent's events and log go. */
import { join } from 'node:path';
import type { Lifecycle } from '../../system/lifecycle.ts';
import { rotateLog } from '../../system/rotate.ts';
import { EventLog, type EventLogOptions } from '../status/event-log.ts';
import type { AgentOptions } from './options.ts';

const ROTATE_EVERY_MS = 60_000;
/** The log is rotated at this size, in bytes. One older file is kept. */
const AGENT_LOG_LIMIT = 8 * 1024 * 1024;

export const openEvents = (
  dir: string,
  { config, log, journal }: AgentOptions,
  onError: EventLogOptions['onError'],
): EventLog =>
  new EventLog({
    file: join(dir, 'events.jsonl'),
    host: config.host,
    onError,
    onEvent: ({ level, kind, group, member, message }) => {
      log[level === 'warning' ? 'warn' : level]({ kind, group, member }, message);
      journal?.(level, `${kind}: ${message}`);
    },
  });

export function rotateAgentLog(life: Lifecycle, dir: string): void {
  life.every(ROTATE_EVERY_MS, 'rotating the log', async () => {
    await rotateLog(join(dir, 'agent.log'), AGENT_LOG_LIMIT);
  });
}
