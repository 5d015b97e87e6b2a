import { describe, expect, it } from 'vitest';
import type { RestoreAction, RestoreReport } from '../../model/restore.ts';
import { down, Scene } from './testing/build.ts';

const BEGIN: Extract<RestoreAction, { do: 'begin' }> = {
  do: 'begin',
  source: { kind: 'backup', repository: '/b', backup: 'latest', target: 'x', options: {} },
};
const END = { timeline: 1, lsn: '0/900' };
const STOPPED = { ...down(true), reached: 'stop', stoppedAt: END } as const;

const ask = (scene: Scene, action: RestoreAction): void =>
  scene.ask({ kind: 'restore', group: 'main', action });

function ready(timeline: number): RestoreReport {
  const timelines = [{ timeline, begin: '0/50' }];
  const prepared = { suffix: '.new', timeline, timelines, backup: 'b', subscriptions: [] };
  return { id: 'op', doing: '', detail: '', prepared, final: true };
}

/** A quorum group whose restore has reached the step `stop`. */
function stopping(change: (scene: Scene) => void = () => {}, action = BEGIN): Scene {
  const scene = new Scene();
  scene.spec = { ...scene.spec, storage: 'local', volume: null, commit: 'quorum' };
  scene.record!.voters = ['n1', 'n2', 'n3'];
  change(scene);
  ask(scene, action);
  const { member, timeline } = scene.record!.restore!;
  scene.report(member, { restore: ready(timeline) });
  ask(scene, { do: 'switch', id: 'op', at: 'now' });
  scene.decide();
  return scene;
}

const switched = { ...down(true), reached: 'restore', goalTerm: 2, incarnation: 2 } as const;
const goals = (scene: Scene): string[] =>
  Object.values(scene.record!.members).map(({ goal }) => goal.kind);

describe('a restore in place', () => {
  it('gives up the data of all members in one change, after the primary has stopped', () => {
    const scene = stopping();
    expect(goals(scene)).toEqual(['stop', 'follow', 'follow']);
    expect(scene.record!.term).toBe(1);
    expect(scene.report('n1', STOPPED).decide()).toMatchObject({
      term: 2,
      primary: null,
      voters: ['n1', 'n2', 'n3'],
      members: {
        n1: { incarnation: 2, replaced: [{ number: 1, incarnation: 1, ofPrimary: true }] },
        n2: { incarnation: 2, joined: false, reinitMethod: 'copy' },
        n3: { incarnation: 2, joined: false, reinitMethod: 'copy' },
      },
    });
    expect(scene.member('n2').replaced).toBeUndefined();
    expect(goals(scene)).toEqual(['restore', 'stop', 'stop']);
    scene.report('n1', switched);
    for (const name of ['n2', 'n3']) scene.report(name, { ...down(true), goalTerm: 2 });
    scene.decide();
    expect(scene.member('n1').goal).toMatchObject({ synchronousNames: 'ANY 1 ("n2@2", "n3@2")' });
    expect(scene.record!.results).toMatchObject([{ kind: 'restore', ok: true }]);
  });

  it('keeps the data of every member if the primary did not stop cleanly', () => {
    const scene = stopping();
    scene.report('n1', { ...down(false), reached: 'stop' }).decide();
    for (const name of ['n1', 'n2', 'n3']) expect(scene.member(name).replaced).toHaveLength(1);
  });

  it('does not switch while a replica hears from a primary whose agent is silent', () => {
    const scene = stopping((one) => {
      one.quiet('n1').now += 5_000;
    });
    expect(scene.record!.restore).toMatchObject({ member: 'n2', step: 'stop' });
    expect(scene.wait(121_000).results).toMatchObject([{ ok: false }]);
    expect(scene.record).toMatchObject({ term: 1, primary: 'n1' });
  });

  it('waits for a majority of the voters to stop if the old primary is silent', () => {
    const scene = stopping((one) => {
      one.quiet('n1').now += 60_000;
      for (const name of ['n2', 'n3']) one.report(name, { streamingFrom: null });
    });
    expect(scene.report('n2', switched).quiet('n3').wait(60_000).primary).toBeNull();
    expect(scene.report('n3', { ...down(true), goalTerm: 2 }).decide().primary).toBe('n2');
  });

  it('is given up if its command does not ask for the switch', () => {
    const scene = new Scene();
    ask(scene, BEGIN);
    const record = scene.report('n1', { restore: ready(2) }).wait(61_000);
    expect(record).toMatchObject({ term: 1, primary: 'n1', results: [{ ok: false }] });
    expect(record.restore).toBeUndefined();
  });

  it('needs a timeline after that of a failover during the preparation', () => {
    const scene = new Scene();
    ask(scene, BEGIN);
    scene.report('n1', { ...down(false), restore: ready(2) });
    expect(scene.decide().promotion?.timeline).toBe(3);
    ask(scene, { do: 'switch', id: 'op', at: 'now' });
    expect(scene.record!.restore).toMatchObject({ step: 'stop', timeline: 4 });
  });

  it('keeps the timeline of data that were prepared after that failover was archived', () => {
    const scene = new Scene();
    ask(scene, BEGIN);
    scene.report('n1', { ...down(false), restore: ready(4) }).decide();
    ask(scene, { do: 'switch', id: 'op', at: 'now' });
    expect(scene.record!.restore).toMatchObject({ step: 'stop', timeline: 4 });
  });

  it('refuses other requests during the switch, and --undo without kept data', () => {
    const scene = stopping();
    expect(() => scene.ask({ kind: 'switchover', group: 'main', to: null })).toThrow('is busy');
    expect(() => scene.maintain({ kind: 'pause', group: 'main', at: '' })).toThrow('is busy');
    expect(() => ask(scene, { do: 'discard' })).toThrow('a restore is in progress');
    expect(() => ask(new Scene(), { do: 'undo' })).toThrow('has not kept');
  });
});

