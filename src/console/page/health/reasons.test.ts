import { expect, it } from 'vitest';
import { healthOf, reason, REASONS, type Reason, type ReasonCode } from '../../../model/health.ts';
import { demoChange, demoGroup, demoLive, demoMember, inBoth } from '../testing/demo.ts';
import { clusterHealth } from './health.ts';
import { reasonWords } from './reasons.ts';

const coded = (code: string): Reason => ({
  ...reason('member-stopped', 'n2'),
  code: code as ReasonCode,
  message: 'as sent',
});
const said = (...reasons: Reason[]): ReturnType<typeof clusterHealth> =>
  clusterHealth({ live: demoLive([demoGroup(healthOf(reasons))]), silentMs: {}, now: 0 });

it.each(Object.keys(REASONS))('%s has words in both languages', (code) => {
  const [english, chinese] = inBoth(() => reasonWords(coded(code)));
  expect(english).toMatch(/^[ -~]{10,}$/);
  expect(chinese).toMatch(/\p{Script=Han}/u);
});

it('shows the message of a code that a later release has added', () => {
  expect(said(coded('later'))).toMatchObject({
    level: 'warn',
    head: 'as sent; writes and reads go on',
  });
});

it('goes by the code, whatever the message says', () => {
  expect(said(coded('stopped')).command).toBe('pgorbit up --cluster shop');
  expect(said(coded('voters-changing'), coded('backup-problem')).command).toBe(
    'pgorbit backup verify --cluster shop',
  );
});

it('names the cause of an outage', () => {
  expect(inBoth(() => said(reason('restore-incomplete')).text[0])).toEqual([
    'The cause: a restore was not completed.',
    '原因：恢复没有完成。',
  ]);
});

it('gives the gist of what the agents report in the language of the page', () => {
  const found = reason('electing', '', { term: '2', detail: 'n2 has promised, n3 is starting' });
  const [english, chinese] = inBoth(() => said(found));
  expect(english.gist).toBe(found.message);
  expect(chinese).toMatchObject({ gist: '正在选举主库', detail: found.message });
});

it('shows progress until a new primary has reported that it takes writes', () => {
  const change = demoChange();
  const after = (ms: number): ReturnType<typeof clusterHealth> => {
    const group = demoGroup({
      ...healthOf([reason('primary-failed', 'n2', { detail: 'it is promoting' })]),
      primary: 'n2',
      term: 2,
      members: [demoMember(2, { role: 'primary', state: 'promoting' }), demoMember(3)],
    });
    const changes = { main: { counts: { failover: 1, switchover: 0 }, latest: [change] } };
    const now = Date.parse(change.time) + ms;
    return clusterHealth({ live: { ...demoLive([group]), changes }, silentMs: {}, now });
  };
  expect(after(200)).toMatchObject({
    head: 'n2 takes over from n1',
    text: ['Writes wait.', 'Reads go on at n3.'],
  });
  expect(after(60_000).text[0]).toBe('The cause: the primary n2 does not accept writes.');
});
