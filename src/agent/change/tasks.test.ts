import { expect, it } from 'vitest';
import {
  clusterSpec,
  groupSpec,
  groupStatus,
  memberStatus,
  twoMembers,
} from '../../decide/cluster/testing/specs.ts';
import { diffSpecs } from '../../manifest/diff.ts';
import { mergeTasks, primaryFirst, requestFor, resetFor, tasksFor } from './tasks.ts';

const withSettings = (settings: Record<string, string>) =>
  clusterSpec(['h1'], [groupSpec('main', {}, settings)]);
const order = (before: Record<string, string>, after: Record<string, string>): boolean =>
  primaryFirst(diffSpecs(withSettings(before), withSettings(after)), 'main');

it('restarts the primary first if a limit is lowered, and replicas first otherwise', () => {
  expect(order({ max_connections: '200' }, { max_connections: '50' })).toBe(true);
  expect(order({}, { max_connections: '50' })).toBe(true);
  expect(order({ max_connections: '50' }, {})).toBe(false);
  expect(order({ max_connections: '50' }, { max_connections: '200' })).toBe(false);
  expect(order({}, { shared_buffers: '16MB' })).toBe(false);
});

const swapped = clusterSpec(
  ['h1', 'h2'],
  [groupSpec('main', { n1: ['h1', 'replica'], n2: ['h2', 'primary'] }, { max_connections: '50' })],
);
const owed = tasksFor('a', diffSpecs(twoMembers(), swapped), swapped);

it('switches over before it restarts', () => {
  expect(owed).toMatchObject([
    { kind: 'switchover', to: 'n2' },
    { kind: 'restart', all: true, primaryFirst: true },
  ]);
});

it('hands what is owed to the next change, unless that change contradicts or repeats it', () => {
  expect(mergeTasks(owed, tasksFor('b', [], swapped), swapped)).toEqual(owed);
  expect(mergeTasks(owed, [], twoMembers())).toEqual([owed[1]]);
  const back = tasksFor('b', diffSpecs(swapped, twoMembers()), twoMembers());
  expect(mergeTasks(owed, back, twoMembers())).toEqual(back);
  // `--no-restart` is not overruled by an earlier change that needed no restart itself.
  expect(mergeTasks(tasksFor('a', [], swapped), [], swapped)).toEqual([]);
});

it('restarts only the members that wait for it, if the change itself needs no restart', () => {
  const [task] = tasksFor('a', [], twoMembers());
  const members = [memberStatus('n1'), memberStatus('n2', { pendingRestart: ['port'] })];
  expect(requestFor(task!, groupStatus('main', members))).toMatchObject({ members: ['n2'] });
  expect(requestFor(task!, groupStatus('main', members.slice(0, 1)))).toBeNull();
});

it('resets the settings of PostgreSQL that `set` names, and nothing else', () => {
  const spec = withSettings({});
  const settings = { DateStyle: null, work_mem: '8MB', consistency: 'eventual', 'a\nb': null };
  expect(resetFor({ kind: 'set', settings }, spec)).toEqual({
    group: 'main',
    names: ['datestyle', 'work_mem'],
  });
  expect(resetFor({ kind: 'set', settings: { consistency: null } }, spec)).toBeNull();
  expect(resetFor({ kind: 'scale', replicas: 1 }, spec)).toBeNull();
});