describe('a delta restore', () => {
  const DELTA: RestoreAction = { do: 'begin', source: { ...BEGIN.source, delta: true } };
  const othersStop = (scene: Scene): void => {
    for (const name of ['n2', 'n3']) scene.report(name, { ...down(true), goalTerm: 2 });
    scene.decide();
  };

  it('overwrites after all members have stopped, and takes the timelines from the result', () => {
    const scene = stopping(undefined, DELTA);
    expect(scene.report('n1', STOPPED).decide().term).toBe(2);
    expect(scene.member('n1').replaced).toBeUndefined();
    expect(scene.member('n2').givenUp).toBe(1);
    expect(goals(scene)).toEqual(['stop', 'stop', 'stop']);
    othersStop(scene);
    expect(goals(scene)).toEqual(['restore', 'stop', 'stop']);
    expect(scene.wait(3_600_000).primary).toBeNull();
    expect(scene.report('n1', { ...switched, restore: ready(7) }).decide()).toMatchObject({
      primary: 'n1',
      timelines: [{ timeline: 7 }],
    });
    expect(goals(scene)).toEqual(['primary', 'stop', 'stop']);
  });

  it('changes nothing if the last WAL is not archived', () => {
    const scene = stopping(undefined, DELTA);
    scene.spec = { ...scene.spec, archive: { to: '/b', source: null, hosts: null, flushMs: 0 } };
    scene.report('n1', STOPPED).decide();
    expect(scene.wait(30_000).restore?.step).toBe('stop');
    expect(scene.wait(31_000).results[0]).toMatchObject({ ok: false, error: { code: 'unsafe' } });
    expect(scene.record!.restores).toBeUndefined();
  });

  describe('with two repositories, of which only /a has the last WAL', () => {
    const withTwo = (
      text: string,
      repository: string,
      error: object | null = null,
      ofA: object = {},
      ofB: object = {},
    ): Scene => {
      const scene = new Scene();
      const archives = ['/a', '/b'].map((to) => ({ to, source: null, hosts: null, flushMs: 0 }));
      const [a, b] = archives.map(({ to }) => ({ to, host: 'h1', epoch: 1, sources: [] }));
      Object.assign(scene.spec, {
        archive: archives[0],
        repositories: archives.map((archive) => ({ archive })),
      });
      Object.assign(scene.record!, { archive: a, otherArchives: [b] });
      const input = scene.input.bind(scene);
      scene.input = () =>
        ({
          ...input(),
          archives: [
            { ...a, ...END, error: null, ...ofA },
            { ...b, timeline: 1, lsn: '0/800', error, ...ofB },
          ],
        }) as never;
      ask(scene, DELTA);
      const report = ready(scene.record!.restore!.timeline);
      Object.assign(report.prepared!, { repository, target: { text, archiveSlots: [] } });
      scene.report('n1', { restore: report });
      ask(scene, { do: 'switch', id: 'op', at: 'now' });
      return scene;
    };

    it.each([
      ['latest', '/a', 1],
      ['latest', '/b', undefined],
      ['latest', '/copy', undefined],
      ['0/700', '/b', 1],
    ])('to %s from %s makes %s restore', (text, repository, restores) => {
      const scene = withTwo(text, repository);
      scene.report('n1', STOPPED).decide();
      expect(scene.wait(61_000).restores).toBe(restores);
    });

    it.each([
      ['a gap', { gap: { timeline: 1, from: '0/100', to: '0/200' } }],
      ['no backup', { backups: { restorableFrom: null } }],
    ])('does not give up the present data if /a has %s', (_, ofA) => {
      const scene = withTwo('0/700', '/b', null, ofA);
      scene.report('n1', STOPPED).decide();
      expect(scene.wait(61_000).restores).toBeUndefined();
      const { record } = withTwo('0/700', '/b', { code: 'no-space', message: 'full' }, ofA);
      expect(record!.results[0]).toMatchObject({ ok: false, error: { code: 'unsafe' } });
    });

    it.each([
      [null, 1],
      [{ timeline: 1, from: '0/100', to: '0/200' }, undefined],
    ])('to latest from elsewhere, if both have the last WAL and the gap %j', (gap, restores) => {
      const scene = withTwo('latest', '/copy', null, { gap }, { ...END, gap });
      scene.report('n1', STOPPED).decide();
      expect(scene.wait(61_000).restores).toBe(restores);
    });

    it('does not stop the primary if the archiver that it needs fails', () => {
      const { record } = withTwo('latest', '/b', { code: 'no-space', message: 'full' });
      expect(record!.results[0]).toMatchObject({ ok: false, error: { code: 'unsafe' } });
    });
  });

  it('lets the other members keep their data if the primary did not stop cleanly', () => {
    const scene = stopping(undefined, DELTA);
    scene.report('n1', { ...down(false), reached: 'stop' }).decide();
    const kept = ['n1', 'n2', 'n3'].map((name) => scene.member(name).replaced?.length);
    expect(kept).toEqual([undefined, 1, 1]);
  });

  it('is followed by one that overwrites the same member', () => {
    const scene = stopping((one) => {
      one.record!.primary = 'n3';
    }, DELTA);
    scene.report('n3', STOPPED).decide();
    scene.report('n3', { ...down(false), incarnation: 0, failures: 1 });
    ask(scene, DELTA);
    expect(scene.record!.restore).toMatchObject({ member: 'n3', step: 'prepare' });
  });
});
