/** Decodes the text files that users write. Bytes that are not valid are refused, never replaced. */
import { isUtf8 } from 'node:buffer';
import { type ErrorCode, PgorbitError } from './errors.ts';

export interface DecodedText {
  /** Without a byte order mark. */
  text: string;
  /** Encodes a text as the original was encoded. */
  encode(text: string): Buffer;
}

const MARK = '\uFEFF';
const ENCODINGS: Readonly<Record<string, (text: string) => Buffer>> = {
  'utf-8': (text) => Buffer.from(text, 'utf8'),
  'utf-16le': (text) => Buffer.from(text, 'utf16le'),
  'utf-16be': (text) => Buffer.from(text, 'utf16le').swap16(),
};

/**
 * Decodes UTF-8, or UTF-16 with a byte order mark. Throws `code` for anything else.
 * @param name what the bytes are called in a message
 */
export function decodeText(bytes: Buffer, name: string, code: ErrorCode): DecodedText {
  const refuse = (cause: string, from: string): PgorbitError =>
    new PgorbitError(code, `${name} ${cause}`, {
      hint: `save it as UTF-8, for example with \`iconv -f ${from} -t UTF-8\``,
    });
  const marked = Object.entries(ENCODINGS).find(([, write]) =>
    write(MARK).every((byte, i) => bytes[i] === byte),
  );
  const [encoding, write] = marked ?? ['utf-8', ENCODINGS['utf-8']!];
  if (encoding === 'utf-8' ? bytes.includes(0) : bytes[2] === 0 && bytes[3] === 0)
    throw refuse(
      'contains zero bytes: it is binary, UTF-32, or UTF-16 without a byte order mark',
      'UTF-16LE',
    );
  let text: string;
  try {
    text = new TextDecoder(encoding, { fatal: true }).decode(bytes);
  } catch {
    if (encoding !== 'utf-8') throw refuse('is not valid UTF-16', 'UTF-16');
    const lines = bytes.toString('latin1').split(/\r\n?|\n/);
    const line = lines.findIndex((one) => !isUtf8(Buffer.from(one, 'latin1'))) + 1;
    throw refuse(`is not valid UTF-8 in line ${line}`, 'LATIN1');
  }
  return { text, encode: (other) => write(marked === undefined ? other : MARK + other) };
}
