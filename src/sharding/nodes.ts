/** What all parts of a coordinator share: the name of the gtm, and the errors of working on several nodes. */
import { PgorbitError } from '../system/errors.ts';
import { UpstreamError } from '../wire/client.ts';
import { ClientError } from '../wire/server.ts';

/** The name of the gtm among the nodes. */
export const GTM = 'gtm';

export const notSupported = (text: string, hint?: string): ClientError =>
  new ClientError('0A000', text, hint === undefined ? {} : { hint });

/** Whether a server has stopped or cannot be reached. */
export const isConnectionLost = (error: unknown): boolean =>
  error instanceof PgorbitError &&
  (error.code === 'host-unreachable' ||
    (error instanceof UpstreamError && error.state.startsWith('57P0')));

/** An error after which the client can run the transaction again. */
export const rolledBack = (): ClientError =>
  new ClientError('40001', 'the transaction was rolled back because a server has stopped');

export const unavailable = (node: string): ClientError =>
  new ClientError('57P03', `datanode "${node}" is not available`, {
    hint: '"pgorbit status" shows why it has no primary.',
  });

/**
 * Like Promise.all(), but waits for all nodes before it throws the first error. Otherwise a slow
 * node could get its statement after the transaction has been rolled back, and commit it.
 */
export async function onAll<T extends readonly unknown[] | []>(
  work: T,
): Promise<{ -readonly [K in keyof T]: Awaited<T[K]> }> {
  try {
    return await Promise.all(work);
  } catch (error) {
    await Promise.allSettled(work);
    throw error;
  }
}

export function unknownIfLost(error: unknown): never {
  if (!isConnectionLost(error)) throw error;
  throw new ClientError('08007', 'a server stopped before it confirmed the commit', {
    detail: 'The transaction may have been committed.',
  });
}
