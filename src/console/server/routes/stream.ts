/** The state of the cluster: as a stream for the page, and as a document for scripts. */
import * as z from 'zod';
import { readStatus } from '../../../control/observe/status.ts';
import { callerOf } from '../callers.ts';
import { message } from '../feed.ts';
import { route } from '../route.ts';

/** A stream is closed if this many bytes wait for its reader. The page then opens a new one. */
const UNREAD_BYTES = 2 * 1024 * 1024;

export const stream = route({
  method: 'GET',
  path: '/api/stream',
  role: 'viewer',
  request: z.object({}),
  async handle({ serving, feed, control, http: { request, response } }) {
    if (control.signal.aborted) return {};
    const closed = new Promise((resolve) => response.once('close', resolve));
    response.writeHead(200, { 'content-type': 'text/event-stream' }).flushHeaders();
    const unsubscribe = feed.subscribe((text) => {
      if (response.writableEnded) return;
      if (callerOf(request.headers, serving, serving.state(), Date.now()) === null)
        response.end(message('end', {}));
      else if (response.writableLength > UNREAD_BYTES) response.destroy();
      else response.write(text);
    });
    await closed;
    unsubscribe();
    return {};
  },
});

export const status = route({
  method: 'GET',
  path: '/api/status',
  role: 'viewer',
  request: z.object({}),
  handle: ({ control, cluster }) => readStatus(control, cluster),
});
