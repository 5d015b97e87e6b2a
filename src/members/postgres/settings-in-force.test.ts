import { expect, test } from 'vitest';
import type { Log } from '../../system/log.ts';
import type { Machine } from '../machine.ts';
import type { PostgresClient } from './client.ts';
import { SettingsInForce } from './settings-in-force.ts';

test('reads the settings after a reload whose signal has not reached the session yet', async () => {
  const machine = { clock: { now: () => 0 } } as Machine;
  const settings = new SettingsInForce({ machine, log: {} as Log }, '/home');
  const look = (former: Record<string, string>): Promise<void> => {
    const sql = { settingsInForce: async () => ({ former }) } as unknown as PostgresClient;
    return settings.look(sql, { user: 'postgres', password: '' }, 'the same time');
  };
  await look({});
  settings.reloaded();
  await look({ shared_buffers: '128MB' });
  expect(settings.value?.former).toEqual({ shared_buffers: '128MB' });
});
