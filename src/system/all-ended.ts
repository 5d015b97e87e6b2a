/**
 * Like Promise.all(), but an error is thrown only after all promises have settled. Otherwise the
 * remaining work would run concurrently with the caller's retry, and could overwrite its results.
 */
export async function allEnded<const T extends readonly unknown[]>(
  work: T,
): Promise<{ -readonly [I in keyof T]: Awaited<T[I]> }> {
  try {
    return await Promise.all(work);
  } catch {
    await Promise.allSettled(work);
    return Promise.all(work);
  }
}
