/** The OpenAPI document of the calls on which scripts and consoles may rely. */
import * as z from 'zod';

import { PUBLIC_CALLS } from '../../../contract/public-calls.ts';
import { CALLS } from '../calls.ts';

const error = z.object({
  code: z.string().describe('a stable word: docs/errors.md explains each'),
  message: z.string(),
  hint: z.string().exactOptional(),
});

/** The OpenAPI document, as JSON text. A test compares `schema/openapi.json` with it. */
export function openApi(): string {
  const json = (schema: z.core.$ZodType): Record<string, unknown> => {
    const { $schema: _, ...rest } = z.toJSONSchema(schema, { unrepresentable: 'any' });
    return rest;
  };
  const content = (schema: z.core.$ZodType) => ({
    content: { 'application/json': { schema: json(schema) } },
  });
  const paths: Record<string, object> = {};
  for (const { name, summary, request, answer } of CALLS) {
    const since = PUBLIC_CALLS[name];
    if (since === undefined) continue;
    const [method = '', path = ''] = name.split(' ');
    const { properties = {}, required = [] } = json(request) as z.core.JSONSchema.ObjectSchema;
    const query = Object.entries(properties).map(([parameter, schema]) => ({
      name: parameter,
      in: 'query',
      required: required.includes(parameter),
      schema,
    }));
    const operationOf = {
      summary,
      'x-since': since,
      ...(method === 'GET'
        ? { parameters: query }
        : { requestBody: { required: true, ...content(request) } }),
      responses: {
        200: { description: 'done', ...content(answer) },
        default: { description: 'refused or failed', ...content(error) },
      },
    };
    paths[path] = { ...paths[path], [method.toLowerCase()]: operationOf };
  }
  const info = { title: 'pgorbit agent', version: 'v1' };
  return `${JSON.stringify({ openapi: '3.1.0', info, paths }, null, 2)}\n`;
}
