import { expect, test } from 'vitest';
import type { Adoption, AdoptionPhase, SourceState } from '../../model/adoption.ts';
import type { GroupRecord } from '../../model/record.ts';
import { sourceView } from './view.ts';
import { withSight } from './watch.ts';

const adoption = (phase: AdoptionPhase): Adoption =>
  ({ phase, origin: { where: 'db0:5432' }, server: {}, end: null }) as Adoption;

test.each<[AdoptionPhase, SourceState | null, string]>([
  ['following', 'stopped', 'standby'],
  ['finishing', 'stopped', 'standby'],
  ['abandoned', 'stopped', 'standby'],
  ['promoting', 'stopped', 'primary'],
  ['promoting', 'silent', 'primary'],
  ['promoting', null, 'standby'],
  ['promoting', 'busy', 'standby'],
  ['promoting', 'primary', 'standby'],
])('in the phase %s, with a source that is %s, the cluster is a %s site', (phase, state, role) => {
  const watch = state && withSight(null, { state }, 0);
  expect(sourceView(adoption(phase), { standbySite: true } as GroupRecord, watch).role).toBe(role);
});

test('a promotion that has begun is not withdrawn', () => {
  const watch = withSight(null, { state: 'primary' }, 0);
  expect(sourceView(adoption('following'), {} as GroupRecord, watch).role).toBe('primary');
});
