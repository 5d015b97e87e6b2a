/** A volume on Ceph: each group's image, and the snapshots and overlays of its replicas. */
import type { JSX } from 'preact';
import type { MemberStatus, VolumeStatus } from '../../../../model/api.ts';
import { Aged } from '../../common/aged.tsx';
import { Failure, Section, Table, type Column } from '../../common/parts.tsx';
import { bytes } from '../../format.ts';
import { isOld } from '../../state.ts';
import { t } from './texts.ts';

interface Replica {
  name: string;
  snapshot: string;
}

export function Images({
  volume,
  members,
}: {
  volume: VolumeStatus;
  members: readonly MemberStatus[];
}): JSX.Element {
  const overlayOf = ({ name }: Replica): number | undefined =>
    volume.members.find((one) => one.name === name)?.exclusive;
  const columns: Column<Replica>[] = [
    { title: t().replica, cell: ({ name }) => name },
    { title: t().overlay, figure: true, cell: (one) => bytes(overlayOf(one) ?? 0) },
    { title: t().usedOn, cell: ({ name }) => members.find((one) => one.name === name)?.host },
    { title: t().snapshot, cell: ({ snapshot }) => snapshot },
  ];
  return (
    <>
      {volume.images?.map(({ name, total, free, snapshots }) => (
        <Section
          key={name}
          class={isOld.value ? 'space-use old' : 'space-use'}
          title={t().volume(volume.name)}
          note={<Aged>{t().imageNote(name, bytes(total - free), bytes(total))}</Aged>}
        >
          {volume.warning !== null && <Failure error={{ message: volume.warning }} />}
          <div class="space" aria-hidden="true">
            <i class="swatch shared" style={{ flexGrow: (total - free) / 1e3 }} />
            <i class="swatch free" style={{ flexGrow: free / 1e3 }} />
          </div>
          <Table
            label={t().spaceOf(volume.name)}
            columns={columns}
            rows={snapshots.flatMap((one) =>
              one.members.map((member) => ({ name: member, snapshot: one.name })),
            )}
            keyOf={(one) => one.name}
          />
          <p class="small faint">{t().overlayText}</p>
        </Section>
      ))}
    </>
  );
}
