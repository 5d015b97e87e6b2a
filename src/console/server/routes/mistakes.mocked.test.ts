import { afterAll, expect, it, vi } from 'vitest';
import type { Target } from '../../../engine/undo/merge/model.ts';
import { requireChoice } from '../../../engine/undo/merge/triggers.ts';
import type { UndoPlan } from '../../../control/undo/undo.ts';
import type { Run } from '../../api/actions.ts';
import { TestConsole } from '../testing/test-console.ts';

const { undo, mistake } = vi.hoisted(() => {
  const found = { id: '1-3000A28', tables: ['public.orders'] };
  return {
    mistake: found,
    undo: {
      searchMistakes: vi.fn<() => Promise<object>>(async () => ({
        mistakes: [found],
        warnings: [],
      })),
      prepareUndo: vi.fn<(control: unknown, wanted: object) => Promise<object>>(async () => ({
        host: 'h1',
        mistake: found,
        steps: ['it returns'],
      })),
      countMerge: vi.fn<(control: unknown, plan: UndoPlan) => Promise<object>>(),
      mergeUndo: vi.fn<() => Promise<object>>(),
      carryOutUndo: vi.fn<() => Promise<object>>(async () => ({
        beside: [],
        missing: [{ name: 'key', reason: 'a secret row' }],
      })),
    },
  };
});
vi.mock('../../../control/undo/undo.ts', () => undo);

const served = await TestConsole.open({ limits: { burst: 10_000 } });
afterAll(() => served.close());
served.answers['GET /v1/status'] = () => ({ groups: [{ name: 'main', routers: [] }] });
served.answers['POST /v1/dry-run'] = () => ({ successor: null, refusal: null });
const tokens = { viewer: served.token('v', 'viewer'), operator: served.token('o', 'operator') };

async function ask(
  role: keyof typeof tokens,
  path: string,
  body?: unknown,
): Promise<Record<string, unknown>> {
  const reply = await served.ask(
    body ? 'POST' : 'GET',
    `/api/${path}`,
    tokens[role],
    JSON.stringify(body),
  );
  return { status: reply.status, ...(JSON.parse(reply.body) as object) };
}

it.each(['group=other', 'group=main&days=2', 'days=1', 'group=main&table=%20'])(
  'refuses a search with %s',
  async (query) => {
    expect(await ask('viewer', `mistakes?${query}`)).toMatchObject({ status: 400 });
  },
);

it('lets a viewer search and preview, and only an operator bring back and see the result', async () => {
  const request = { kind: 'undo', group: 'main', id: mistake.id };
  expect(await ask('viewer', 'actions/preview', request)).toMatchObject({ state: 'refused' });
  const { search } = await ask('viewer', 'mistakes?group=main');
  await expect
    .poll(() => ask('viewer', `mistakes?group=main&search=${String(search)}`))
    .toMatchObject({ state: 'done', found: { mistakes: [mistake] } });

  const { order, command } = await ask('viewer', 'actions/preview', request);
  expect(command).toBe('pgorbit undo 1-3000A28');
  expect(undo.prepareUndo).toHaveBeenCalledWith(expect.anything(), {
    ids: [mistake.id],
    known: mistake,
    merges: false,
  });
  expect(await ask('viewer', 'actions/run', order)).toMatchObject({ status: 403 });
  undo.prepareUndo.mockResolvedValueOnce({ host: 'h1', mistake, steps: ['another plan'] });
  expect(await ask('operator', 'actions/run', order)).toMatchObject({ code: 'state-conflict' });
  expect(undo.carryOutUndo).not.toHaveBeenCalled();

  await ask('operator', 'actions/run', order);
  await expect
    .poll(() => ask('viewer', 'actions/runs'))
    .toMatchObject({ runs: [{ state: 'done', left: 'missing' }] });
  expect(JSON.stringify(await ask('operator', 'actions/runs'))).toContain('a secret row');
  expect(JSON.stringify(await ask('viewer', 'actions/runs'))).not.toContain('a secret row');
  expect(undo.searchMistakes).toHaveBeenCalledOnce();
});

it('lists every change of a table that is named, and runs one such search at a time', async () => {
  const first = Promise.withResolvers<object>();
  undo.searchMistakes.mockClear().mockReturnValueOnce(first.promise);
  await ask('viewer', 'mistakes?group=main&table=orders');
  const { search } = await ask('viewer', 'mistakes?group=main&table=items');
  expect(undo.searchMistakes).toHaveBeenCalledExactlyOnceWith(
    expect.anything(),
    expect.objectContaining({ rows: 1, table: 'orders' }),
  );
  first.resolve({ mistakes: [], warnings: [] });
  await expect
    .poll(() => ask('viewer', `mistakes?group=main&table=items&search=${String(search)}`))
    .toMatchObject({ state: 'done', found: { mistakes: [mistake] } });
});

const UNDO = { kind: 'undo', id: mistake.id };

it('names the ALWAYS triggers of all tables, and makes no choice for them', async () => {
  const hooks = [{ name: 'copying', kind: 'TRIGGER', isAlways: true, events: ['INSERT'] }];
  const tables = ['a', 'b'].map((name) => ({ name, members: [{ hooks }] }) as unknown as Target);
  undo.prepareUndo.mockImplementation(async (_, wanted) => ({ ...wanted, mistake, backup: null }));
  undo.countMerge.mockImplementation(async (_, { alwaysTriggers }) => {
    requireChoice(
      tables.map((one) => [one, { INSERT: 1, UPDATE: 0, DELETE: 0 }]),
      alwaysTriggers,
    );
    return { changes: [] };
  });
  const request = { ...UNDO, merge: 'all' };
  for (const alwaysTriggers of ['fire', 'skip'])
    expect(await ask('operator', 'actions/preview', { ...request, alwaysTriggers })).toMatchObject({
      command: `pgorbit undo 1-3000A28 --merge --always-triggers ${alwaysTriggers}`,
      order: { request: { alwaysTriggers } },
    });
  expect(await ask('operator', 'actions/preview', request)).toMatchObject({
    refusal: { reason: 'always-triggers', subject: 'a: copying; b: copying' },
  });
});

it('tells even a viewer what each step has left', async () => {
  const leftBy = async (result: object): Promise<Run['left']> => {
    const merge = 'merged' in result && { merge: 'rest', alwaysTriggers: 'skip' };
    (merge ? undo.mergeUndo : undo.carryOutUndo).mockResolvedValueOnce(result);
    const { order } = await ask('operator', 'actions/preview', { ...UNDO, ...merge });
    const { id } = await ask('operator', 'actions/run', order);
    const [run] = (await ask('viewer', 'actions/runs'))['runs'] as Run[];
    expect(run).toMatchObject({ id, state: 'done' });
    return run!.left;
  };
  expect(await leftBy({ beside: [], missing: [] })).toBeUndefined();
  expect(await leftBy({ beside: [{}], missing: [] })).toBe('merge');
  expect(await leftBy({ merged: true, conflictTables: ['keys'] })).toBe('conflicts');
  expect(await leftBy({ merged: true, conflictTables: [] })).toBeUndefined();
  expect(await leftBy({ beside: [{}], missing: [{}] })).toBe('merge');
  expect(await leftBy({ merged: true, conflictTables: [] })).toBe('missing');
});
