/** Generates a member's configuration files from its orders. Pure. */
import type { Configuration } from '../../engine/data-directory.ts';
import { renderHba, renderIdent, ROOT_MAP } from '../../engine/hba.ts';
import { resetNotes } from '../../engine/resets.ts';
import { hasProxy, needsCoordinator } from '../../engine/routed-rules.ts';
import { trustsRouters } from '../../engine/server-tls.ts';
import type { Goal } from '../../model/record.ts';
import type { SecretsDocument } from '../../model/spec.ts';
import { traitsOf, walRootOf } from '../../model/storage.ts';
import { configurationOf, keepsLogicalSlots, type ConfigurationInput } from './configuration.ts';
import { knowsRouters } from './credentials.ts';
import { credentialFiles } from './credential-files.ts';
import { restoreCommand } from './restore.ts';
import type { Basics } from '../base.ts';

/**
 * @param home the member's home folder as seen by PostgreSQL's operating-system user
 * @param found what depends on the member's data and its running server
 */
export function ownSettings(
  { environment, place, orders }: Basics,
  goal: Goal,
  home: string,
  found: Pick<ConfigurationInput, 'limits' | 'awaitedSlots' | 'runsLogical' | 'derived' | 'syncfs'>,
): string {
  const settings = configurationOf({
    holdsWorkers: orders.spec.heldWorkers !== undefined,
    major: orders.engine.major,
    member: place.member,
    driver: place.isInImage ? 'image' : environment.volume.driver,
    hasWalDisk: walRootOf(orders.spec, place.member) !== null,
    settings: orders.spec.settings,
    isOnCeph: traitsOf(orders.spec).movesImage,
    logFormat: orders.spec.logs?.format,
    goal,
    ips: orders.ips,
    replication: environment.secrets.replication,
    source: environment.secrets.adoption?.server,
    files: credentialFiles(home),
    tls: orders.tls === undefined ? null : { serves: orders.tls.server !== null },
    verifies: 'ca' in (orders.tls?.remote ?? {}),
    verifiesSite: 'ca' in (orders.tls?.site ?? {}),
    // On local storage there is no other member's WAL to restore. PostgreSQL would nevertheless run
    // the command several times in each promotion, and whenever it waits for WAL.
    restoreCommand: traitsOf(place).readsLeftWal ? restoreCommand(home) : '',
    quorum: orders.spec.commit === 'quorum',
    ...found,
    followsUpgrade: orders.upgrade !== undefined && place.storage === 'local',
    needsUserTimeout: !environment.machine.reachesServerSockets(),
    citus: orders.spec.usesCitus && { address: orders.record.address },
    trustsRouters: knowsRouters(orders) && orders.tls?.server != null,
  });
  return `${settings}${resetNotes(orders.record.resets ?? {})}`;
}

/** The image of a new group may be a lost cluster's, whose passwords nobody knows. */
export const admitsRoot = ({ goal, ceph }: Basics['orders']): boolean =>
  goal.kind === 'create' && ceph !== undefined;

/** The agent has to log in with its next account before it can load other rules. */
export const ownUsers = ({ agent, monitor, adoption }: SecretsDocument): string[] =>
  [agent, monitor, adoption?.own.agent].flatMap((account) => account?.user ?? []);

/** The files that control who may connect. */
export const ownAccess = ({
  environment: { secrets },
  orders,
}: Basics): Pick<Configuration, 'hba' | 'ident'> => ({
  hba: renderHba({
    replicationUser: secrets.replication.user,
    ownUsers: ownUsers(secrets),
    keepsClientsOut: orders.keepsClientsOut,
    rules: orders.routed && hasProxy(orders.spec) ? [] : (orders.spec.hba ?? []),
    routers: orders.routed === undefined && hasProxy(orders.spec),
    pgbouncer: orders.spec.pgbouncer !== undefined,
    routed: orders.routed && {
      hba: orders.routed.hba,
      byCertificate: orders.routed.byCertificate && orders.tls?.server != null,
    },
    logicalSlots: keepsLogicalSlots({
      major: orders.engine.major,
      settings: orders.spec.settings,
    }),
    memberAddresses: orders.addresses,
    clients: ['all'],
    // PostgreSQL reports a rule for TLS as an error until the server has its certificate.
    citus: orders.spec.usesCitus && orders.tls?.server != null,
    trustsRouters: trustsRouters(orders.spec) && orders.tls?.server != null,
    tls: orders.tls?.required === true,
    isTlsStrict: orders.strict !== undefined,
    closed:
      orders.strict && needsCoordinator(orders.spec)
        ? { ...orders.strict, superuser: secrets.superuser.user }
        : undefined,
    rootAs: admitsRoot(orders) ? secrets.agent.user : undefined,
  }),
  ident: renderIdent([
    ...(admitsRoot(orders) ? [`${ROOT_MAP} root ${secrets.agent.user}`] : []),
    ...(orders.spec.ident ?? []),
    ...(orders.routed?.ident ?? []),
  ]),
});
