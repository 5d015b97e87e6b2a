/**
 * Decides whether a server that does not start with changed settings is started with their former
 * values. Pure.
 */
import type { ControlData } from '../../engine/control.ts';
import type { ErrorCode, ErrorReport } from '../../system/errors.ts';
import { LIMITS } from './configuration.ts';

/** Errors that do not come from settings, so that other values would not help. */
const OTHER_CAUSES: ReadonlySet<ErrorCode> = new Set<ErrorCode>([
  'port-in-use',
  'host-unreachable',
  'locked',
  'fenced',
  'unsafe',
  'permission',
  'volume-full',
  'wal-invalid',
  'engine-missing',
  'internal',
]);

/**
 * Returns the values to start with, or null if settings are not the cause.
 * @param former the settings that were pending a restart, with their previous values
 * @param limits a standby's minimum values, such as for max_connections; null for a primary
 */
export function formerSettings(
  { code }: ErrorReport,
  former: Readonly<Record<string, string>>,
  limits: ControlData['limits'] | null,
): Record<string, string> | null {
  if (OTHER_CAUSES.has(code) || Object.keys(former).length === 0) return null;
  const settings = { ...former };
  for (const [name, key] of LIMITS)
    if (limits !== null && Number(settings[name]) < limits[key])
      settings[name] = String(limits[key]);
  return settings;
}
