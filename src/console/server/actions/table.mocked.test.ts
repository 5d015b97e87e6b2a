import { execFileSync } from 'node:child_process';
import { Readable } from 'node:stream';
import { beforeEach, expect, it, vi } from 'vitest';
import { COMMANDS } from '../../../cli/commands/index.ts';
import { runCommandLine } from '../../../cli/program.ts';
import type { Control } from '../../../common/control.ts';
import type { ActionRequest } from '../../api/actions.ts';
import { ACTION } from '../../api/requests.ts';
import { carryOut, commandOf } from './table.ts';

/** The operations are replaced by functions that record their arguments and end the command. */
const { calls, recording } = vi.hoisted(() => {
  const made: unknown[] = [];
  const record =
    (name: string) =>
    async ({ wantedCluster }: Control, ...rest: unknown[]): Promise<never> => {
      // This leaves out functions, what is undefined, and the option that `wantedCluster` comes from.
      const text = JSON.stringify({ name, wantedCluster, rest }, (key, value: unknown) =>
        key === 'cluster' ? undefined : value,
      );
      // Empty options are the same as none.
      made.push(JSON.parse(text.replace(/,\{\}\]\}$/, ']}')));
      throw new Error('recorded');
    };
  return {
    calls: made,
    recording:
      (...names: string[]) =>
      async (original: () => Promise<object>): Promise<object> => ({
        ...(await original()),
        ...Object.fromEntries(names.map((name) => [name, record(name)])),
      }),
  };
});
vi.mock('../../../control/operate/operate.ts', (real) => recording('switchover', 'restart')(real));
vi.mock('../../../control/operate/reinit.ts', (real) => recording('reinitialize')(real));
vi.mock('../../../control/operate/maintain.ts', (real) =>
  recording('pause', 'resume', 'stop', 'start')(real),
);
vi.mock('../../../control/change/members.ts', (real) =>
  recording('addMember', 'removeMembers')(real),
);
vi.mock('../../../control/branch/branches.ts', (real) =>
  recording('createBranch', 'resetBranch', 'removeBranch')(real),
);
vi.mock('../../../control/backup/take.ts', async (real) => {
  const { backUp } = (await recording('backUp')(real)) as { backUp: (...all: unknown[]) => void };
  return {
    // The command line passes all of its options as the destination.
    backUpHere: (
      control: Control,
      _cluster: unknown,
      where: Record<string, unknown>,
      what: object,
    ) => backUp(control, [where['repo'], where['zstd'], where['bundle'], where['keyFile']], what),
  };
});
vi.mock('../../../control/operate/restart-router.ts', () => ({ restartRouter: async () => null }));
vi.mock('../../../common/client/cluster.ts', async (real) => ({
  ...(await real<object>()),
  withCluster: (_control: Control, work: (cluster: object) => unknown) => work({}),
}));

const REQUESTS: ActionRequest[] = [
  { kind: 'switchover' },
  { kind: 'switchover', group: 'dn1', to: 'n2' },
  { kind: 'add', role: 'replica' },
  { kind: 'add', role: 'logger', group: 'main', name: 'n4', host: 'h2' },
  { kind: 'add', role: 'standby', group: 'main', name: 'far', host: 'h3' },
  { kind: 'restart' },
  { kind: 'restart', group: 'main' },
  { kind: 'restart', group: 'main', member: 'n2' },
  ...(['remove', 'reinit', 'stop', 'start'] as const).flatMap((kind) => [
    { kind, member: 'n3' },
    { kind, group: 'main', member: 'help' },
  ]),
  { kind: 'pause' },
  { kind: 'resume' },
  { kind: 'backup' },
  { kind: 'backup', group: 'main', incremental: true },
  { kind: 'backup', group: 'archive' },
  { kind: 'branch-create' },
  { kind: 'branch-create', name: 'rm', group: 'main', ttlSeconds: 172_800 },
  { kind: 'branch-create', name: 'old', at: '2026-11-21T11:30:00.250Z', ttlSeconds: 3_600 },
  { kind: 'branch-create', name: 'old', at: '2026-11-21T11:30:00+08:00', ttlSeconds: 90 },
  { kind: 'branch-reset', name: 'try' },
  { kind: 'branch-reset', name: 'try', host: 'h1' },
  { kind: 'branch-remove', name: 'try', host: 'h1' },
];

// Loading a command takes longer than a test may.
const used = new Set(REQUESTS.map((request) => commandOf(request).split(' ')[1]));
await Promise.all(COMMANDS.filter(({ name }) => used.has(name)).map(({ load }) => load()));

beforeEach(() => void (calls.length = 0));

it.each(REQUESTS.map((request) => [commandOf(request, 'shop'), request] as const))(
  '`%s` calls the same operation with the same arguments as its action',
  async (command, request) => {
    expect(ACTION.parse(request)).toEqual(request);
    await expect(carryOut({ wantedCluster: 'shop' } as Control, request)).rejects.toThrow(
      'recorded',
    );
    const [program, ...words] = execFileSync('sh', ['-c', `printf '%s\\n' ${command}`])
      .toString()
      .trimEnd()
      .split('\n');
    expect(program).toBe('pgorbit');
    let said = '';
    const sink = { write: (text: string): boolean => Boolean((said += text)) };
    await runCommandLine(words, {
      env: {},
      cwd: '/',
      stdin: Readable.from([]) as NodeJS.ReadStream,
      stdout: sink,
      stderr: sink,
      signal: new AbortController().signal,
    });
    expect(said).toContain('recorded');
    expect(calls).toHaveLength(2);
    expect(calls[1]).toEqual(calls[0]);
  },
);

it.each([
  { kind: 'add', role: 'standby', path: '/etc' },
  { kind: 'add', role: 'primary' },
  { kind: 'backup', to: '/tmp' },
  { kind: 'remove', member: '--all' },
  { kind: 'stop', member: 'n1', force: true },
  { kind: 'restart', member: 'n1; reboot' },
  { kind: 'branch-create', name: '../up' },
  { kind: 'branch-create', at: "x' or true" },
  { kind: 'branch-create', at: '2026-11-21T11:30:00' },
  { kind: 'undo', id: '--yes' },
  { kind: 'undo', id: '1-3000A28', tables: ['orders'] },
  { kind: 'undo', id: '1-3000A28', alwaysTriggers: 'fire' },
  { kind: 'undo', id: '1-3000A28', merge: 'all', alwaysTriggers: 'on' },
  { kind: 'sql' },
])('refuses %j', (request) => {
  expect(ACTION.safeParse(request).success).toBe(false);
});
