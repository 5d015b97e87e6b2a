/**
 * Removes everything that a test or benchmark has created outside of its process, even after
 * Ctrl-C. Code that creates a resource registers a function that removes it.
 */

type Undo = () => Promise<void>;

const pending: Undo[] = [];
let listening = false;

/**
 * Registers `undo`. The returned function runs it once and removes the registration. Errors are
 * passed to the caller.
 */
export function cleanUpWith(undo: Undo): Undo {
  listen();
  pending.push(undo);
  return async () => {
    const at = pending.indexOf(undo);
    if (at === -1) return;
    pending.splice(at, 1);
    await undo();
  };
}

/**
 * Runs all registered functions, the last one first. Errors are printed and do not stop the others.
 */
export async function cleanUpAll(): Promise<void> {
  for (let undo = pending.pop(); undo !== undefined; undo = pending.pop()) {
    try {
      await undo();
    } catch (error) {
      console.error(`cleanup failed: ${(error as Error).message}`);
    }
  }
}

function listen(): void {
  if (listening) return;
  listening = true;
  for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP'] as const) {
    process.once(signal, () => {
      console.error(`\n${signal}: cleaning up`);
      void cleanUpAll().then(() => process.exit(130));
    });
  }
}
