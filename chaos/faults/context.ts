/** What the functions that inject faults have in common. */
import type { MemberStatus, StatusDocument } from '../../src/model/api.ts';
import type { Place } from '../clients/protocol.ts';
import type { ChaosCluster } from '../cluster.ts';
import type { ChaosHost } from '../host.ts';
import { STORAGE } from '../topologies.ts';
import { losesDisk, type Aim, type Fault } from './plan.ts';

export interface FaultContext {
  cluster: ChaosCluster;
  /** The members with data. */
  places: readonly Place[];
  /** The last known status. */
  status: () => StatusDocument;
  note: (text: string) => void;
}

/** @param pick from 0 (inclusive) to 1 (exclusive) */
export const choose = <T>(from: readonly T[], pick: number): T =>
  from[Math.floor(pick * from.length)] as T;

/** Returns the host that the fault is aimed at, or any host if no member fits. */
export function aimedAt({ cluster, status }: FaultContext, { kind, aim, pick }: Fault): ChaosHost {
  const { agents, groups } = status();
  const members = groups[0]?.members ?? [];
  const having = (role: string): MemberStatus[] => members.filter((one) => one.role === role);
  const of: Record<Aim, readonly { host: string }[]> = {
    primary: members.filter((member) => member.name === groups[0]?.primary),
    replica: having('replica'),
    logger: having('logger'),
    bystander: [...having('replica').slice(1), ...having('logger')],
    leader: agents.filter((agent) => agent.state === 'leader'),
    storage: [{ host: STORAGE }],
    any: [],
  };
  const fits = ({ name }: ChaosHost): boolean => name !== STORAGE || !losesDisk(kind);
  const aimed = of[aim].map(({ host }) => cluster.host(host)).filter(fits);
  return choose(aimed.length > 0 ? aimed : cluster.hosts.filter(fits), pick[0]);
}
