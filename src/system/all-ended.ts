/**
 * Like Promise.all(), but if one fails, its error is thrown only when the others have ended as well.
 * Otherwise they would continue beside the next attempt, and could overwrite what it has written.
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
