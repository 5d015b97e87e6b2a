import { expect, it } from 'vitest';
import { down, FULL, ROOMY, Scene } from './testing/build.ts';

const SWITCHOVER = { kind: 'switchover', group: 'main', to: 'n2' } as const;
const CARTS = 'shop.public.carts';
const PLAIN_SLOT = { logicalSlots: [{ name: 'feed', lasts: false }] };

/** The primary and n2 are ready for the switchover, and the primary has found an unlogged table. */
const withCarts = (scene: Scene): Scene =>
  scene
    .report('n1', { reached: 'checkpoint', unlogged: [CARTS] })
    .report('n2', { reached: 'checkpoint' });

it('refuses a switchover that would empty an unlogged table', () => {
  const scene = new Scene();
  scene.ask(SWITCHOVER);
  expect(withCarts(scene).decide()).toMatchObject({
    primary: 'n1',
    operation: null,
    results: [{ ok: false, message: expect.stringContaining(CARTS), error: { code: 'unsafe' } }],
  });
});

it('refuses to strand a logical slot, unless that is accepted or the slot moves', () => {
  const codeWith = (change: (scene: Scene) => unknown, acceptLoss = false): unknown => {
    const scene = new Scene().report('n1', PLAIN_SLOT);
    change(scene);
    scene.ask({ ...SWITCHOVER, acceptLoss });
    return scene.report('n1', { reached: 'checkpoint' }).decide().results[0]?.error?.code ?? null;
  };
  expect(codeWith(() => {})).toBe('unsafe');
  expect(codeWith(({ spec }) => (spec.switchoverMayLose = ['unlogged_tables']))).toBe('unsafe');
  expect(codeWith(() => {}, true)).toBeNull();
  expect(codeWith(({ spec }) => (spec.switchoverMayLose = ['logical_slots']))).toBeNull();
  expect(codeWith(({ spec }) => (spec.isOnCeph = true))).toBeNull();
});

it('names the slots and the tables in one refusal', () => {
  const scene = new Scene().report('n1', PLAIN_SLOT);
  scene.ask(SWITCHOVER);
  expect(scene.decide().results).toEqual([]);
  const [result] = scene.report('n1', { unlogged: [CARTS] }).decide().results;
  expect(result!.message).toMatch(/unlogged.*carts.*logical slots/);
});

it('with --accept-loss, waits a minute for the copy of a slot, and then goes on', () => {
  const scene = new Scene();
  scene.ask({ ...SWITCHOVER, acceptLoss: true });
  withCarts(scene).report('n1', {
    reached: 'checkpoint',
    logicalSlots: [{ name: 'feed', lasts: true }],
  });
  expect(scene.decide().operation).toMatchObject({ step: 'checkpoint' });
  expect(scene.decide(61_000).operation).toMatchObject({ step: 'stop' });
});

it('restarts the primary in place for a minor upgrade', () => {
  const scene = new Scene();
  scene.ask({ kind: 'restart', group: 'main', members: ['n1'], switchover: true });
  expect(scene.decide().operation).toMatchObject({ kind: 'switchover' });
  expect(withCarts(scene).decide()).toMatchObject({
    operation: { kind: 'restart', current: 'n1' },
    members: { n1: { restarts: 2 } },
  });
});

it('tries the preferred primary again only after an hour', () => {
  const scene = new Scene();
  scene.spec.preferredPrimary = 'n2';
  expect(scene.wait(31_000).operation).toMatchObject({ kind: 'switchover' });
  expect(withCarts(scene).decide().operation).toBeNull();
  scene.report('n1', { reached: 'primary', unlogged: [] }).report('n2', { reached: 'follow' });
  expect(scene.wait(3_500_000).operation).toBeNull();
  expect(scene.decide(101_000).operation).toMatchObject({ kind: 'switchover' });
});

