/**
 * Names and encrypts the objects of a target. See docs/contributing/backups.md.
 *
 * If the operator supplies an encryption key, scrypt and HMAC-SHA-256 derive two keys from it: one for the objects'
 * names and one for their contents. The `HASH` in an object's name is then the HMAC of the object's content, so equal
 * contents still get equal names and can be shared.
 *
 * An encrypted object consists of the AES-256-GCM ciphertext and tag. Each object has a key of its own, which is
 * derived from the key for contents and from `HASH`. Since no key encrypts two different contents, the nonce is always
 * zero and is not stored.
 *
 * The manifest is encrypted in the same way, but its name has no `HASH`. It is therefore stored as JSON, in which
 * `hash` is the HMAC of the plain manifest, and `encrypted` is the ciphertext and tag in Base64. The field `keyId` is a
 * fingerprint of the operator's key, by which a command tells a wrong key from a damaged backup.
 */
import { createCipheriv, createDecipheriv, createHash, createHmac, scryptSync } from 'node:crypto';

export const KEY_CHARS_MIN = 32;
const ALGORITHM = 'aes-256-gcm';
const TAG_BYTES = 16;
/** Each content has a key of its own, so one nonce serves all. */
const NONCE = Buffer.alloc(12);

export interface Cipher {
  /** Null without encryption. */
  readonly keyId: string | null;
  /** How much longer an object is in the target. */
  readonly addedBytes: number;
  hash(content: Uint8Array): string;
  /** @param hash that of the content. */
  seal(content: Uint8Array, hash: string): Uint8Array;
  /** Null if the bytes are not those that `seal` gave for this hash. */
  open(stored: Buffer, hash: string): Buffer | null;
}

export const sha256 = (bytes: Uint8Array | string): string => createHash('sha256').update(bytes).digest('hex');

export const PLAIN: Cipher = {
  keyId: null,
  addedBytes: 0,
  hash: sha256,
  seal: (content) => content,
  open: (stored, hash) => (sha256(stored) === hash ? stored : null),
};

const hmac = (key: Buffer, data: Uint8Array | string): Buffer => createHmac('sha256', key).update(data).digest();

/** Equal contents give equal objects, which backups can share. Without the key, a name reveals nothing of its content. */
export function cipherOf(secret: string): Cipher {
  const root = scryptSync(secret, 'callboard backup', 32);
  const [names, contents] = [hmac(root, 'names'), hmac(root, 'contents')];
  return {
    keyId: hmac(root, 'key id').toString('hex', 0, 4),
    addedBytes: TAG_BYTES,
    hash: (content) => hmac(names, content).toString('hex'),
    seal(content, hash) {
      const cipher = createCipheriv(ALGORITHM, hmac(contents, hash), NONCE);
      return Buffer.concat([cipher.update(content), cipher.final(), cipher.getAuthTag()]);
    },
    open(stored, hash) {
      try {
        const decipher = createDecipheriv(ALGORITHM, hmac(contents, hash), NONCE, { authTagLength: TAG_BYTES });
        decipher.setAuthTag(stored.subarray(-TAG_BYTES));
        return Buffer.concat([decipher.update(stored.subarray(0, -TAG_BYTES)), decipher.final()]);
      } catch {
        return null;
      }
    },
  };
}
