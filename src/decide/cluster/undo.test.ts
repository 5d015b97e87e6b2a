import { expect, it } from 'vitest';
import type { StatusDocument } from '../../model/api.ts';
import { running, type Outline } from '../../model/operation.ts';
import type { UndoResult } from '../../model/undo.ts';
import { refuseUndo, undoEvent } from './undo.ts';

const during = (what: Omit<Outline, 'id'>): object => ({
  operations: [running({ id: 'x', ...what })],
});
const judging = (status: object, group: string | null) => () =>
  refuseUndo({ cluster: 'c', groups: [], ...status } as unknown as StatusDocument, group);

it.each([
  ['restore --as NAME --at TIME', { groups: [{ sharding: {} }] }],
  ['primary site, east', { site: { role: 'standby', peer: { cluster: 'east' } } }],
  ['adopt --finish', during({ kind: 'adoption' })],
])('refuses a search and an undo with the hint "%s"', (hint, status) => {
  for (const group of [null, 'main'])
    expect(judging(status, group)).toThrow(
      expect.objectContaining({ hint: expect.stringContaining(hint) }),
    );
});

it('refuses only the undo, and only in that group, while a restore in place runs', () => {
  const status = during({ kind: 'restore', group: 'main', phase: 'prepare' });
  expect(judging(status, 'main')).toThrow('a restore is in progress');
  expect(judging(status, 'other')).not.toThrow();
  expect(judging(status, null)).not.toThrow();
});

it.each([
  [{ beside: [], missing: [] }, 'undo-complete'],
  [{ beside: [{}], missing: [] }, 'undo-copied'],
  [{ beside: [], missing: [{}] }, undefined],
  [{ merged: true, conflictTables: [] }, 'undo-complete'],
  [{ merged: true, conflictTables: ['keys'] }, undefined],
  [{ merged: false, conflictTables: [] }, undefined],
])('the result %j has the event %s', (result, kind) => {
  expect(undoEvent(result as UndoResult)?.kind).toBe(kind);
});
