import { describe, expect, it } from 'vitest';
import type { MemberReport } from '../../model/report.ts';
import { down, Scene } from './testing/build.ts';

const silent: Partial<MemberReport> = {
  problems: [{ code: 'storage-silent', level: 'warning', message: '', hint: '', since: '' }],
};
const hangs: Partial<MemberReport> = { ...silent, stall: { cause: 'disk', forMs: 15_000 } };
const unattached: Partial<MemberReport> = {
  ...down(false),
  cleanStop: null,
  unattached: true,
  incarnation: 0,
  restarts: 0,
};

function apart(): Scene {
  const scene = new Scene();
  for (const n of [2, 3]) scene.member(`n${n}`).host = `h${n}`;
  return scene;
}

describe.each([
  ['waits for its storage host', hangs],
  ["can't attach its image", unattached],
])('a primary that %s', (_, report) => {
  it('is replaced by a replica that reaches the storage host', () => {
    const scene = apart().report('n1', report).report('n2', silent);
    expect(scene.wait(1_000).promotion?.candidate).toBe('n3');
  });

  it('keeps its role while no member does, and is not asked to restart', () => {
    const scene = apart().report('n1', report).report('n2', silent).report('n3', unattached);
    const { restarts } = scene.member('n1');
    expect(scene.wait(60_000)).toMatchObject({ term: 1, primary: 'n1' });
    expect(scene.member('n1').restarts).toBe(restarts);
    expect(scene.member('n3').incarnation).toBe(1);
  });
});

it('a candidate that loses its image makes way for the next one at once', () => {
  const scene = apart().report('n1', down(false));
  expect(scene.decide().promotion?.candidate).toBe('n2');
  scene.report('n2', { ...unattached, goalTerm: 2 });
  expect(scene.decide()).toMatchObject({ term: 3, promotion: { candidate: 'n3' } });
});

it('a primary keeps its role while the volume is too full to export its image', () => {
  const error = { code: 'volume-full', message: 'the volume is full' } as const;
  const scene = apart().report('n1', { ...unattached, error });
  scene.decide();
  expect(scene.wait(60_000)).toMatchObject({ term: 1, primary: 'n1' });
});

describe("while the storage host's agent is down", () => {
  function withoutFence(scene = apart()): Scene {
    const problem = {
      code: 'fence-unavailable',
      message: 'no agent',
      hint: '',
      since: '',
    } as const;
    for (const name of ['n1', 'n2', 'n3'])
      scene.report(name, { problems: [{ ...problem, level: 'warning' }] });
    return scene;
  }

  it.each([null, 'n3'])('a switchover to %s is refused', (to) => {
    expect(() => withoutFence().ask({ kind: 'switchover', group: 'main', to })).toThrow('no agent');
  });

  it('a primary that crashes is restarted in place', () => {
    const scene = withoutFence().report('n1', down(false));
    expect(scene.decide()).toMatchObject({ term: 1, primary: 'n1' });
    expect(scene.events).toEqual(['primary-restart']);
  });

  it('a promotion that has begun stops no further member', () => {
    const scene = apart().report('n1', down(false));
    scene.decide();
    withoutFence(scene).report('n2', { goalTerm: 2, failures: 5 });
    expect(scene.wait(60_000)).toMatchObject({ term: 2, promotion: { candidate: 'n2' } });
  });
});
