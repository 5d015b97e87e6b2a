import { expect, test } from 'vitest';
import type { ControlData } from '../../engine/control.ts';
import { formerSettings } from './former-settings.ts';

const refusal = { code: 'postgres-failed', message: 'x' } as const;
const former = { max_connections: '100', wal_level: 'logical' };

test('falls back to the former settings if the server does not start with the new ones', () => {
  expect(formerSettings(refusal, former, null)).toEqual(former);
  expect(formerSettings(refusal, {}, null), 'nothing has changed').toBeNull();
  expect(formerSettings({ ...refusal, code: 'volume-full' }, former, null)).toBeNull();
  const limits = { maxConnections: 200 } as ControlData['limits'];
  expect(formerSettings(refusal, former, limits), 'on a standby').toEqual({
    ...former,
    max_connections: '200',
  });
});
