import { expect, test } from 'vitest';
import type { ControlData, ControlState } from '../../engine/control.ts';
import { type Log } from '../../system/log.ts';
import { silentLog } from '../../system/testing/silent-log.ts';
import { howItStopped } from './stopped.ts';

test.each<[string, ControlState | null, { clean: boolean | null; warnings: string[] }]>([
  ['no control file', null, { clean: null, warnings: ['pg_control cannot be read'] }],
  ['a crash', 'in production', { clean: false, warnings: [] }],
  ['a standby that was stopped', 'shut down in recovery', { clean: true, warnings: [] }],
  [
    'a primary that was stopped, and has lost its WAL',
    'shut down',
    { clean: true, warnings: ['the end of the WAL cannot be read'] },
  ],
])(
  '%s: reports how the server stopped, although the end of its WAL is unknown',
  async (_, state, { clean, warnings }) => {
    const said: string[] = [];
    const log: Log = {
      ...silentLog(),
      warn: (_details: object, text?: string) => void said.push(text ?? ''),
    };
    const data = { walEnd: () => Promise.reject(new Error('there is no WAL')) };
    const control = state === null ? { unreadable: 'it is gone' } : ({ state } as ControlData);
    expect(await howItStopped(data, control, true, log)).toEqual({ clean, end: null });
    expect(said).toEqual(warnings);
  },
);
