/** The status of a volume on Ceph. It comes from the members' reports, and asks Ceph nothing. Pure. */
import type { VolumeStatus } from '../../model/api.ts';
import { imageName, type ImageStatus } from '../../model/ceph.ts';
import type { GroupRecord } from '../../model/record.ts';
import type { MemberReport } from '../../model/report.ts';
import type { VolumeSpec } from '../../model/spec.ts';
import { judgeSpace } from '../../volume/space.ts';

export interface GroupOnCeph {
  record: GroupRecord;
  reportOf: (member: string) => MemberReport | undefined;
}

const sum = (numbers: number[]): number => numbers.reduce((total, one) => total + one, 0);

/** Null until the file system of an image has been measured. */
export function cephVolumeStatus(
  cluster: string,
  { name, path, ceph }: Extract<VolumeSpec, { kind: 'ceph' }>,
  groups: readonly GroupOnCeph[],
): VolumeStatus | null {
  const images: ImageStatus[] = [];
  const members: VolumeStatus['members'] = [];
  for (const { record, reportOf } of groups) {
    const replicas = Object.values(record.members).filter(({ role }) => role === 'replica');
    const disk = [record.primary ?? '', ...replicas.map((one) => one.name)]
      .map((member) => reportOf(member)?.disk)
      .find(Boolean);
    if (disk === undefined) continue;
    const held = [...new Set(replicas.flatMap(({ snapshot }) => snapshot ?? []))];
    images.push({
      name: `${ceph.pool}/${imageName(cluster, record.group)}`,
      group: record.group,
      total: disk.totalBytes,
      free: disk.freeBytes,
      snapshots: held.map((snapshot) => ({
        name: snapshot,
        members: replicas.filter((one) => one.snapshot === snapshot).map((one) => one.name),
      })),
    });
    for (const { name: member, incarnation, joined } of replicas) {
      const report = reportOf(member);
      if (!joined || report?.incarnation !== incarnation) continue;
      const exclusive = member === record.primary ? 0 : (report.overlay?.bytes ?? 0);
      const logical = Math.max(exclusive, disk.totalBytes - disk.freeBytes);
      members.push({ name: member, exclusive, logical, incarnation });
    }
  }
  if (images.length === 0) return null;
  const [total, free] = [sum(images.map((one) => one.total)), sum(images.map((one) => one.free))];
  const { sentence } = judgeImages(images);
  return {
    name,
    driver: 'rbd',
    why: 'each group has one image, and each replica an overlay on a snapshot of it',
    path,
    bytes: { total, free, shared: total - free, logical: sum(members.map((one) => one.logical)) },
    members,
    images,
    warning: sentence,
    isFilling: sentence !== null,
  };
}

/** Only a larger image helps, because replicas take no space in it. */
export function judgeImages(images: readonly ImageStatus[]): ReturnType<typeof judgeSpace> {
  const { name, total, free } = images.toSorted((a, b) => a.free / a.total - b.free / b.total)[0]!;
  const { level } = judgeSpace({ total, free, ballast: 0 });
  const sentence = `the image ${name} is ${Math.floor(100 * (1 - free / total))} % full: enlarge it with \`pgorbit volume grow\``;
  return { level, sentence: level === 'ok' ? null : sentence };
}
