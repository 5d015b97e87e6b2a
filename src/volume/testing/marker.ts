import type { Marker } from '../../contract/member-files.ts';

/** The marker of a member of the cluster `shop`. */
export const markerOf = (member: string, patch: Partial<Marker> = {}): Marker => ({
  format: 1,
  clusterId: 'c1',
  cluster: 'shop',
  group: 'main',
  member,
  incarnation: 1,
  term: 1,
  systemIdentifier: null,
  madeAt: '2026-01-01T00:00:00Z',
  ...patch,
});
