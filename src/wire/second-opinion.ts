/**
 * A lock on a catalog of the database postgres stops pgorbit's sessions there, although clients of
 * the other databases can work. So a question that gets no answer is also asked in template1.
 */

/** How long a question waits for the database postgres alone. */
const DELAY_MS = 1_000;

/** The server ends a statement whose client has given it up, also one that waits for a lock. */
export const ENDS_WITH_CLIENT = 'client_connection_check_interval=1000';

export class SecondOpinion {
  readonly #isSilence: (error: unknown) => boolean;
  /** Whether template1 has answered instead of postgres. Both are then asked at once. */
  #isLocked = false;

  /** @param isSilence whether an error means that the server has not answered */
  constructor(isSilence: (error: unknown) => boolean) {
    this.#isSilence = isSilence;
  }

  /**
   * Returns the first answer. A server that hangs fails as soon as it would without template1.
   * @param inTemplate1 must not keep its connection, which would make CREATE DATABASE fail
   * @throws the error of `inPostgres`
   */
  ask<T>(inPostgres: () => Promise<T>, inTemplate1: () => Promise<T>): Promise<T> {
    return new Promise((resolve, reject) => {
      let isOpen = true;
      const answer = (value: T, isLocked: boolean): void => {
        if (isOpen) this.#isLocked = isLocked;
        isOpen = false;
        resolve(value);
      };
      const askSecond = (): Promise<void> =>
        inTemplate1().then(
          (value) => answer(value, true),
          () => undefined,
        );
      const early = this.#isLocked ? askSecond() : undefined;
      const timer = early ? undefined : setTimeout(askSecond, DELAY_MS);
      inPostgres()
        .finally(() => clearTimeout(timer))
        .then(
          (value) => answer(value, false),
          async (error: unknown) => {
            if (this.#isSilence(error)) await early;
            if (isOpen) this.#isLocked = false;
            isOpen = false;
            reject(error);
          },
        );
    });
  }
}
