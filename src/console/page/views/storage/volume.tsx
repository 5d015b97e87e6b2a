/** What a volume's space is used for. */
import type { JSX } from 'preact';
import type { MemberStatus, VolumeStatus } from '../../../../model/api.ts';
import { Aged } from '../../common/aged.tsx';
import { Failure, Section, Table, type Column } from '../../common/parts.tsx';
import { bytes, list } from '../../format.ts';
import { isOld } from '../../state.ts';
import { t } from './texts.ts';

interface Part {
  kind: 'shared' | 'own' | 'other' | 'free';
  name: string;
  size: number;
  logical?: number;
  host?: string | undefined;
}

export function Volume({
  volume,
  members,
}: {
  volume: VolumeStatus;
  members: readonly MemberStatus[];
}): JSX.Element {
  const { total, free, shared, logical } = volume.bytes;
  const physical = volume.members.reduce((sum, { exclusive }) => sum + exclusive, shared);
  const parts: Part[] = [
    { kind: 'shared', name: t().shared, size: shared },
    ...volume.members.map((one): Part => ({
      kind: 'own',
      name: t().own(one.name),
      size: one.exclusive,
      logical: one.logical,
      host: members.find(({ name }) => name === one.name)?.host,
    })),
    { kind: 'other', name: t().other, size: Math.max(0, total - free - physical) },
    { kind: 'free', name: t().freeSpace, size: free },
  ];
  const columns: Column<Part>[] = [
    {
      title: t().part,
      cell: ({ kind, name }) => (
        <>
          <i class={`swatch ${kind}`} /> {name}
        </>
      ),
    },
    { title: t().onDisk, figure: true, cell: ({ size }) => bytes(size) },
    {
      title: t().data,
      figure: true,
      cell: (one) => one.logical !== undefined && bytes(one.logical),
    },
    { title: t().usedOn, cell: ({ host }) => host },
  ];
  const where = volume.host === undefined ? volume.path : t().storedOn(volume.path, volume.host);
  return (
    <Section
      class={isOld.value ? 'space-use old' : 'space-use'}
      title={t().volume(volume.name)}
      note={
        <Aged>
          {t().volumeNote(bytes(logical), bytes(physical), bytes(total))}
          {volume.copies !== undefined && ` · ${t().copies(volume.copies)}`} · {volume.driver} ·{' '}
          {where}
        </Aged>
      }
    >
      {volume.warning !== null && <Failure error={{ message: volume.warning }} />}
      <div class="space" aria-hidden="true">
        {parts.map(
          ({ kind, size }) =>
            size > 0 && <i class={`swatch ${kind}`} style={{ flexGrow: size / 1e3 }} />,
        )}
      </div>
      <Table
        label={t().spaceOf(volume.name)}
        columns={columns}
        rows={parts}
        keyOf={({ name }) => name}
      />
      <p class="small faint">
        {t().otherText} {volume.unmeasured && t().notYet(list(volume.unmeasured))}
      </p>
    </Section>
  );
}
