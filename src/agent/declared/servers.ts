/** Finds the servers that get a group's roles and databases, and how to log in to them. */
import { remoteTlsOf } from '../../engine/server-tls.ts';
import { PATIENT, type SqlTarget } from '../../engine/sql.ts';
import type { MemberStatus, StatusDocument } from '../../model/api.ts';
import { PgorbitError } from '../../system/errors.ts';
import type { Needs } from '../needs.ts';

export type DeclaredNeeds = Needs<'home' | 'config' | 'view' | 'store' | 'credentials' | 'tell'>;

const SETTINGS = ['lock_timeout=20s', 'jit=off'];
/** The shards are tables that need the privileges, too. */
const FOR_CITUS = [
  'citus.show_shards_for_app_name_prefixes=*',
  'citus.enable_manual_changes_to_shards=on',
];

/** The group's primary, if it can commit. */
export function writerOf({ groups }: StatusDocument, name: string): MemberStatus | undefined {
  const group = groups.find((one) => one.name === name);
  if (group?.state !== 'healthy' && group?.state !== 'degraded') return undefined;
  return group.members.find((one) => one.name === group.primary && one.pid !== null);
}

/** Throws `operation-failed` if `member` is missing. */
export function serverOf(
  { view, credentials }: DeclaredNeeds,
  group: string,
  member: MemberStatus | undefined,
): SqlTarget {
  if (member === undefined)
    throw new PgorbitError('operation-failed', `group ${group} has no primary just now`, {
      hint: 'see `pgorbit status`; then run the command again',
    });
  const spec = view.cluster!.document.spec.groups[group]!;
  const { usesCitus, isDatanode } = spec;
  return {
    ...view.secrets!.agent,
    ...PATIENT,
    host: member.address,
    port: member.port,
    remoteTls: remoteTlsOf(spec, credentials.identity.ca),
    settings: [...SETTINGS, ...(usesCitus ? FOR_CITUS : [])],
    firesTriggers: isDatanode === true,
  };
}
