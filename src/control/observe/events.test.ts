import { expect, it, describe } from 'vitest';
import { PgorbitError } from '../../system/errors.ts';
import { EventReader, mergeEvents } from './events.ts';

describe('events', () => {
  it('of an agent that answers late begin at the given time', async () => {
    const events = ['2020-01-01T00:00:00.000Z', '2020-01-03T00:00:00.000Z'].map((time) => ({
      time,
    }));
    let calls = 0;
    const callHost = async () => {
      if ((calls += 1) === 1) throw new PgorbitError('agent-unreachable', 'not started yet');
      return { sequence: 2, events };
    };
    const reader = new EventReader({ hosts: ['h1'], callHost } as never, new Date('2020-01-02'));
    expect([await reader.next(), reader.silent]).toEqual([[], ['h1']]);
    expect([await reader.next(), reader.silent]).toEqual([[events[1]], []]);
  });

  it('are read beyond the first answer, and copies count once', async () => {
    const all = Array.from({ length: 1500 }, (_, i) => ({
      time: '2020-01-01',
      host: '',
      id: `${i}`,
    }));
    const callHost = async (_: string, __: string, { after }: { after: string }) => ({
      events: all.slice(+after, +after + 1000),
      sequence: Math.min(all.length, +after + 1000),
    });
    const hosts = ['h1', 'h2'];
    const reader = new EventReader({ hosts, callHost } as never);
    expect(await reader.next()).toHaveLength(1500);
    hosts.push('h3');
    expect(await reader.next()).toEqual([]);
  });

  it('of several hosts are merged in order of time', () => {
    const event = (time: string, host: string, sequence: number) => ({
      time: `2020-01-0${time}`,
      host,
      sequence,
      group: null,
      member: null,
      level: 'info' as const,
      kind: 'promoted' as const,
      message: '',
      operation: null,
    });
    const merged = mergeEvents([
      [event('2', 'h1', 1), event('3', 'h1', 2)],
      [event('2', 'h0', 9), event('1', 'h2', 5)],
    ]);
    expect(merged.map((one) => one.time.at(-1) + one.host)).toEqual(['1h2', '2h0', '2h1', '3h1']);
  });

  describe('from a wrong clock', () => {
    const HOUR = 3_600_000;
    /** @param logged for each event, how many minutes ago it happened, and the clock's error in hours */
    const read = async (aheadHours: number, logged: number[][], sinceMinutes?: number) => {
      const now = Date.now();
      const callHost = async (host: string) => ({
        sequence: 1,
        now: now + (host === 'h1' ? aheadHours * HOUR : 0),
        events: (host === 'h1' ? logged : [[40], [20], [2]]).map(([ago, error = 0], sequence) => ({
          host,
          sequence,
          time: new Date(now - ago! * 60_000 + error * HOUR).toISOString(),
          message: ago,
        })),
      });
      const since = sinceMinutes === undefined ? undefined : new Date(now - sinceMinutes * 60_000);
      const reader = new EventReader({ hosts: ['h1', 'h2'], callHost } as never, since);
      return (await reader.next()).map(({ message }) => message).join();
    };

    it.each([8, -8])('keep their place while it is off by %i hours', async (error) => {
      const logged = [[50], [30, error], [1, error]];
      expect(await read(error, logged)).toBe('50,40,30,20,2,1');
      expect(await read(error, logged, 10)).toBe('2,1');
    });

    it.each([8, -8])('follow their predecessor once %i hours are corrected', async (error) => {
      const logged = [[35], [30, error], [25, error], [1]];
      expect(await read(0, logged)).toBe('40,35,30,25,20,2,1');
      expect(await read(0, logged.slice(0, 3), 10)).toBe('2');
    });
  });
});
