import { describe, expect, it } from 'vitest';
import type { ChangePhase } from '../../model/change.ts';
import type { RestoreAction } from '../../model/restore.ts';
import { toReport } from '../../system/errors.ts';
import { acceptRequest, type GroupRequest } from '../group/request.ts';
import { down, Scene } from '../group/testing/build.ts';
import { admit, type Wish } from './admit.ts';
import type { Stores } from './running.ts';
import { ofResult, onMembers } from './stored.ts';

type Step = (scene: Scene) => unknown;
const group = 'main';
const request =
  (one: GroupRequest): Step =>
  (scene) => {
    const id = `op-${(scene.now += 1)}`;
    scene.record = acceptRequest(scene.input(), scene.record!, one, id).record;
  };
const onData = (action: RestoreAction) => request({ kind: 'restore', group, action });
const onCluster =
  (wish: Wish): Step =>
  (scene) =>
    admit(wish, scene.operations());
const engine = { kind: 'postgres', version: 18, bin: '/new' } as const;

const switchover = request({ kind: 'switchover', group, to: 'n2' });
const promote = request({ kind: 'promote', group, member: 'n2', force: true });
const restart = request({ kind: 'restart', group, members: ['n3'] });
const reinit = request({ kind: 'reinit', group, member: 'n3' });
const reclone = request({ kind: 'reclone', group, members: ['n3'], drainMs: 5_000 });
const restore = onData({
  do: 'begin',
  source: { kind: 'backup', repository: '/b', backup: 'latest', target: 'x', options: {} },
});
const upgrade = onData({ do: 'upgrade', engine });
const rehearsal = onData({ do: 'upgrade', engine, rehearse: true });
const discard = onData({ do: 'discard' });
const stop: Step = (scene) =>
  scene.maintain({ kind: 'stop', group, member: 'n2', force: true, at: 'now' });
const start: Step = (scene) => scene.maintain({ kind: 'start', group, member: 'n2' });
const pause: Step = (scene) => scene.maintain({ kind: 'pause', group, at: 'now' });
const ON_MEMBERS = { switchover, promote, restart, reinit, reclone };

const stopsWriters: Step = (scene) => (scene.record!.restore!.step = 'stop');
const stored =
  (stores: object): Step =>
  (scene) =>
    (scene.stores = stores as Stores);
function change(phase: ChangePhase): Step {
  const one = { id: 'c', command: 'pgorbit up' };
  return stored({
    changes:
      phase === 'drain'
        ? { pending: { phase, request: one }, running: null }
        : { pending: null, running: { phase, requests: [one] } },
  });
}
const handOver = stored({ handOver: { epoch: 2, to: 'b', step: 'stop', ends: {} } });
const adoption = stored({ adoption: { origin: { where: 'old:5432' }, phase: 'follow' } });
const lock = stored({ lock: { command: 'rotate certificates', by: 'ann' } });

function after(...steps: Step[]): Scene {
  const scene = new Scene();
  for (const step of steps) step(scene);
  return scene;
}

/** Each of the requests, which an idle group accepts, is refused after these steps. */
function refuses(steps: Step[], code: string, requests: Record<string, Step>): void {
  it.each(Object.entries(requests))('%s', (_, step) => {
    after(step);
    const scene = after(...steps);
    expect(() => step(scene)).toThrow(
      expect.objectContaining({ code, message: expect.stringContaining('is busy') }),
    );
  });
}

describe('no operation vanishes without a result, and a refusal changes nothing', () => {
  const all = Object.entries({ ...ON_MEMBERS, restore, upgrade, rehearsal });
  it.each(all)('after a %s', (_, first) => {
    for (const [, second] of all) {
      const scene = after(first);
      const before = structuredClone(scene.record);
      const { id } = scene.operations()[0]!;
      let code = null;
      try {
        second(scene);
      } catch (error) {
        code = toReport(error).code;
      }
      expect([null, 'state-conflict']).toContain(code);
      expect(JSON.stringify(scene.record) === JSON.stringify(before)).toBe(code !== null);
      expect([...scene.operations(), ...scene.record!.results].map((one) => one.id)).toContain(id);
    }
  });
});

describe('the successor of a switchover is not taken away', () => {
  refuses([switchover], 'state-conflict', {
    ...ON_MEMBERS,
    stop,
    upgrade,
    sites: onCluster('hand-over'),
  });
});

