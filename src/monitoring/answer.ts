/** The answer to a request on a monitoring port. No request changes anything. */
import { CHECKS } from './checks/checks.ts';
import { DOCUMENTS, patroni } from './checks/documents.ts';
import type { View } from './checks/view.ts';

export interface Answer {
  status: number;
  type: string;
  body: string;
}

export interface Served {
  /** The member whose port it is; null for the port of the host's metrics. */
  view: View | null;
  /** Resolves to null if the agent does not answer. */
  metrics: () => Promise<string | null>;
}

export const METHODS = ['GET', 'HEAD', 'OPTIONS'];

const text = (status: number, line: string): Answer => ({
  status,
  type: 'text/plain; charset=utf-8',
  body: `${line}\n`,
});
const json = (status: number, value: object): Answer => ({
  status,
  type: 'application/json',
  body: JSON.stringify(value),
});

/** A check is answered at once, so that no lease can end between the decision and the answer. */
export function answer(method: string, url: string, served: Served): Answer | Promise<Answer> {
  if (!METHODS.includes(method))
    return text(405, 'This port changes nothing. Use the command pgorbit, or its console.');
  const [, written = '', query = ''] = /^([^?]*)\??(.*)$/s.exec(url)!;
  if (!written.startsWith('/') || /(?:\.|%2e){2}/i.test(written))
    return text(400, 'The path is not valid.');
  const path = written.length > 1 ? written.replace(/\/$/, '') : written;
  if (path === '/metrics')
    return served
      .metrics()
      .then((body) =>
        body === null
          ? text(503, 'The agent does not answer.')
          : { status: 200, type: 'text/plain; version=0.0.4; charset=utf-8', body },
      );
  const { view } = served;
  if (view === null) return text(404, 'This port has only /metrics.');
  const document = DOCUMENTS.get(path);
  if (document !== undefined) return json(200, document(view));
  // As in Patroni, an unknown path is a check that fails.
  const passes = CHECKS.get(path)?.(view, new URLSearchParams(query)) === true;
  return json(passes ? 200 : 503, patroni(view));
}
