import { pino } from 'pino';
import type { Log } from '../log.ts';

/** A Log that writes nothing. */
export const silentLog = (): Log => pino({ level: 'silent' });