describe.each(Object.entries({ restore, upgrade }))(
  'nothing writes or stalls while a %s switches the data',
  (_, first) => {
    const undo = onCluster('undo');
    refuses([first, stopsWriters], 'state-conflict', {
      ...ON_MEMBERS,
      start,
      stop,
      pause,
      restore,
      upgrade,
      undo,
    });
  },
);

describe('no member is promoted or loses WAL while the other site takes over', () => {
  refuses([handOver], 'state-conflict', { ...ON_MEMBERS, undo: onCluster('undo') });
});

describe('a restore keeps its data, and nobody repairs the data that it replaces', () => {
  refuses([restore], 'state-conflict', { discard, upgrade, rehearsal, undo: onCluster('undo') });
});

describe('an upgrade is made for one manifest', () => {
  refuses([upgrade], 'locked', { change: onCluster('change'), regroup: onCluster('regroup') });
  for (const phase of ['drain', 'operate', 'verify'] as const)
    refuses([change(phase)], 'locked', { upgrade, rehearsal });
});

describe('a change is not left half done', () => {
  for (const phase of ['drain', 'operate'] as const)
    refuses([change(phase)], 'locked', { pause, lock: onCluster('lock') });
  for (const first of [change('drain'), lock])
    refuses([first], 'locked', { change: onCluster('change') });
});

describe('nothing that needs a primary begins during an adoption', () => {
  const wishes = ['backup', 'branch', 'password', 'sites', 'regroup', 'undo', 'search'] as const;
  refuses([adoption], 'unsafe', {
    restore,
    upgrade,
    discard,
    ...Object.fromEntries(wishes.map((wish) => [wish, onCluster(wish)])),
  });
});

describe('a switchover does not wait for', () => {
  const decided: Step = (scene) => scene.decide();
  const changed =
    (fields: object): Step =>
    (scene) =>
      Object.assign(scene.record!.operation!, fields);
  it.each(
    Object.entries<Step[]>({
      'a restart whose member is silent': [
        restart,
        decided,
        (scene) => (scene.quiet('n3').now += 60_000),
      ],
      'a copy': [reinit, changed({ step: 'attach' })],
      'an automatic reclone': [reclone, changed({ cut: false })],
      'the preparation of a restore': [restore],
      'the change that asks for it': [change('operate')],
      'another group': [stored({ records: [{ ...after(switchover).record, group: 'other' }] })],
    }),
  )('%s', (_, steps) => {
    expect(after(...steps, switchover).record!.operation).toMatchObject({ kind: 'switchover' });
  });
});

it.each(Object.entries({ restart, reinit, restore, upgrade, lock, change: change('drain') }))(
  'a failover does not wait for a %s',
  (_, first) => {
    expect(after(first).report('n1', down(false)).decide().promotion?.candidate).toBe('n2');
  },
);

const begun = { by: 'ann@db1', since: '2026-01-31T12:00:00.000Z' };

function cancel(scene: Scene, id: string): void {
  const asked = { kind: 'cancel', group: 'main', by: 'bob@db2' } as const;
  scene.record = acceptRequest(scene.input(), scene.record!, asked, id).record;
}

it('names what runs and who has begun it, also after it was canceled', () => {
  const scene = new Scene();
  scene.ask({ kind: 'switchover', group: 'main', to: 'n2', begun });
  expect(() => scene.ask({ kind: 'restart', group: 'main', members: null })).toThrow(
    'group main is busy: a switchover is in progress (to n2, begun by ann@db1)',
  );
  const { id } = scene.record!.operation!;
  cancel(scene, id);
  const record = scene.decide();
  expect(record).toMatchObject({
    primary: 'n1',
    operation: null,
    members: { n1: { goal: { kind: 'primary' } } },
  });
  expect(ofResult('main', record.results[0]!)).toMatchObject({
    id,
    ...begun,
    state: 'failed',
    detail: 'canceled by bob@db2',
  });
  expect(() => cancel(scene, id)).toThrow('has ended already');
});

it('cancels no restart while it is the turn of the primary', () => {
  const scene = new Scene();
  scene.ask({ kind: 'restart', group: 'main', members: null, primaryFirst: true });
  const operation = onMembers(scene.decide())[0]!;
  expect(operation).toMatchObject({ subject: 'n1', cancellable: false });
  expect(() => cancel(scene, operation.id)).toThrow('cannot be canceled now');
});
