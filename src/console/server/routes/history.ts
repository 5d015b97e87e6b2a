/** The day of measurements. See api/history.ts. */
import * as z from 'zod';
import { DAY_MS, HOUR_MS, POINT_MS } from '../../../model/history.ts';
import { PgorbitError } from '../../../system/errors.ts';
import { SerialQueue } from '../../../system/serial-queue.ts';
import { STEPS_AT_MOST, type History } from '../../api/history.ts';
import { collect, type Source } from '../history/collect.ts';
import { downsample } from '../history/downsample.ts';
import { route } from '../route.ts';

const LIMITS = { connectMs: 1_500, timeoutMs: 4_000 };

const ms = z
  .string()
  .regex(/^\d{1,15}$/, 'expected a whole number of milliseconds')
  .optional();

/** Requests take turns, so that many of them can't keep the agents busy. */
const requests = new SerialQueue();

export const history = route({
  method: 'GET',
  path: '/api/history',
  role: 'viewer',
  request: z.object({
    group: z.string().min(1),
    member: z.string().optional(),
    from: ms,
    to: ms,
    spanMs: ms,
    stepMs: ms,
  }),
  handle({ cluster, control: { signal }, serving }, request): Promise<History> {
    const now = Date.now();
    const stepMs = Number(request.stepMs ?? POINT_MS);
    const to = Number(request.to ?? now);
    const start = Math.max(0, Number(request.from ?? to - Number(request.spanMs ?? HOUR_MS)));
    const from = start - (start % stepMs);
    const steps = Math.ceil((to - from) / stepMs);
    if (
      stepMs % POINT_MS !== 0 ||
      !(steps > 0 && steps <= STEPS_AT_MOST) ||
      to - from > DAY_MS + HOUR_MS
    )
      throw new PgorbitError('usage', 'the range of the measurements is not valid', {
        hint: `it may be up to a day long, and have up to ${STEPS_AT_MOST} steps; stepMs is a multiple of ${POINT_MS}`,
      });
    const hosts = new Set([serving.host, ...serving.state().consoles.map(({ host }) => host)]);
    const sources = [...hosts].map((host): Source => async (time) => {
      const wish = { from: String(time) };
      return (await cluster.callHost(host, 'GET /v1/history', wish, { signal, ...LIMITS })).lines;
    });
    const { group, member } = request;
    return requests.run(() =>
      downsample(collect(sources, { from, to, now }), { group, member, from, stepMs, steps, now }),
    );
  },
});
