/** Answers the calls of common/api/calls/images.ts. */
import { PgorbitError } from '../../../system/errors.ts';
import type { Handlers } from '../handler.ts';

export const IMAGES_HANDLERS = {
  'POST /v1/images/look': (agent, owner, { caller }) => agent.images.look(caller, owner),

  'POST /v1/images': async (agent, request, { caller, localAddress }) => {
    if (localAddress === undefined) throw new PgorbitError('usage', 'this call needs a connection');
    return agent.images.serve(caller, request, localAddress);
  },

  'POST /v1/stored-volume/usage': async ({ volumes }, { volume, fresh }) => ({
    status: fresh ? await volumes.itemize(volume) : volumes.measured(volume),
  }),

  'POST /v1/stored-volume/check': ({ volumes }, { volume }) => volumes.check(volume),

  'POST /v1/stored-volume/grow': ({ volumes }, { volume, size }) => volumes.grow(volume, size),
} satisfies Partial<Handlers>;
