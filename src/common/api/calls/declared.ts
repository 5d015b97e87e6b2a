/** The calls about the roles and databases of the manifest. A change creates and repairs them. */
import * as z from 'zod';
import { declaredReport } from '../../../model/declared.ts';
import { givenPassword } from '../../../model/requests.ts';
import { clusterSpec } from '../../../model/spec.ts';
import { call, CHANGE_FORWARD_MS, modelled } from '../define.ts';

export const compare = call({
  name: 'POST /v1/declared',
  summary: 'Compares the declared roles and databases with the servers, and changes nothing',
  leader: true,
  forwardMs: CHANGE_FORWARD_MS,
  request: z.object({
    spec: modelled(clusterSpec).exactOptional().describe('default: the one in force'),
    passwords: z.array(givenPassword).exactOptional(),
    last: z
      .boolean()
      .exactOptional()
      .describe('the last periodic comparison with the manifest in force, without statements'),
  }),
  answer: z.object({
    groups: z.array(modelled(declaredReport)),
    ageMs: z.int().exactOptional().describe('with `last`: the time since that comparison began'),
  }),
});

export const rolePassword = call({
  name: 'POST /v1/role/password',
  summary: "Sets and stores the password of an application's role",
  leader: true,
  forwardMs: CHANGE_FORWARD_MS,
  request: givenPassword,
  answer: z.object({ changed: z.boolean() }),
});
