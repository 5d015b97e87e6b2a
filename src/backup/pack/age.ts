/**
 * Encrypts values in the format of age (age-encryption.org/v1), so that its program can read them.
 * The primitives are OpenSSL's, because age's own package for JavaScript is too slow for backups.
 *
 * Anybody who knows the public key can write an age file, and a file does not know its name. So the
 * header has a second stanza, which age ignores: a MAC of the file's key and name, under the
 * secret key. A forged value, or one that was stored under another name, therefore does not open.
 */
import {
  createCipheriv,
  createDecipheriv,
  createHmac,
  createPrivateKey,
  createPublicKey,
  diffieHellman,
  generateKeyPairSync,
  hkdfSync,
  randomBytes,
  timingSafeEqual,
  type KeyObject,
} from 'node:crypto';

const CIPHER = 'chacha20-poly1305';
const CHUNK = 65_536;
const TAG = 16;
const NONCE = 16;
/** What precedes the 32 bytes of an X25519 key in DER (RFC 8410). */
const PRIVATE_DER = Buffer.from('302e020100300506032b656e04220420', 'hex');
const PUBLIC_DER = Buffer.from('302a300506032b656e032100', 'hex');

const base64 = (bytes: Buffer): string => bytes.toString('base64').replace(/=+$/, '');
const derive = (secret: Uint8Array, salt: Uint8Array | string, purpose: string): Buffer =>
  Buffer.from(hkdfSync('sha256', secret, salt, purpose, 32));
const rawOf = (key: KeyObject): Buffer =>
  key.export({ type: 'spki', format: 'der' }).subarray(PUBLIC_DER.length);

const stanzaOf = (share: Buffer, wrapped: Buffer): string =>
  `age-encryption.org/v1\n-> X25519 ${base64(share)}\n${base64(wrapped)}\n`;
const STANZA = /^age-encryption\.org\/v1\n-> X25519 ([\w+/]{43})\n([\w+/]{43})\n/;

export const isEncrypted = (value: Buffer): boolean =>
  STANZA.test(value.toString('latin1', 0, 200));

export class Age {
  readonly #private: KeyObject;
  readonly #public: KeyObject;
  readonly #recipient: Buffer;
  readonly #nameKey: Buffer;

  constructor(secret: Uint8Array) {
    const key = Buffer.concat([PRIVATE_DER, secret]);
    this.#private = createPrivateKey({ key, type: 'pkcs8', format: 'der' });
    this.#public = createPublicKey(this.#private);
    this.#recipient = rawOf(this.#public);
    this.#nameKey = derive(secret, '', 'pgorbit name');
  }

  /** The result has an ArrayBuffer of its own. */
  encrypt(name: string, plain: Uint8Array): Buffer<ArrayBuffer> {
    const fileKey = randomBytes(16);
    const { privateKey, publicKey } = generateKeyPairSync('x25519');
    const share = rawOf(publicKey);
    const wrapped = Buffer.alloc(fileKey.length + TAG);
    const shared = diffieHellman({ privateKey, publicKey: this.#public });
    encryptChunk(this.#wrapKey(shared, share), Buffer.alloc(12), fileKey, wrapped, 0);
    const header = this.#header(stanzaOf(share, wrapped), fileKey, name);
    const nonce = randomBytes(NONCE);
    const chunks = Math.max(1, Math.ceil(plain.length / CHUNK));
    const sealed = Buffer.allocUnsafeSlow(header.length + NONCE + plain.length + chunks * TAG);
    let at = header.copy(sealed) + nonce.copy(sealed, header.length);
    const key = derive(fileKey, nonce, 'payload');
    for (let i = 0; i < chunks; i++) {
      const chunk = plain.subarray(i * CHUNK, (i + 1) * CHUNK);
      at = encryptChunk(key, nonceOf(i, chunks), chunk, sealed, at);
    }
    return sealed;
  }

  /**
   * Returns null unless `sealed` is exactly what encrypt() returned with this key and name. The
   * result overwrites `sealed`.
   */
  decrypt(name: string, sealed: Buffer): Buffer | null {
    try {
      const [stanza, text, wrapped] = STANZA.exec(sealed.toString('latin1', 0, 200))!;
      const share = Buffer.from(text!, 'base64');
      const der = Buffer.concat([PUBLIC_DER, share]);
      const publicKey = createPublicKey({ key: der, type: 'spki', format: 'der' });
      const wrapKey = this.#wrapKey(diffieHellman({ privateKey: this.#private, publicKey }), share);
      const fileKey = decryptChunk(wrapKey, Buffer.alloc(12), Buffer.from(wrapped!, 'base64'));
      const header = this.#header(stanza, fileKey, name);
      if (!timingSafeEqual(header, sealed.subarray(0, header.length))) return null;
      const key = derive(fileKey, sealed.subarray(header.length, header.length + NONCE), 'payload');
      const payload = sealed.subarray(header.length + NONCE);
      const step = CHUNK + TAG;
      const chunks = Math.max(1, Math.ceil(payload.length / step));
      let at = 0;
      for (let i = 0; i < chunks; i++) {
        const chunk = payload.subarray(i * step, (i + 1) * step);
        at += decryptChunk(key, nonceOf(i, chunks), chunk).copy(sealed, at);
      }
      return sealed.subarray(0, at);
    } catch {
      // A part is missing or has the wrong size, or a tag does not match.
      return null;
    }
  }

  #wrapKey(shared: Buffer, share: Buffer): Buffer {
    return derive(shared, Buffer.concat([share, this.#recipient]), 'age-encryption.org/v1/X25519');
  }

  #header(stanza: string, fileKey: Buffer, name: string): Buffer {
    const proof = createHmac('sha256', this.#nameKey).update(fileKey).update(name).digest();
    const text = `${stanza}-> pgorbit\n${base64(proof)}\n---`;
    const mac = createHmac('sha256', derive(fileKey, '', 'header')).update(text);
    return Buffer.from(`${text} ${base64(mac.digest())}\n`);
  }
}

/** The number of the chunk, and whether it is the last one. */
function nonceOf(index: number, chunks: number): Buffer {
  const nonce = Buffer.alloc(12);
  nonce.writeUInt32BE(index, 7);
  nonce[11] = index === chunks - 1 ? 1 : 0;
  return nonce;
}

/** Writes the chunk and its tag to `to` at `at`, and returns where they end. */
function encryptChunk(
  key: Buffer,
  nonce: Buffer,
  plain: Uint8Array,
  to: Buffer,
  at: number,
): number {
  const cipher = createCipheriv(CIPHER, key, nonce, { authTagLength: TAG });
  const end = at + cipher.update(plain).copy(to, at);
  cipher.final();
  return end + cipher.getAuthTag().copy(to, end);
}

function decryptChunk(key: Buffer, nonce: Buffer, sealed: Buffer): Buffer {
  const cipher = createDecipheriv(CIPHER, key, nonce, { authTagLength: TAG });
  cipher.setAuthTag(sealed.subarray(-TAG));
  const plain = cipher.update(sealed.subarray(0, -TAG));
  cipher.final();
  return plain;
}
