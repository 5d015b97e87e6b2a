/** Keeps a standby site that is detached from acting on the systems with which its source works. */
import { disconnect } from '../../backup/copy/reconnect.ts';
import type { Links } from '../../model/report.ts';
import { primaryOf } from '../host/distributed.ts';
import type { KeeperOptions } from './options.ts';

/** @returns null while a group has yet to get its primary */
export async function cutOffSite({ view, ca }: KeeperOptions): Promise<Links | null> {
  const records = [...view.groups.values()].map(({ record }) => record);
  if (records.some(({ primary, standbySite }) => primary === null || standbySite)) return null;
  const each: Links[] = [];
  for (const { group } of records)
    each.push(await disconnect(primaryOf({ view, ca: ca() }, group)));
  const all = (kind: keyof Links): string[] => [...new Set(each.flatMap((one) => one[kind] ?? []))];
  return {
    subscriptions: all('subscriptions'),
    servers: all('servers'),
    unreached: all('unreached'),
  };
}
