/** Storage and backups: what can be restored, the archive, and the volumes. */
import type { JSX } from 'preact';
import { useEffect, useState } from 'preact/hooks';
import { markedSpans, planAt, spansOf, type Backups, type Refusal } from '../../../api/storage.ts';
import { Empty, Failure, Prose, Section, Sentence } from '../../common/parts.tsx';
import { useFetched } from '../../common/use-fetched.ts';
import { useSettled } from '../../common/use-settled.ts';
import { events, isOld, now as browserTime } from '../../state.ts';
import { useRuns } from '../actions/run.tsx';
import type { View, ViewProps } from '../view.ts';
import { Archive, BackupList, NoArchive } from './backups.tsx';
import { MistakeList, type Marking } from './mistakes.tsx';
import { Restore, type Chosen } from './restore.tsx';
import './storage.css';
import { t } from './texts.ts';
import { useMistakes } from './use-mistakes.ts';
import { verdictOf } from './verdict.ts';
import { Images } from './images.tsx';
import { Volume } from './volume.tsx';
import {
  archivesOf,
  backupOwner,
  repositoriesOf,
  restorabilityOf,
} from '../../../../contract/repositories.ts';

const EVERY_MS = 30_000;
/** For a while after news, because the server shares its answers for 5 s. */
const SOON_MS = 6_000;

export const storage: View = {
  title: () => t().title,
  tab: () => t().tab,
  Page({ live, group, args }) {
    const owner = backupOwner(live.status.groups, group);
    return <Storage key={owner.name} live={live} group={owner} args={args} />;
  },
};

function Storage({ live, group }: ViewProps): JSX.Element {
  // Backups are listed, and restores are offered, for the default repository.
  const [listed, ...unlisted] = repositoriesOf(group);
  const archive = listed?.archive ?? null;
  const { volumes, groups } = live.status;
  const event = events.value.findLast(({ kind }) => /backup|archive|restore/.test(kind));
  const news = JSON.stringify([
    useRuns().map(({ state }) => state),
    event,
    listed?.backups?.last,
    archive?.gap,
    archive?.state,
    archive?.timeline,
  ]);
  const isRecent = useSettled(news, 2 * SOON_MS + 1000) !== news;
  const answer = useFetched<Backups>(
    archive === null ? null : '/api/storage',
    { group: group.name },
    isRecent ? SOON_MS : EVERY_MS,
  );
  const backups = answer.data;
  // The browser's clock may be wrong.
  const ageMs = (backups?.ageMs ?? 0) + Math.max(0, browserTime.value - (answer.at ?? Infinity));
  const now = (backups?.window.readAt ?? 0) + ageMs;
  const isArchiving =
    archive?.state === 'streaming' &&
    archive.gap === null &&
    archive.host === backups?.host &&
    !isOld.value;
  const { range } = restorabilityOf(groups, group, now);
  // The lag itself is up to a second old.
  const archivedTo = isArchiving && range?.until != null ? range.until - 1000 : null;
  const spans =
    backups === null
      ? []
      : backups.isSharded
        ? markedSpans(backups.window, range, now)
        : spansOf(backups.window, archivedTo);
  const [chosen, choose] = useState<Chosen | null>(null);
  const latest = backups && (planAt(backups.window.backups, spans, Infinity) as Refusal).before;
  useEffect(() => {
    if (chosen === null && latest !== null) choose({ at: latest, centre: latest });
  }, [chosen, latest]);
  const canUndo = backups !== null && !backups.isSharded && backups.window.backups.length > 0;
  const searching = useMistakes(canUndo ? group.name : null);
  const [picked, pick] = useState<Marking['picked']>(null);
  const marking: Marking = {
    mistakes: searching.found?.mistakes ?? [],
    picked,
    onPick(mistakes) {
      pick(mistakes);
      if (!mistakes || !chosen) return;
      const before = (Math.ceil(Date.parse(mistakes.at(-1)!.time) / 1000) - 1) * 1000;
      // A dropped database is gone some time before its commit, so no moment can be offered.
      const isKnown = mistakes.every(({ kind }) => kind !== 'drop-database');
      choose({ at: isKnown ? before : chosen.at, centre: before });
    },
  };
  const verdict = verdictOf({
    status: live.status,
    group,
    spans,
    now,
    backups: answer.error ? 'failed' : backups,
  });
  const problem = listed?.backups?.marks?.problem;
  const datanodes = groups.filter(({ name }) => group.sharding?.datanodes.includes(name));
  const named = group.sharding && group.name;
  const members = groups.flatMap((one) => one.members);
  return (
    <div class="storage">
      <Sentence {...verdict} />
      {answer.error && <Failure error={answer.error} />}
      {problem != null && <Failure error={{ message: problem }} />}
      <div class={answer.error ? 'old' : ''}>
        {backups && chosen && backups.window.backups.length > 0 && (
          <Restore
            backups={backups}
            spans={spans}
            changes={live.changes[group.name]?.latest ?? []}
            marking={marking}
            now={now}
            chosen={chosen}
            onChoose={choose}
          />
        )}
        {canUndo && <MistakeList group={group.name} searching={searching} {...marking} />}
        {backups && (
          <BackupList
            backups={backups}
            status={listed?.backups}
            ageMs={ageMs > 2 * EVERY_MS || answer.error ? ageMs : 0}
            onChoose={(at) => {
              choose({ at, centre: at });
              document.querySelector<HTMLElement>('.restore [role=slider]')?.focus();
            }}
          />
        )}
      </div>
      {archive === null ? (
        <NoArchive group={group.name} />
      ) : (
        <Archive
          of={named}
          archive={archive}
          spans={backups && !backups.isSharded ? spans : null}
        />
      )}
      {unlisted.map((one) => (
        <Archive
          key={one.archive.to}
          of={named}
          archive={one.archive}
          spans={null}
          backups={one.backups}
        />
      ))}
      {datanodes.flatMap((datanode) =>
        archivesOf(datanode).map((one) => (
          <Archive
            key={`${datanode.name} ${one.to}`}
            of={datanode.name}
            archive={one}
            spans={null}
          />
        )),
      )}
      {volumes.map((volume) => {
        const Shown = volume.images === undefined ? Volume : Images;
        return <Shown key={volume.name} volume={volume} members={members} />;
      })}
      {groups.every((one) => one.storage === 'local') && volumes.length === 0 && (
        <Section title={t().storage}>
          <Empty text={t().local} command={VOLUME} />
        </Section>
      )}
      {group.members.flatMap(({ name, keptData = [] }) =>
        keptData.map(
          ({ path }) =>
            path !== null && (
              <p class="kept quiet">
                <Prose text={t().keptData(name, path)} />
              </p>
            ),
        ),
      )}
    </div>
  );
}

const VOLUME = `volumes:
  main: { path: /srv/volume, size: 100GB }
groups:
  main:
    storage: shared
    volume: main`;