it('leaves the preferred primary waiting until a slot is dropped, and says so once', () => {
  const scene = new Scene().report('n1', PLAIN_SLOT);
  scene.spec.preferredPrimary = 'n2';
  expect(scene.wait(31_000).operation).toBeNull();
  expect(scene.events).toEqual(['switchover-withheld']);
  expect(scene.decide(1_000).operation).toBeNull();
  expect(scene.events).toEqual([]);
  scene.report('n1', { logicalSlots: [] });
  expect(scene.decide().operation).toMatchObject({ kind: 'switchover' });
});

it('leaves a stopping host all the same, and tells of the losses', () => {
  const scene = new Scene();
  scene.spec.members['n2']!.host = scene.member('n2').host = 'h2';
  scene.stopping = ['h1'];
  scene.wait(500);
  withCarts(scene).report('n1', { reached: 'checkpoint', unlogged: [CARTS], ...PLAIN_SLOT });
  expect(scene.decide().operation).toMatchObject({ step: 'stop' });
  expect(scene.events).toEqual(['unlogged-tables', 'logical-slots']);
});

const stopped = (lateLosses: { unlogged: string[]; slots: string[] }, isClean = true) =>
  ({ ...down(isClean), reached: 'stop', lateLosses }) as const;

function inStepStop(acceptLoss = false): Scene {
  const scene = new Scene();
  scene.ask({ ...SWITCHOVER, acceptLoss });
  for (const name of ['n1', 'n2']) scene.report(name, { reached: 'checkpoint' });
  expect(scene.decide().operation).toMatchObject({ step: 'stop' });
  return scene;
}

it.each([
  { unlogged: [CARTS], slots: [] },
  { unlogged: [], slots: ['feed'] },
])('starts the primary again in place if its files have %j', (late) => {
  expect(inStepStop().report('n1', stopped(late)).decide()).toMatchObject({
    primary: 'n1',
    promotion: null,
    members: { n1: { restarts: 2, goal: { kind: 'primary' } } },
    results: [
      { error: { code: 'unsafe', hint: expect.stringContaining('switchover n2 --accept-loss') } },
    ],
  });
});

it.each([
  ['that is accepted', true, true],
  ['the primary has crashed', false, false],
])('names a late loss and goes on if %s', (_, acceptLoss, isClean) => {
  const scene = inStepStop(acceptLoss).report(
    'n1',
    stopped({ unlogged: [CARTS], slots: [] }, isClean),
  );
  expect(scene.decide().promotion?.candidate).toBe('n2');
  expect(scene.events).toContain('unlogged-tables');
});

it('heeds a search that has ended after the step `checkpoint`', () => {
  const report = { ...stopped({ unlogged: [], slots: [] }), unlogged: [CARTS] };
  expect(inStepStop().report('n1', report).decide()).toMatchObject({
    promotion: null,
    results: [{ error: { code: 'unsafe' } }],
  });
});

function withFullPrimary(): Scene {
  const scene = new Scene().witness('n2', 'n3');
  Object.assign(scene.spec, { storage: 'local', volume: null, commit: 'async' });
  for (const name of ['n1', 'n2', 'n3']) scene.report(name, ROOMY);
  scene.decide();
  return scene.report('n1', FULL);
}

it('leaves a full disk all the same, and tells of the losses', () => {
  const scene = withFullPrimary().report('n1', PLAIN_SLOT);
  expect(scene.wait(3_000).operation).toMatchObject({ step: 'stop' });
  expect(scene.events).toContain('logical-slots');
  scene.report('n1', stopped({ unlogged: [CARTS], slots: [] }));
  expect(scene.decide().promotion?.candidate).toBe('n2');
  expect(scene.events).toContain('unlogged-tables');
});

it('refuses a requested switchover from a full primary without stopping it', () => {
  const scene = withFullPrimary();
  scene.ask(SWITCHOVER);
  scene.decide();
  scene.report('n1', { lateLosses: { unlogged: [CARTS], slots: [] } });
  expect(scene.decide()).toMatchObject({
    members: { n1: { restarts: 1 } },
    results: [{ error: { code: 'unsafe' } }],
  });
});
