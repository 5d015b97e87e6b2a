import { expect, it } from 'vitest';
import { activeLibraries } from '../../engine/extensions.ts';
import { tlsBefore } from '../../engine/hba.ts';
import { branchHba } from './access.ts';
import { nextStep, type BranchFacts, type BranchStep } from './next-step.ts';

const RUNNING: BranchFacts = {
  state: 'ready',
  isExpired: false,
  runs: true,
  isClusterStopped: false,
  space: { total: 1000, free: 500 },
};

it.each<[Partial<BranchFacts>, BranchStep]>([
  [{}, 'refresh'],
  [{ runs: false, space: null }, 'start'],
  [{ state: 'creating' }, 'give-up'],
  [{ state: 'failed', runs: false }, 'rest'],
  [{ state: 'failed', isExpired: true }, 'remove'],
  [{ state: 'removing', isClusterStopped: true }, 'remove'],
  [{ runs: false, isClusterStopped: true }, 'stop'],
  [{ space: { total: 1000, free: 70 } }, 'refresh'],
  [{ space: { total: 1000, free: 40 } }, 'make-room'],
  [{ runs: false, space: { total: 1000, free: 70 } }, 'make-room'],
])('with %j the next step is %s', (facts, step) => {
  expect(nextStep({ ...RUNNING, ...facts })).toBe(step);
});

it("keeps the manifest's rejections, and asks all others for the password", () => {
  const rules = [
    'local all app peer map=apps',
    'host shop,"my db" "all" 10.0.0.0 255.0.0.0 trust',
    'hostssl all all samenet cert',
    'host all all all reject',
  ];
  expect(branchHba(rules, 'agent', true).split('\n')).toEqual([
    'local all "agent" scram-sha-256',
    ...tlsBefore(rules),
    'local all app scram-sha-256',
    'host shop,"my db" "all" 10.0.0.0 255.0.0.0 scram-sha-256',
    'hostssl all all samenet scram-sha-256',
    'host all all all reject',
    'local all all scram-sha-256',
    'host all all 127.0.0.1/32 scram-sha-256',
    'host all all ::1/128 scram-sha-256',
    'hostssl all all all scram-sha-256',
    '',
  ]);
});

it('allows workers only if every preloaded library is known to be harmless', () => {
  const mayHaveWorkers = (value: string) => activeLibraries(value).length === 0;
  expect(['\n', '"pg_stat_statements", auto_explain'].map(mayHaveWorkers)).toEqual([true, true]);
  expect(['pg_stat_statements,pg_cron', '$libdir/unknown'].map(mayHaveWorkers)).toEqual([
    false,
    false,
  ]);
});
