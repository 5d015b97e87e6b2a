import { expect, it, describe } from 'vitest';
import { missing, pendingRestarts } from './health.ts';
import { groupStatus, memberStatus, statusDocument, twoMembers } from './testing/specs.ts';

const base = twoMembers();

describe('missing', () => {
  const up = [memberStatus('n1', { role: 'primary', state: 'running' }), memberStatus('n2')];

  it('is empty if all members are healthy', () => {
    expect(missing(statusDocument([groupStatus('main', up)]), base)).toEqual([]);
  });

  it('names members that are absent, not ready, or not yet removed', () => {
    expect(missing(statusDocument([]), base)).toEqual(['group main is not known yet']);
    expect(missing(statusDocument([groupStatus('main', up.slice(0, 1))]), base)).toEqual([
      'n2 is not made yet',
    ]);
    expect(
      missing(
        statusDocument([
          groupStatus('main', [
            up[0]!,
            memberStatus('n2', { state: 'attaching', step: 'cloning n1' }),
          ]),
        ]),
        base,
      ),
    ).toEqual(['n2 is attaching (cloning n1)']);
    expect(
      missing(statusDocument([groupStatus('main', [...up, memberStatus('n3')])]), base),
    ).toEqual(['n3 is being removed']);
    expect(
      missing(statusDocument([groupStatus('main', up, { state: 'down', reason: 'why' })]), base),
    ).toEqual(['group main is down: why']);
  });

  it('does not count a primary that is still streaming as ready', () => {
    expect(
      missing(
        statusDocument([
          groupStatus('main', [
            memberStatus('n1', { role: 'primary', state: 'streaming' }),
            up[1]!,
          ]),
        ]),
        base,
      ),
    ).toHaveLength(1);
  });

  it('names members that wait for a restart', () => {
    expect(
      pendingRestarts(
        groupStatus('main', [up[0]!, memberStatus('n2', { pendingRestart: ['shared_buffers'] })]),
      ),
    ).toEqual([{ member: 'n2', settings: ['shared_buffers'] }]);
  });
});
