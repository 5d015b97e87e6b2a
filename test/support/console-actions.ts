/** Runs the console's actions: in a page, as a person would, and by the API, as a script would. */
import type { Locator } from 'playwright-core';
import { vi } from 'vitest';
import type { ActionRequest, Order, Preview, Run } from '../../src/console/api/actions.ts';
import type { ErrorReport } from '../../src/system/errors.ts';
import type { TestCluster } from './cluster.ts';

/** An action may copy a member on a busy machine. */
const LONG = { timeout: 150_000 };
const POLL = { ...LONG, interval: 200 };

/**
 * Clicks the main button until the action has started. On a busy machine the cluster may change
 * after a preview, and the page then asks for a new confirmation.
 */
export async function start(panel: Locator): Promise<void> {
  const outcome = panel.locator('.act-outcome');
  // The buttons below an outcome lead away from it.
  const button = panel.locator(':is(.button.main, .button.danger):not(.act-outcome ~ * *)');
  await vi.waitUntil(async () => {
    if ((await outcome.count()) === 0)
      await button.click({ timeout: 5_000 }).catch(() => undefined);
    return (await outcome.count()) === 1;
  }, POLL);
}

/** Starts the action, and returns what the panel says when it has ended. */
export async function carryOut(panel: Locator): Promise<string> {
  await start(panel);
  await panel.getByText(/Done in|Failed after|Step 1 of 2|Partly undone/).waitFor(LONG);
  return panel.innerText();
}

/** A caller with a token. */
export class Script {
  readonly #origin: string;
  readonly #token: string;

  static async open(
    cluster: TestCluster,
    role: 'viewer' | 'operator',
    host = 'h1',
  ): Promise<Script> {
    const name = `${role}-${host}`;
    const { token } = await cluster.must<{ token: string }>(
      'console',
      'token',
      name,
      '--role',
      role,
    );
    const { url } = await cluster.must<{ url: string }>('console', '--host', host);
    return new Script(new URL(url).origin, token);
  }

  private constructor(origin: string, token: string) {
    this.#origin = origin;
    this.#token = token;
  }

  /** With a body, it is a POST. */
  async ask<T>(
    path: string,
    body?: object,
  ): Promise<{ status: number; body: T & Partial<ErrorReport> }> {
    const response = await fetch(`${this.#origin}/api/${path}`, {
      // A busy test may reuse a connection just when the server closes it.
      headers: {
        authorization: `Bearer ${this.#token}`,
        'content-type': 'application/json',
        connection: 'close',
      },
      ...(body && { method: 'POST', body: JSON.stringify(body) }),
    });
    return { status: response.status, body: (await response.json()) as T & Partial<ErrorReport> };
  }

  async preview(request: ActionRequest): Promise<Preview> {
    return (await this.ask<Preview>('actions/preview', request)).body;
  }

  /** Waits until the cluster allows the action. */
  ready(request: ActionRequest): Promise<Preview & { state: 'ready' }> {
    return vi.waitFor(async () => {
      const preview = await this.preview(request);
      if (preview.state !== 'ready') throw new Error(JSON.stringify(preview));
      return preview;
    }, POLL);
  }

  ended({ id }: Pick<Order, 'id'>): Promise<Run> {
    return vi.waitFor(async () => {
      const { body } = await this.ask<{ runs: Run[] }>('actions/runs');
      const run = body.runs.find((one) => one.id === id);
      if (run === undefined || run.state === 'running')
        throw new Error(JSON.stringify(run ?? body));
      return run;
    }, POLL);
  }

  /** Previews the action, confirms it, and waits until it has succeeded. */
  async must(request: ActionRequest): Promise<Preview & { state: 'ready' }> {
    const preview = await this.ready(request);
    const { order, confirmation } = preview;
    const confirm = confirmation.by === 'name' && { confirm: confirmation.name };
    const { status, body } = await this.ask('actions/run', { ...order, ...confirm });
    const error = status === 200 ? (await this.ended(order)).error : body;
    if (error !== null)
      throw new Error(`\`${preview.command}\` has failed: ${JSON.stringify(error)}`);
    return preview;
  }
}
