import { request, type RequestOptions } from 'node:https';

/** Sends a request without RpcClient. Returns `status N`, or the code of the connection's error. */
export const rawCall = (options: RequestOptions, body?: string): Promise<string> =>
  new Promise((resolve) => {
    const usual = { host: '127.0.0.1', path: '/v1/ping', rejectUnauthorized: false, agent: false };
    request({ ...usual, ...options }, (response) => {
      response.on('error', () => {}).resume();
      resolve(`status ${response.statusCode}`);
    })
      .on('error', (error: NodeJS.ErrnoException) => resolve(error.code ?? error.message))
      .end(body);
  });
