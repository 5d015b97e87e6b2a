import { expect, it } from 'vitest';
import { clusterSpec, groupSpec } from '../../decide/cluster/testing/specs.ts';
import { diffSpecs } from '../../manifest/diff.ts';
import type { ChangeDocument, PendingChange } from '../../model/change.ts';
import type { ClusterSpec } from '../../model/spec.ts';
import { hostsToCheck } from './ask-hosts.ts';
import { inForce, NO_CHANGE, withoutPending, withoutRunning, withPending } from './document.ts';
import { tasksFor } from './tasks.ts';

const specOf = (replicas: string[], settings = {}) =>
  clusterSpec(
    ['h1', 'h2'],
    [
      groupSpec(
        'main',
        {
          n1: ['h1', 'primary'],
          ...Object.fromEntries(replicas.map((n) => [n, ['h2', 'replica']])),
        },
        settings,
      ),
    ],
  );
const BUFFERS = { shared_buffers: '1GB' };

function pending(id: string, before: ClusterSpec, spec: ClusterSpec): PendingChange {
  const changes = diffSpecs(before, spec);
  const request = { id, command: id, changes, added: [], removed: [], restarts: [] };
  const tasks = tasksFor(id, changes, spec);
  return {
    phase: 'apply',
    request,
    manifest: id,
    spec,
    replaces: null,
    stopped: null,
    tasks,
    retiring: [],
  };
}
const applied = (document: ChangeDocument, next: PendingChange, hasBegun = false) =>
  inForce(withPending(document, next), () => hasBegun);
const results = ({ ended }: ChangeDocument) =>
  ended.map(({ request, error }) => [request.id, error?.code ?? 'done']);

const adding = applied(NO_CHANGE, pending('add', specOf([]), specOf(['n2'])));
const setting = applied(adding, pending('set', specOf(['n2']), specOf(['n2'], BUFFERS)));
const removal = pending('remove', specOf(['n2'], BUFFERS), specOf([], BUFFERS));

it('completes the earlier requests with the next change, except those that it undoes', () => {
  const corrected = applied(setting, removal);
  expect(corrected.running?.tasks).toMatchObject([{ id: 'restart-set-main', all: true }]);
  expect(results(withoutRunning(corrected, null))).toEqual([
    ['add', 'state-conflict'],
    ['set', 'done'],
    ['remove', 'done'],
  ]);
});

it('does not repeat a restart that the group has begun', () => {
  expect(applied(setting, removal, true).running?.tasks).toMatchObject([{ all: false }]);
});

it('keeps the work for the manifest in force when the next change fails before it is in force', () => {
  const failed = withoutPending(withPending(setting, removal), { code: 'unsafe', message: '' });
  expect(failed).toMatchObject({ pending: null, running: setting.running });
  expect(results(failed)).toEqual([['remove', 'unsafe']]);
});

it('checks the hosts that get a member or other settings, and none for a removal', () => {
  const hosts = (before: ClusterSpec, after: ClusterSpec) =>
    hostsToCheck(before, after, diffSpecs(before, after));
  expect(hosts(specOf([]), specOf(['n2']))).toEqual(['h2']);
  expect(hosts(specOf(['n2']), specOf(['n2'], BUFFERS))).toEqual(['h1', 'h2']);
  expect(hosts(specOf(['n2']), specOf([]))).toEqual([]);
});
