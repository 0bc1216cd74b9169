/** Encrypts the secrets that must be stored in a recoverable form, with AES-256-GCM and the keys of `auth.encryptionKeys`. */

import { createCipheriv, createDecipheriv, hkdfSync, randomBytes } from 'node:crypto';
import { readFileSync } from 'node:fs';
import type { StoredSecret } from '../model/access/access.ts';
import { Refusal } from '../model/refusal.ts';
import { type AuthSettings, checkEncryptionKeys, NO_ENCRYPTION } from './auth.ts';
import { splitList } from './parsers.ts';

const CIPHER = 'aes-256-gcm';
const NONCE_BYTES = 12;
const TAG_BYTES = 16;

/** A stored secret cannot be decrypted. Clients may retry, because another node may have the key. */
export class MissingKey extends Refusal {
  override readonly name = 'MissingKey';

  constructor(message: string) {
    super('UNAVAILABLE', message);
  }
}

const derive = (text: string, purpose: string, bytes: number): Buffer =>
  Buffer.from(hkdfSync('sha256', text, 'callboard', purpose, bytes));

const keyrings = new WeakMap<AuthSettings, Keyring>();

/**
 * Reads the keys once, because their file may be edited for the next start.
 * @throws if the file is unusable.
 */
export function keyringOf(settings: AuthSettings): Keyring {
  const keyring = keyrings.get(settings) ?? readKeyring(settings);
  keyrings.set(settings, keyring);
  return keyring;
}

/** Stored secrets may be encrypted under the keys that this reading gives, even for invalid text, so it must not change. */
function decodeKeyFile(bytes: Uint8Array): string {
  const [first, second, third, fourth] = bytes;
  const isLittle = (first === 0xff && second === 0xfe) || (second === 0 && fourth === 0);
  const isBig = (first === 0xfe && second === 0xff) || (first === 0 && third === 0);
  if (!isLittle && !isBig) return new TextDecoder().decode(bytes);
  const encoding = isLittle ? 'utf-16le' : 'utf-16be';
  try {
    return new TextDecoder(encoding, { fatal: true }).decode(bytes).replaceAll('\0', '\ufffd');
  } catch {
    return new TextDecoder(encoding).decode(bytes);
  }
}

function readKeyring(settings: AuthSettings): Keyring {
  const file = settings['auth.encryptionKeysFile'];
  if (file === '') return new Keyring(splitList(settings['auth.encryptionKeys']));
  let bytes: Buffer;
  try {
    bytes = readFileSync(file);
  } catch (error) {
    throw new Error(`auth.encryptionKeysFile: ${file} cannot be read (${(error as NodeJS.ErrnoException).code})`);
  }
  const keysIn = (text: string): string[] => text.split(/[\s,]+/).filter(Boolean);
  const [decoded, asUtf8] = [keysIn(decodeKeyFile(bytes)), keysIn(bytes.toString())];
  // 0.2.0 read every file as UTF-8, and secrets may be stored under the keys that it saw.
  const earlier = checkEncryptionKeys(asUtf8) === null ? asUtf8 : [];
  const isOneReading = Buffer.from(decoded.join()).equals(Buffer.from(earlier.join()));
  const keys = isOneReading ? decoded : [...earlier, ...decoded];
  const problem = keys.length === 0 ? 'holds no key' : checkEncryptionKeys(keys);
  if (problem !== null) throw new Error(`auth.encryptionKeysFile: ${file} ${problem}`);
  return new Keyring(keys);
}

/** None if the file is unusable, which is reported where a key is needed. */
export function readableKeyIds(settings: AuthSettings): string[] {
  try {
    return keyringOf(settings).keyIds;
  } catch {
    return [];
  }
}

export class Keyring {
  readonly #keys = new Map<string, Buffer>();
  /** The id of the key that encrypts, or null if secrets are stored as they are. */
  readonly #currentId: string | null = null;

  /** The first key encrypts, and all of them decrypt. */
  constructor(keys: readonly string[]) {
    for (const [index, text] of keys.entries()) {
      if (text === NO_ENCRYPTION) continue;
      const keyId = derive(text, 'key id', 4).toString('hex');
      this.#keys.set(keyId, derive(text, 'stored secrets', 32));
      if (index === 0) this.#currentId = keyId;
    }
  }

  get keyIds(): string[] {
    return [...this.#keys.keys()];
  }

  get encrypts(): boolean {
    return this.#currentId !== null;
  }

  /** Whether {@link seal} would use the same key. */
  isCurrent(stored: StoredSecret): boolean {
    return (typeof stored === 'string' ? null : stored.keyId) === this.#currentId;
  }

  /** @param document the key of the secret's document. The result cannot be decrypted as part of another. */
  seal(secret: string, document: string): StoredSecret {
    const keyId = this.#currentId;
    if (keyId === null) return secret;
    const nonce = randomBytes(NONCE_BYTES);
    const cipher = createCipheriv(CIPHER, this.#keys.get(keyId) as Buffer, nonce).setAAD(Buffer.from(document));
    const bytes = Buffer.concat([nonce, cipher.update(secret), cipher.final(), cipher.getAuthTag()]);
    return { keyId, encrypted: bytes.toString('base64') };
  }

  /** @throws MissingKey */
  open(stored: StoredSecret, document: string): string {
    if (typeof stored === 'string') return stored;
    const key = this.#keys.get(stored.keyId);
    if (key === undefined) {
      const given = this.#keys.size === 0 ? 'no key' : `only ${[...this.#keys.keys()].join(', ')}`;
      throw new MissingKey(
        `stored secrets are encrypted with the key ${stored.keyId}, but this node has ${given}; add that key to auth.encryptionKeys or auth.encryptionKeysFile`,
      );
    }
    const bytes = Buffer.from(stored.encrypted, 'base64');
    try {
      const decipher = createDecipheriv(CIPHER, key, bytes.subarray(0, NONCE_BYTES), { authTagLength: TAG_BYTES });
      decipher.setAAD(Buffer.from(document)).setAuthTag(bytes.subarray(-TAG_BYTES));
      return Buffer.concat([decipher.update(bytes.subarray(NONCE_BYTES, -TAG_BYTES)), decipher.final()]).toString();
    } catch {
      throw new MissingKey(`the stored secret ${document} was altered and cannot be decrypted`);
    }
  }
}
