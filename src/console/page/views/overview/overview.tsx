/** Is it well? Who takes the writes? What may still fail? What happened? */
import type { JSX } from 'preact';
import { RoleMark } from '../../common/marks.tsx';
import { Section, Table } from '../../common/parts.tsx';
import { age, ago, DASH } from '../../format.ts';
import { groupHealth } from '../../health/group.ts';
import { HealthSentence } from '../../health/sentence.tsx';
import { Plots } from '../../plots/plots.tsx';
import { groupLink } from '../../route.ts';
import { health, isOld, now, oldForMs, silentMs } from '../../state.ts';
import { LockNotice } from '../activity/lock-notice.tsx';
import { RunningPhases } from '../events/phases.tsx';
import { LatestEvents } from '../events/story.tsx';
import type { OfGroup, View, ViewProps } from '../view.ts';
import { Mark } from './cards.tsx';
import { factsOf } from './facts.ts';
import './overview.css';
import { Picture, Votes } from './picture.tsx';
import { t } from './texts.ts';
import { RunningOperations } from './operations.tsx';

export const overview: View = { title: () => t().title, Page: Overview };

function Overview({ live, group }: ViewProps): JSX.Element {
  const several = live.status.groups.length > 1;
  const old = isOld.value ? 'old' : '';
  const isChanging = group.name in live.changing;
  const facts = !isChanging && <Facts live={live} group={group} />;
  return (
    <>
      <HealthSentence health={health.value!}>
        {!isOld.value && <RunningPhases live={live} group={group} />}
        {!isOld.value && <LockNotice live={live} />}
      </HealthSentence>
      {oldForMs.value > 0 && <p class="last-known">{t().lastKnown(age(oldForMs.value))}</p>}
      <div class={old}>{several ? <Groups live={live} group={group} /> : facts}</div>
      {live.status.operations && !isOld.value && (
        <RunningOperations operations={live.status.operations} />
      )}
      <div class="overview">
        <Section
          class={old}
          title={several ? t().pictureOf(group.name) : t().picture}
          note={<Votes live={live} group={group} />}
          end={
            oldForMs.value > 0 ? (
              <b class="small">{t().asOf(ago(oldForMs.value))}</b>
            ) : (
              <a class="link small" href={groupLink(group.name, 'connect')}>
                {t().connect}
              </a>
            )
          }
        >
          <Picture live={live} group={group} />
          {several && facts}
        </Section>
        <Plots live={live} group={group} />
        <LatestEvents />
      </div>
    </>
  );
}

function Facts({ live, group }: OfGroup): JSX.Element {
  const advice = group.zones?.advice ?? [];
  return (
    <dl class="key-facts">
      {factsOf(live, group, now.value).map(({ label, value, note, href }) => (
        <div>
          <dt class="small faint">{label}</dt>
          <dd>
            <b>{href === undefined ? value : <a href={href}>{value}</a>}</b>

            {note && <small class="quiet">{note}</small>}
          </dd>
        </div>
      ))}
      {advice.length > 0 && (
        <div class="zone-advice">
          <dt class="small faint">{t().zoneAdvice}</dt>
          {advice.map((one) => (
            <dd class="small" lang="en">
              {one.replaceAll('`', '')}
            </dd>
          ))}
        </div>
      )}
    </dl>
  );
}

function Groups({ live, group: chosen }: OfGroup): JSX.Element {
  const scene = { live, silentMs: silentMs.value, now: now.value };
  const rows = live.status.groups.map((group) => ({ group, ...groupHealth(scene, group) }));
  return (
    <Section class="groups" title={t().groups}>
      <Table
        label={t().groups}
        rows={rows}
        keyOf={({ group }) => group.name}
        columns={[
          {
            title: t().group,
            cell: ({ group }) => (
              <a
                class="link"
                href={groupLink(group.name, 'overview')}
                aria-current={group === chosen}
              >
                {group.name}
              </a>
            ),
          },
          {
            title: t().state,
            cell: ({ level, head }) => (
              <>
                <Mark level={level} /> {isOld.value ? DASH : head}
              </>
            ),
          },
          {
            title: t().members,
            wide: true,
            cell: ({ group }) => (
              <div class="row">
                {group.members.slice(0, 5).map(({ name, role }) => (
                  <a href={groupLink(group.name, 'member', name)}>
                    <RoleMark role={role} /> {name}
                  </a>
                ))}
                {group.members.length > 5 && `+${group.members.length - 5}`}
              </div>
            ),
          },
        ]}
      />
    </Section>
  );
}
