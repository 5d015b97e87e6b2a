/** Stores and changes the passwords of the applications' roles. */
import { changeDocument } from '../../consensus/change.ts';
import { SECRETS_KEY } from '../../consensus/store.ts';
import { onlyFollows } from '../../decide/adoption/view.ts';
import { chooseGroup } from '../../decide/cluster/names.ts';
import { isPasswordOf } from '../../engine/accounts.ts';
import { readRoles } from '../../engine/declared/facts.ts';
import { withNewest } from '../../engine/declared/plan-roles.ts';
import { shared } from '../../engine/declared/step.ts';
import { quoteIdent } from '../../engine/quote.ts';
import { inSession } from '../../engine/sql.ts';
import { runSteps, sessionsOn } from '../../jobs/declared/servers.ts';
import type { StatusDocument } from '../../model/api.ts';
import {
  type GivenPassword,
  nodesOf,
  type RolePasswords,
  withEntries,
} from '../../model/declared.ts';
import type { SecretsDocument } from '../../model/spec.ts';
import { PgorbitError } from '../../system/errors.ts';
import { same } from '../../system/same.ts';
import { formatVerifier, makeVerifier } from '../../wire/scram.ts';
import { type DeclaredNeeds, serverOf, writerOf } from './servers.ts';

const turns = new WeakMap<object, Promise<unknown>>();

/** Keeps an `up` from taking a password that is being changed for a former one. */
export function inTurn<T>({ store }: DeclaredNeeds, work: () => Promise<T>): Promise<T> {
  const result = (turns.get(store) ?? Promise.resolve()).then(work, work);
  turns.set(store, result);
  return result;
}

export async function storePasswords(
  { store }: DeclaredNeeds,
  edit: (stored: RolePasswords[]) => RolePasswords[],
): Promise<void> {
  await changeDocument<SecretsDocument>(store, SECRETS_KEY, (secrets) => {
    const roles = edit(secrets?.roles ?? []);
    return secrets === null || same(roles, secrets.roles ?? []) ? secrets : { ...secrets, roles };
  });
}

export const tellOfPassword = (
  { tell }: DeclaredNeeds,
  { group, role }: Pick<GivenPassword, 'group' | 'role'>,
  by: string | null,
): void =>
  tell({
    level: 'info',
    kind: 'role-password-changed',
    group,
    message: `the password of role ${quoteIdent(role)} was changed`,
    by,
  });

/**
 * The password is stored before a server gets it, and becomes the newest only afterwards. So the
 * valid one is known wherever this is interrupted.
 * @returns false if the role had this password already
 */
export async function setRolePassword(
  agent: DeclaredNeeds,
  status: StatusDocument,
  given: GivenPassword,
): Promise<boolean> {
  const { role, password } = given;
  const { groups } = agent.view.cluster!.document.spec;
  const group = groups[chooseGroup(Object.keys(groups), given.group)]!;
  if (/^pg(?:orbit)?_/.test(role) || role === agent.view.secrets!.superuser.user)
    throw new PgorbitError('usage', `role ${quoteIdent(role)} belongs to PostgreSQL or pgorbit`, {
      hint: "`pgorbit rotate credentials` changes the passwords of pgorbit's roles",
    });
  const follows = onlyFollows(status);
  const servers = nodesOf(group).map((node) => {
    const { members = [] } = status.groups.find(({ name }) => name === node) ?? {};
    const any = members.find((one) => one.role !== 'logger' && one.pid !== null);
    return sessionsOn(serverOf(agent, node, follows ? any : writerOf(status, node)));
  });
  const [found] = await inSession(servers[0]!('postgres'), (sql) => readRoles(sql, [role]));
  if (found === undefined)
    throw new PgorbitError('usage', `group ${group.name} has no role ${JSON.stringify(role)}`, {
      hint: '`pgorbit up` creates the `roles` of the manifest',
    });
  const isSet = isPasswordOf({ user: role, password }, found.verifier ?? '');
  if (follows && !isSet)
    throw new PgorbitError('usage', 'a standby site can store only the password that a role has', {
      hint: 'change it at the primary site, and then give the same password here',
    });
  const store = (edit: (entry: RolePasswords) => Partial<RolePasswords>): Promise<void> =>
    storePasswords(agent, (stored) => withEntries(stored, [given], edit));
  const step = shared(`ALTER ROLE ${quoteIdent(role)}`, null);
  if (!follows) {
    await store(({ passwords }) => ({ passwords: [...new Set([...passwords, password])] }));
    const verifier = isSet ? found.verifier! : formatVerifier(makeVerifier(password));
    try {
      for (const open of servers.toReversed()) await runSteps(open, [{ ...step, verifier }]);
    } catch (cause) {
      const undo = { ...step, verifier: found.verifier ?? '' };
      await Promise.allSettled(servers.map((open) => runSteps(open, [undo])));
      throw new PgorbitError(
        'operation-failed',
        `the password could not be changed: ${(cause as Error).message}`,
        { hint: 'see `pgorbit status`; then run the command again', cause },
      );
    }
  }
  await store(({ passwords, fromFile }) => ({
    passwords: withNewest(passwords, password),
    ...(fromFile !== undefined && { fromFile: password }),
  }));
  return !isSet;
}
