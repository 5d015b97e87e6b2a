import { describe, expect, it } from 'vitest';
import { leaveCluster } from './leave.ts';
import { withoutLostMachines, type Machines } from './lost-machines.ts';
import { Scene } from './testing/build.ts';

/** A quorum group in which n3 lives on the host h3, whose agent has become silent. */
class Loss extends Scene {
  machine?: ReturnType<Machines> = 'present';

  constructor() {
    super();
    Object.assign(this.spec, { storage: 'local', commit: 'quorum' });
    this.spec.members['n3']!.host = 'h3';
    this.member('n3').host = 'h3';
    this.record!.voters = ['n1', 'n2', 'n3'];
    this.quiet('n3').decide(10_000);
  }

  override input() {
    return withoutLostMachines(
      super.input(),
      (host) => (host === 'h3' && this.machine) || 'present',
    );
  }

  /** The primary waits for n2 alone, and n2 has all WAL. */
  confirm() {
    this.flush = '0/100';
    this.report('n1', { change: 1, synchronousNames: 'ANY 1 ("n2@1")' });
    return this.decide();
  }
}

describe('a member whose machine is lost', () => {
  it('keeps its vote until the remaining voters have confirmed their WAL', () => {
    const scene = new Loss();
    expect(scene.record!.voterChange).toBeNull();
    scene.machine = 'lost';
    delete scene.spec.members['n3'];
    expect(scene.wait(600_000)).toMatchObject({
      voters: ['n1', 'n2', 'n3'],
      voterChange: { to: ['n1', 'n2'] },
      members: { n3: { goal: { kind: 'follow' } } },
    });
    scene.confirm();
    const { voters, members } = scene.decide();
    expect([voters, Object.keys(members)]).toEqual([
      ['n1', 'n2'],
      ['n1', 'n2'],
    ]);
  });

  it('is not forgotten while its host is merely silent', () => {
    const scene = new Loss();
    delete scene.spec.members['n3'];
    scene.decide();
    scene.confirm();
    expect(scene.wait(600_000).members['n3']!.goal.kind).toBe('remove');
    scene.machine = 'none';
    expect(scene.decide().members['n3']).toBeUndefined();
  });

  it('has no slot until a new machine has joined, and then begins without data and vote', () => {
    const scene = new Loss();
    scene.machine = 'lost';
    scene.decide();
    scene.confirm();
    scene.machine = 'none';
    expect(scene.wait(600_000).members).toMatchObject({
      n1: { goal: { slots: ['pgorbit_n2'] } },
      n3: { goal: { kind: 'remove' } },
    });
    scene.machine = 'present';
    scene.decide();
    expect(scene.member('n3')).toMatchObject({
      incarnation: 2,
      joined: false,
      goal: { kind: 'follow' },
    });
    // A report about the old data does not bring the vote back.
    expect(scene.report('n3', { incarnation: 1 }).wait(1_000).voterChange).toBeNull();
    expect(scene.report('n3', { incarnation: 2 }).wait(1_000).voterChange?.to).toContain('n3');
  });

  it('does not hold up the deletion of its datanode', () => {
    const { record } = new Loss();
    const left = leaveCluster(record!, {}, (host) => (host === 'h3' ? 'lost' : 'present'));
    expect(Object.keys(left!.members)).toEqual(['n1', 'n2']);
  });
});
