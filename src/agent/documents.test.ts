import { expect, it } from 'vitest';
import type { Versioned } from '../consensus/store.ts';
import { Scene } from '../decide/group/testing/build.ts';
import { ClusterView } from './documents.ts';

function watching() {
  let revision = 0;
  let listener!: (document: Versioned) => void;
  const told: string[] = [];
  const watch = (_prefix: string, onChange: typeof listener) => {
    listener = onChange;
    return () => undefined;
  };
  const view = new ClusterView(
    { watch },
    () => undefined,
    ({ code }) => told.push(code),
  );
  return {
    view,
    told,
    write: (key: string, value: unknown) => listener({ key, revision: ++revision, value }),
  };
}

it('keeps the last readable record of a group, and holds that group until the next one', () => {
  const { view, told, write } = watching();
  const { record } = new Scene();
  write('group/main', record);
  write('group/main', { ...record, format: 2 });
  write('group/main', { ...record, format: 2, term: 9 });
  expect(view.groups.get('main')).toEqual({ revision: 1, record });
  expect(view.obstacle('main')?.code).toBe('newer-release');
  expect(view.obstacle()?.code).toBe('newer-release');
  expect(view.obstacle('other')).toBeNull();
  expect(told).toEqual(['newer-release']);
  write('group/main', record);
  expect(view.obstacle()).toBeNull();
});

it('holds all groups for a damaged manifest, and none for tokens or unknown documents', () => {
  const { view, write } = watching();
  write('tokens', { 'join/h4': 7 });
  write('metrics', { format: 3 });
  expect(view.obstacle()).toBeNull();
  write('cluster', { id: 'x' });
  expect(view.obstacle('main')?.code).toBe('state-corrupt');
});
