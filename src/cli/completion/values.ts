/** What the operands and options of the commands stand for. Pure. */
import { SHELLS } from './scripts.ts';

/** Something that has a name in a cluster. */
export type Kind =
  | 'cluster'
  | 'group'
  | 'host'
  | 'volume'
  | 'member'
  | 'replica'
  | 'standby'
  | 'datanode'
  | 'coordinator'
  | 'router'
  | 'branch'
  | 'token'
  | 'operation'
  | 'database'
  | 'role'
  | 'setting';

export interface Values {
  kinds?: readonly Kind[];
  words?: readonly string[];
  files?: true;
}

const names = (...kinds: Kind[]): Values => ({ kinds });
const oneOf = (...words: string[]): Values => ({ words });

/**
 * The first pattern that matches applies. It sees the command with one operand or option, as in
 * `branch rm <name>` or `uri --group <name>`. The last rows also serve commands that are added.
 */
export const VALUES: readonly (readonly [RegExp, Values])[] = [
  [/ --as /, {}],
  [/^completion <shell>/, oneOf(...SHELLS)],
  [/^branch (uri|reset|rm) <name>/, names('branch')],
  [/^host (token|rm|replace) <name>/, names('host')],
  [/^console revoke <name>/, names('token')],
  [/^console.* --role /, oneOf('viewer', 'operator')],
  [/^operations <id>/, names('operation')],
  [/^(logs|restart) <member>/, names('member', 'coordinator', 'router')],
  [/^remove <member>/, names('member', 'coordinator', 'datanode')],
  [/^switchover .*<member>/, names('replica')],
  [/^set <words>/, names('group', 'setting')],
  [/^uri --endpoint /, { ...oneOf('rw', 'ro', 'split', 'pgbouncer'), ...names('coordinator') }],
  [/uri --format /, oneOf('uri', 'env', 'jdbc')],
  [/^backup archive --source /, oneOf('primary', 'logger')],
  [/ --checkpoint /, oneOf('fast', 'spread')],
  [/ --compress /, oneOf('zstd', 'none')],
  [/ --fs /, oneOf('btrfs', 'xfs')],
  [/ --endpoint /, names('coordinator')],
  [/ --cluster |<(cluster|old)>/, names('cluster')],
  [/ --group |<group>/, names('group')],
  [/ --host /, names('host')],
  [/ --volume |<volume>/, names('volume')],
  [/ --member |<member>/, names('member')],
  [/<standby>/, names('standby')],
  [/ --(db|database) /, names('database')],
  [/ --user /, names('role')],
  [/<(file|folder|path|manifest|repository|args)>/, { files: true }],
];

export const valuesOf = (place: string): Values =>
  VALUES.find(([pattern]) => pattern.test(place))?.[1] ?? {};
