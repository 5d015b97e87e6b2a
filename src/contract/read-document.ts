import { readText } from '../system/durable.ts';
import { decodeText, type Format } from './format.ts';

/** Reads and decodes a file. Null if it does not exist. Throws the errors of decodeText(). */
export async function readDocument<T>(of: Format<T>, file: string): Promise<T | null> {
  const text = await readText(file);
  return text === null ? null : decodeText(of, text, file);
}
