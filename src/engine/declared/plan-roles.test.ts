import { expect, test } from 'vitest';
import { NOTHING_APPLIED } from '../../model/declared.ts';
import { formatVerifier, makeVerifier } from '../../wire/scram.ts';
import { isPasswordOf } from '../accounts.ts';
import { NO_SERVER } from './facts.ts';
import { planDeclared, reportOf } from './plan.ts';

interface Case {
  /** The password on the server; absent if the role is missing. */
  has?: string | null;
  mayLogIn?: false;
  stored?: string[];
  file?: string;
  isNew?: true;
  gets?: string;
  warns?: true;
}

test.each<[string, Case]>([
  ['a dropped role gets its password back', { stored: ['b', 'a'], gets: 'b' }],
  ['a restored password gives way to the newest', { has: 'a', stored: ['b', 'a'], gets: 'b' }],
  ['one that a person has set stays', { has: 'x', stored: ['a'], warns: true }],
  ['a file overrules it', { has: 'x', stored: ['a'], file: 'a', gets: 'a' }],
  ['a changed file changes the password', { has: 'a', stored: ['a'], file: 'b', gets: 'b' }],
  ['a removed password does not return', { has: null, stored: ['a'], warns: true }],
  ['not from a file either', { has: null, stored: ['a'], file: 'a', warns: true }],
  ['but a new one in the file is set', { has: null, stored: ['a'], file: 'b', gets: 'b' }],
  ['a role stays locked out', { has: 'a', stored: ['a'], mayLogIn: false, warns: true }],
  ['an existing role keeps its password', { has: 'x', isNew: true }],
  ['also against a file', { has: 'x', file: 'a', isNew: true, warns: true }],
  ['also at the next `up`', { has: 'x', file: 'a', warns: true }],
  [
    'also if it was declared once',
    { has: 'x', stored: ['a'], file: 'a', isNew: true, warns: true },
  ],
  ['an interrupted creation needs nothing more', { has: 'a', stored: ['a'], isNew: true }],
])('%s', (_, { has, mayLogIn = true, stored = [], file, isNew, gets, warns = false }) => {
  const roles = [{ name: 'app', settings: {}, ...(file && { passwordFile: '/file' }) }];
  const found = (has === undefined ? [] : [has]).map((password) => ({
    name: 'app',
    verifier: password && formatVerifier(makeVerifier(password)),
    mayLogIn,
    isSuperuser: false,
    inherits: true,
    settings: [],
    members: [],
  }));
  const plan = planDeclared({
    declared: { roles, databases: [] },
    applied: { ...NOTHING_APPLIED, roles: isNew ? [] : roles },
    nodes: [{ group: 'main', facts: { ...NO_SERVER, roles: found } }],
    stored: [{ group: 'main', role: 'app', passwords: stored, ...(file && { fromFile: file }) }],
    superuser: 'postgres',
    monitor: 'pgorbit_monitor',
  });
  const given = plan.steps.map(({ verifier }) =>
    ['a', 'b'].find((password) => isPasswordOf({ user: 'app', password }, verifier!)),
  );
  expect(given).toEqual(gets === undefined ? [] : [gets]);
  expect(plan.warnings).toHaveLength(Number(warns));
  expect(JSON.stringify(reportOf('main', plan))).not.toContain('SCRAM');
});

test.each([
  ['300000', 0],
  ['600000', 1],
])("a datanode's %s for a declared 5min needs %i statements", (copied, count) => {
  const roles = [{ name: 'app', settings: { statement_timeout: '5min' } }];
  const role = { name: 'app', verifier: null, mayLogIn: true, isSuperuser: false, inherits: true };
  const { steps } = planDeclared({
    declared: { roles, databases: [] },
    applied: { ...NOTHING_APPLIED, roles },
    nodes: Object.entries({ gtm: '5min', dn1: copied }).map(([group, value]) => ({
      group,
      facts: {
        ...NO_SERVER,
        roles: [{ ...role, settings: [`statement_timeout=${value}`], members: [] }],
      },
    })),
    stored: [],
    superuser: 'postgres',
    monitor: 'monitor',
  });
  expect(steps.filter(({ sql }) => sql.includes('statement_timeout'))).toHaveLength(count);
});

test("a report does not show the secret in a role's setting", () => {
  const roles = [{ name: 'app', settings: { 'app.jwt_secret': 'SEKRET', work_mem: '8MB' } }];
  const plan = planDeclared({
    declared: { roles, databases: [] },
    applied: NOTHING_APPLIED,
    nodes: [{ group: 'main', facts: NO_SERVER }],
    stored: [],
    superuser: 'postgres',
    monitor: 'pgorbit_monitor',
  });
  expect(JSON.stringify(plan.steps)).toContain('SEKRET');
  const report = JSON.stringify(reportOf('main', plan));
  expect(report).toContain('8MB');
  expect(report).not.toContain('SEKRET');
});
