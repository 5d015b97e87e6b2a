import { expect, it } from 'vitest';
import { inBoth } from '../../testing/demo.ts';
import { faultOf } from './faults.ts';

it('says what the name of a branch may contain', () => {
  expect(inBoth(() => faultOf({ kind: 'branch-create', name: 'My Branch' }))).toEqual([
    'A name is a lower-case letter, followed by up to 30 lower-case letters, digits and hyphens, such as my-branch.',
    expect.stringMatching(/^名称以小写字母开头/),
  ]);
  expect(faultOf({ kind: 'branch-create', name: 'my-branch' })).toBeNull();
  expect(faultOf({ kind: 'branch-create' })).toBeNull();
});
