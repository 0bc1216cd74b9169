/** The password hashes of other brokers, with which imported accounts keep their passwords. */

export type ForeignHash = { readonly salt: Uint8Array; readonly hash: Uint8Array } & (
  | { readonly type: 'sha512' }
  /** RabbitMQ puts the salt first. */
  | { readonly type: 'rabbitmq'; readonly digest: string }
  | { readonly type: 'pbkdf2'; readonly iterations: number }
  | { readonly type: 'argon2id'; readonly memoryKib: number; readonly passes: number; readonly parallelism: number }
);

export const FOREIGN_HASH_RULE =
  "a password hash must be RabbitMQ's (SHA-256, SHA-512 or MD5), or in one of the formats of mosquitto_passwd ($6$, $7$ with at most 1,000,000 iterations, or $argon2id$ with at most 64 MiB and 10 passes)";

const FORMAT =
  /^\$(6|7\$(\d{1,7})|argon2id\$v=19\$m=(\d{1,6}),t=(\d\d?),p=([1-8]))\$([A-Za-z\d+/]{11,172})=*\$([A-Za-z\d+/]{22,172})=*$/;
const SHA512_BYTES = 64;

const bytesOf = (base64: string): Uint8Array => Uint8Array.from(atob(base64), (char) => char.charCodeAt(0));
const within = (value: number, least: number, most: number): boolean => value >= least && value <= most;

const RABBIT_SALT_BYTES = 4;
const RABBIT_DIGEST_BYTES: Readonly<Record<string, number>> = { md5: 16, sha256: 32, sha512: 64 };

/** `$rabbitmq-DIGEST$` and the `password_hash` of a definitions file. */
function parseRabbitHash(text: string): ForeignHash | null {
  const [, digest = '', encoded = ''] = /^\$rabbitmq-(md5|sha256|sha512)\$([A-Za-z\d+/]{27,91})=*$/.exec(text) ?? [];
  const bytes = bytesOf(encoded.length % 4 === 1 ? '' : encoded);
  if (bytes.length - RABBIT_SALT_BYTES !== RABBIT_DIGEST_BYTES[digest]) return null;
  return { type: 'rabbitmq', digest, salt: bytes.slice(0, RABBIT_SALT_BYTES), hash: bytes.slice(RABBIT_SALT_BYTES) };
}

/** Returns null if the text is no such hash, or if checking it would cost too much. */
export function parseForeignHash(text: string): ForeignHash | null {
  if (text.startsWith('$rabbitmq-')) return parseRabbitHash(text);
  const [, scheme, ...parts] = FORMAT.exec(text) ?? [];
  const encoded = parts.slice(4);
  if (scheme === undefined || encoded.some((part) => part.length % 4 === 1)) return null;
  const [iterations, memoryKib, passes, parallelism] = parts.map(Number) as [number, number, number, number];
  const [salt, hash] = encoded.map(bytesOf) as [Uint8Array, Uint8Array];
  if (scheme.startsWith('argon2id'))
    return within(memoryKib, 8 * parallelism, 65_536) && within(passes, 1, 10)
      ? { type: 'argon2id', memoryKib, passes, parallelism, salt, hash }
      : null;
  if (hash.length !== SHA512_BYTES) return null;
  if (scheme === '6') return { type: 'sha512', salt, hash };
  return within(iterations, 1, 1_000_000) ? { type: 'pbkdf2', iterations, salt, hash } : null;
}
