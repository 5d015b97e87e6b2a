/** The picture of a sharded cluster: coordinators and the gtm above, the datanodes below. */
import type { ComponentChildren, JSX } from 'preact';
import { proxiesOf } from '../../../../contract/proxies.ts';
import type { GroupStatus, StatusDocument } from '../../../../model/api.ts';
import { shareOf, type Datanode, type Shards } from '../../../api/shards.ts';
import { RoleMark, roleName, StateMark, type Level } from '../../common/marks.tsx';
import { Bar } from '../../common/parts.tsx';
import { bytes, count, DASH, duration, percent } from '../../format.ts';
import { largestLag, replayersOf } from '../../common/member.ts';
import { routerState } from '../../health/clients.ts';
import { reasonText } from '../../health/reasons.ts';
import { hostPort } from '../../../../system/host-port.ts';
import { groupLink } from '../../route.ts';
import { t } from './texts.ts';
import { silentHosts } from '../../state.ts';

const LEVELS = { healthy: 'ok', degraded: 'warn', down: 'bad' } as const;

const levelOf = (group: GroupStatus | undefined, error: string | null | undefined): Level =>
  group === undefined || (group.state === 'healthy' && error) ? 'unknown' : LEVELS[group.state];

interface CardProps {
  role: string;
  name: string;
  level: Level;
  /** Absent for a coordinator. */
  group?: GroupStatus | undefined;
  figures: [string, string][];
  trouble: string | null | undefined;
  children?: ComponentChildren;
}

function Card({ role, name, level, group, figures, trouble, children }: CardProps): JSX.Element {
  const primary = group?.members.find((one) => one.name === group.primary);
  return (
    <li class="node">
      <div class="node-head">
        {role !== 'datanode' && <RoleMark role={role} />}
        <h3>
          {group ? (
            <a class="link" href={groupLink(name, 'overview')}>
              {name}
            </a>
          ) : (
            name
          )}
        </h3>
        <span class="quiet">{name !== role && roleName(role)}</span>
        <StateMark level={level} />
      </div>
      {group && (
        <div class="node-line small quiet">
          {primary ? t().writesOn(primary.host) : t().noPrimary}
          <span>
            {group.members.map((one) => (
              <RoleMark role={one.role} />
            ))}
          </span>
        </div>
      )}
      {children}
      <dl class="small">
        {figures.map(([label, value]) => (
          <div class="node-line">
            <dt class="quiet">{label}</dt>
            <dd>{value}</dd>
          </div>
        ))}
      </dl>
      {trouble && <p class="small trouble">{trouble}</p>}
    </li>
  );
}

interface NodesProps {
  status: StatusDocument;
  gtm: GroupStatus;
  shards: Shards | null;
}

export function Nodes({ status, gtm, shards }: NodesProps): JSX.Element {
  const names = gtm.sharding?.datanodes ?? [];
  const known = shards?.gtmError === null ? shards : null;
  const isWhole = shards?.datanodes.every(({ error }) => error === null);
  return (
    <>
      <ul class="nodes">
        {proxiesOf(gtm).map((router) => {
          const { label, host, address, ports, error } = router;
          const own = shards?.coordinators.find((one) => one.name === label);
          const rate = own?.statementsPerSecond;
          const state = silentHosts.value.includes(host)
            ? 'unknown'
            : routerState({ status }, gtm, router);
          return (
            <Card
              role="coordinator"
              name={label}
              level={state === 'down' ? 'bad' : state === 'up' && !own?.error ? 'ok' : 'unknown'}
              trouble={error?.message ?? own?.error}
              figures={[
                [t().statements, rate == null ? DASH : `${count(rate)}/s`],
                [t().clients, count(own?.clients)],
              ]}
            >
              <code class="quiet">{hostPort(address, ports.rw)}</code>
            </Card>
          );
        })}
        <Card
          role="gtm"
          name={gtm.name}
          group={gtm}
          level={levelOf(gtm, shards?.gtmError)}
          trouble={reasonText(gtm) || shards?.gtmError}
          figures={[
            [t().tableCount, count(known?.counts.all)],
            [t().replicatedCount, count(known?.counts.replicated)],
            [t().inDoubt, count(isWhole ? shards?.inDoubt.count : null)],
          ]}
        />
      </ul>
      <ul class="nodes datanodes">
        {names.map((name) => (
          <DatanodeCard
            name={name}
            group={status.groups.find((one) => one.name === name)}
            all={shards?.datanodes ?? []}
          />
        ))}
      </ul>
      <p class="small quiet fair-key">
        <i class="fair" /> {t().fair(percent(1 / names.length))}
      </p>
    </>
  );
}

function DatanodeCard({
  name,
  group,
  all,
}: {
  name: string;
  group: GroupStatus | undefined;
  all: readonly Datanode[];
}): JSX.Element {
  const own = all.find((one) => one.name === name);
  const copies = group ? replayersOf(group) : [];
  const figures: [string, string][] = [
    [t().touched, count(own?.load)],
    [t().size, bytes(own?.bytes)],
    [t().sessions, count(own?.sessions)],
  ];
  if (copies.length > 0) figures.push([t().lag, duration(largestLag(copies))]);
  if (own?.shards != null) figures.push([t().shards, count(own.shards)]);
  return (
    <Card
      role="datanode"
      name={name}
      group={group}
      level={levelOf(group, own?.error)}
      trouble={(group && reasonText(group)) || own?.error}
      figures={figures}
    >
      {(['rows', 'load'] as const).map((of) => {
        const share = shareOf(
          own?.[of] ?? null,
          all.map((one) => one[of]),
        );
        return (
          <div class={`share ${of}`}>
            <div class="node-line small">
              <span class="quiet">{t()[of]}</span>
              <span>
                {of === 'rows' && own?.rows != null && `${count(own.rows)} · `}
                <b>{percent(share)}</b>
              </span>
            </div>
            {/* The fair share is in the middle. */}
            <Bar share={((share ?? 0) * all.length) / 2} />
            <i class="fair" />
          </div>
        );
      })}
    </Card>
  );
}
