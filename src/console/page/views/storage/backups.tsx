/** The archive, the schedule and the list of backups. */
import type { ComponentChildren, JSX } from 'preact';
import { useState } from 'preact/hooks';
import type { ArchiveStatus } from '../../../../model/api.ts';
import type { BackupStatus } from '../../../../model/backups.ts';
import type { Restorable, Span } from '../../../../model/recovery.ts';
import { rangesOf, type Backups } from '../../../api/storage.ts';
import { Aged } from '../../common/aged.tsx';
import { StateMark, type Level } from '../../common/marks.tsx';
import {
  Facts,
  Button,
  Empty,
  Failure,
  Prose,
  Section,
  Table,
  type Column,
} from '../../common/parts.tsx';
import { bytes, clock, DASH, date, duration, list, moment, zone } from '../../format.ts';
import { t } from './texts.ts';
import { openAction } from '../actions/dialog.tsx';
import { mayOperate } from '../actions/standing.ts';

const FIRST_BACKUPS = 10;

const marked = (level: Level, text: string): JSX.Element => (
  <>
    <StateMark level={level} /> {text}
  </>
);

export function NoArchive({ group }: { group: string }): JSX.Element {
  const lines = `groups:\n  ${group}:\n    backup:\n      to: /srv/backups\n      full: daily 02:30\n      keep: { days: 14 }`;
  return (
    <Section title={t().backups}>
      <Empty text={t().addArchive} command={lines} />
    </Section>
  );
}

/** @param props.spans null if the repository does not tell of gaps */
export function Archive({
  of,
  archive,
  spans,
  backups,
}: {
  /** The group, in a sharded cluster. */
  of: string | undefined;
  archive: ArchiveStatus;
  spans: readonly Span[] | null;
  /** For a repository whose backups the page does not list. */
  backups?: BackupStatus | undefined;
}): JSX.Element {
  const { state, host, source, lsn, timeline, lagMs, lagBytes, gap, error } = archive;
  const holes = rangesOf(spans ?? []).filter(({ obstacle }) => obstacle === 'gap');
  const gaps = [
    ...(gap === null ? [] : [marked('bad', t().lostWal(gap.from, gap.to))]),
    ...holes.slice(-5).map(({ from, to }) => `${moment(from)} – ${moment(to)}`),
  ];
  const condition =
    state === 'streaming'
      ? marked(error === null ? 'ok' : 'warn', t().streams(host ?? DASH, source ?? DASH))
      : marked(state === 'starting' ? 'work' : 'warn', t().states[state] ?? state);
  return (
    <Section
      title={of === undefined ? t().archive : t().archiveOf(of)}
      note={<code>{archive.to}</code>}
    >
      {error && <Failure error={error} />}
      {backups?.errors.map((one) => (
        <Failure key={one.task} error={one.error} />
      ))}
      <Facts
        rows={[
          [t().state, <Aged>{condition}</Aged>],
          [t().backups, backups !== undefined && (backups.last?.label ?? t().none)],
          [t().behind, <Aged>{`${duration(lagMs)} · ${bytes(lagBytes)}`}</Aged>],
          [
            t().upTo,
            <Aged>{lsn === null || timeline === null ? DASH : t().position(lsn, timeline)}</Aged>,
          ],
          [t().gaps, gaps.length > 0 ? gaps.map((one) => <div>{one}</div>) : spans && t().none],
        ]}
      />
    </Section>
  );
}

interface ListProps {
  backups: Backups;
  status: BackupStatus | undefined;
  ageMs: number | null;
  onChoose: (at: number) => void;
}

