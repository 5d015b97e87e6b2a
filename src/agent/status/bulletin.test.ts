import { expect, test, vi } from 'vitest';
import type { StatusDocument } from '../../model/api.ts';
import { Bulletin, type BulletinOptions } from './bulletin.ts';

test.each([
  ['starting', 'streaming', 1],
  ['attaching', 'streaming', 1],
  ['running', 'streaming', 1],
  ['attaching', 'starting', 0],
  ['stopped', undefined, 0],
  ['streaming', 'streaming', 0],
  ['streaming', 'running', 1],
  ['running', 'running', 0],
  // The status can differ from the report in these ways for a long time.
  ['catching-up', 'streaming', 0],
  ['unknown', 'streaming', 0],
  ['unknown', 'running', 0],
] as const)(
  'a member sent as %s that reports %s causes %i early sendings',
  (state, reported, count) => {
    const bulletin = new Bulletin({ now: () => 0 } as BulletinOptions);
    bulletin.newest = {
      groups: [{ name: 'main', members: [{ name: 'n2', state, pid: 7 }] }],
    } as StatusDocument;
    const ring = vi.spyOn(bulletin.due, 'ring');
    bulletin.hurryForMembers((group, name) =>
      group === 'main' && name === 'n2' && reported ? { state: reported, pid: 7 } : undefined,
    );
    expect(ring).toHaveBeenCalledTimes(count);
  },
);
