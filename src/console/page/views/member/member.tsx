/** One member: how it is, how far its WAL has come, its log, and its plots. */
import type { JSX } from 'preact';
import { actionsOfMember } from '../../../api/actions.ts';
import { StateMark } from '../../common/marks.tsx';
import { memberWords } from '../../common/member.ts';
import { Facts, Button, Command, Failure, Prose, Section, Sentence } from '../../common/parts.tsx';
import { ago, DASH, delay, moment } from '../../format.ts';
import { command } from '../../health/group.ts';
import { Plots } from '../../plots/plots.tsx';
import { link, route } from '../../route.ts';
import { ageMs, isOld, session } from '../../state.ts';
import { openAction } from '../actions/dialog.tsx';
import { actionName } from '../actions/names.ts';
import type { OfMember, View, ViewProps } from '../view.ts';
import { Log } from './log.tsx';
import { Slots } from './slots.tsx';
import { t } from './texts.ts';
import { factsOf, sentenceOf, stationsOf } from './words.ts';
import './member.css';

export const member: View = {
  title: () => route.value.args[0] ?? t().title,
  listed: () => false,
  Page: MemberPage,
};

function MemberPage({ live, group, args: [name = ''] }: ViewProps): JSX.Element {
  const found = group.members.find((one) => one.name === name);
  if (found === undefined)
    return (
      <Sentence level="unknown" head={t().missing(name, group.name)} text={t().missingText}>
        <a class="link" href={link('overview')}>
          {t().toOverview}
        </a>
      </Sentence>
    );
  const subject = { live, group, member: found };
  const old = isOld.value ? 'old' : '';
  const which = live.status.groups.length > 1 ? `${name} --group ${group.name}` : name;
  return (
    <>
      <Head {...subject} />
      <div class={old}>
        <Problems {...subject} />
        <Way {...subject} />
        <Slots {...subject} />
      </div>
      <Log {...subject} />
      <Plots live={live} group={group} member={name} />
      <Section title={t().facts} class={`member-facts ${old}`}>
        <Facts rows={factsOf(subject).map(([label, value]) => [label, <Prose text={value} />])} />
        {found.role !== 'logger' && <Command text={command(live, `psql --member ${which}`)} />}
      </Section>
    </>
  );
}

function Head(subject: OfMember): JSX.Element {
  const { name, step, error } = subject.member;
  if (isOld.value) {
    const text = t().lastWords(name, memberWords(subject.member), ago(ageMs.value));
    return <Sentence level="unknown" head={t().lastKnown(name)} text={text} />;
  }
  return (
    <Sentence {...sentenceOf(subject)}>
      {step && (
        <p>
          {t().step}
          <span lang="en">{step}</span>
        </p>
      )}
      {error && (
        <div lang="en">
          <Failure error={error} />
        </div>
      )}
      {session.value?.role === 'operator' && (
        <div class="row member-actions">
          {actionsOfMember(subject.group, subject.member).map((request) => (
            <Button
              key={request.kind}
              onClick={() => openAction(request)}
              text={`${actionName(request)}…`}
            />
          ))}
        </div>
      )}
    </Sentence>
  );
}

function Problems({ member: { problems } }: OfMember): JSX.Element | null {
  if (problems.length === 0) return null;
  return (
    <Section title={t().problems}>
      <ul class="member-problems">
        {problems.map(({ level, message, hint, since }) => (
          <li>
            {level === 'warning' && <StateMark level="warn" />}
            <div>
              <p lang="en">
                <Prose text={message} />
              </p>
              <p lang="en" class="quiet">
                <Prose text={hint} />
              </p>
              <small class="faint">{t().since(moment(since))}</small>
            </div>
          </li>
        ))}
      </ul>
    </Section>
  );
}

function Way({ live, group, member: one }: OfMember): JSX.Element | null {
  const { stream } = live.measures[group.name]?.[one.name] ?? {};
  const { lagMs } = one;
  if (stream == null) return null;
  const stations = stationsOf(one, stream);
  const slowest = Math.max(...stations.map(({ legMs }) => legMs ?? -1));
  return (
    <Section title={lagMs && slowest >= 0 ? t().wayOf(delay(lagMs)) : t().way}>
      <ol class="member-way">
        {stations.map(({ name, lsn, legMs }, i) => (
          <li>
            <b>{name}</b>
            <code class="quiet">{lsn ?? DASH}</code>
            {legMs !== null && (
              <small class={legMs === slowest ? 'slowest' : 'faint'}>
                {delay(legMs)}
                {t().comma}
                {t().legs[i - 1]}
              </small>
            )}
          </li>
        ))}
      </ol>
    </Section>
  );
}