export function BackupList({ backups, status, ageMs, onChoose }: ListProps): JSX.Element {
  const { window, group } = backups;
  const { test } = window;
  const [showsAll, showAll] = useState(false);
  const checked = ({ label, needs }: Restorable): ComponentChildren => {
    if (needs === null) return marked('bad', t().broken);
    if (test?.backup !== label) return t().verified;
    return test.failure === null ? marked('ok', t().passed) : marked('bad', t().failed);
  };
  const columns: Column<Restorable>[] = [
    {
      title: `${t().ended} (${zone()})`,
      cell: ({ stoppedAt }) => (
        <Button
          class="link"
          title={t().choose(moment(stoppedAt))}
          onClick={() => onChoose(stoppedAt)}
          text={`${date(stoppedAt)} ${clock(stoppedAt)}`}
        />
      ),
    },
    {
      title: t().kind,
      cell: ({ kind, pinned, abandoned }) =>
        [t().kinds[kind] ?? kind, pinned && t().pinned, abandoned && t().left]
          .filter(Boolean)
          .join(' · '),
    },
    { title: t().name, wide: true, cell: ({ label }) => <code>{label}</code> },
    {
      title: t().size,
      figure: true,
      cell: (one) => (
        <>
          {bytes(one.bytes)}
          {one.storedBytes < one.bytes && (
            <div class="small faint">{t().stored(bytes(one.storedBytes))}</div>
          )}
        </>
      ),
    },
    {
      title: t().took,
      figure: true,
      wide: true,
      cell: (one) => duration(one.stoppedAt - one.startedAt),
    },
    { title: t().checked, cell: checked },
  ];
  const rows = window.backups.toReversed();
  return (
    <Section
      title={t().backups}
      note={<Aged ageMs={ageMs ?? 0}>{t().readBy(backups.host)}</Aged>}
      end={
        mayOperate() && (
          <Button onClick={() => openAction({ kind: 'backup', group })} text={t().backUp} />
        )
      }
    >
      {status?.errors.map(({ error }) => (
        <Failure error={error} />
      ))}
      {window.damaged.slice(0, 5).map((message) => (
        <Failure error={{ message }} />
      ))}
      {rows.length === 0 ? (
        <Empty
          text={t().firstBackup}
          command={`pgorbit backup ${group} --cluster ${backups.cluster}`}
        />
      ) : (
        <Table
          label={t().backupTable}
          columns={columns}
          rows={showsAll ? rows : rows.slice(0, FIRST_BACKUPS)}
          keyOf={({ label }) => label}
        />
      )}
      {!showsAll && rows.length > FIRST_BACKUPS && (
        <Button
          class="link show-all"
          onClick={() => showAll(true)}
          text={t().showAll(rows.length)}
        />
      )}
      <Schedule backups={backups} status={status} />
    </Section>
  );
}

function Schedule({ backups, status }: Pick<ListProps, 'backups' | 'status'>): JSX.Element {
  const { schedule, window } = backups;
  const { test } = window;
  const { next, overdue, running, nextTest } = status ?? {};
  const kinds = (['full', 'incremental'] as const).flatMap((kind) =>
    schedule?.[kind] ? `${t().kinds[kind]} \`${schedule[kind]}\`` : [],
  );
  const keep = schedule?.keep;
  const rules = (['days', 'daily', 'weekly', 'monthly'] as const).flatMap((rule) =>
    keep?.[rule] ? t().rules[rule](keep[rule]) : [],
  );
  const tested =
    test === null ? (
      <Prose text={t().neverTested} />
    ) : test.failure === null ? (
      marked(
        'ok',
        t().testPassed(moment(test.startedAt, 'min'), duration(test.copyMs + test.replayMs)),
      )
    ) : (
      marked('bad', t().testFailedAt(moment(test.startedAt, 'min'), test.failure))
    );
  return (
    <div class="schedule">
      <Facts
        rows={[
          [
            t().running,
            running && (
              <Aged>
                {marked(
                  'work',
                  [t().tasks[running.task], running.progress].filter(Boolean).join(': '),
                )}
              </Aged>
            ),
          ],
          [
            t().schedule,
            <Prose
              text={kinds.length === 0 ? t().noSchedule : `${list(kinds)} (${schedule!.timezone})`}
            />,
          ],
          [
            t().next,
            next &&
              (overdue
                ? marked('bad', t().overdueSince(moment(next.at, 'min')))
                : `${moment(next.at, 'min')} · ${t().kinds[next.kind]}`),
          ],
          [t().keeps, keep ? list(rules) : t().everything],
          [t().test, window.backups.length > 0 && tested],
          [t().nextTest, nextTest && moment(nextTest, 'min')],
        ]}
      />
    </div>
  );
}
