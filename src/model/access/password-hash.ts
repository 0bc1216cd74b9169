/** Password hashes as text, with which accounts keep their passwords when they come from another broker or cluster. */
import { SCRAM_MECHANISMS, type ScramMechanism } from './access.ts';

export type ForeignHash = { readonly salt: Uint8Array; readonly hash: Uint8Array } & (
  | { readonly type: 'sha512' }
  /** RabbitMQ puts the salt first. */
  | { readonly type: 'rabbitmq'; readonly digest: string }
  | { readonly type: 'pbkdf2'; readonly iterations: number }
  | { readonly type: 'argon2id'; readonly memoryKib: number; readonly passes: number; readonly parallelism: number }
);

/** In place of a hash: the account has no password. */
export const NO_PASSWORD = '!';

export const PASSWORD_HASH_RULE =
  "a password hash must be one that export wrote, RabbitMQ's (SHA-256, SHA-512 or MD5), or in one of the formats of mosquitto_passwd ($6$, $7$ with at most 1,000,000 iterations, or $argon2id$ with at most 64 MiB and 10 passes)";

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

/** What a server stores for a password (RFC 5802), in base64. */
export interface ScramCredential {
  readonly iterations: number;
  readonly salt: string;
  readonly storedKey: string;
  readonly serverKey: string;
}
export type ScramCredentials = Readonly<Partial<Record<ScramMechanism, ScramCredential>>>;

/** RFC 5803's format, with a space between the mechanisms. */
export const formatScramHash = (credentials: ScramCredentials): string =>
  SCRAM_MECHANISMS.flatMap((mechanism) => {
    const one = credentials[mechanism];
    return one ? `${mechanism}$${one.iterations}:${one.salt}$${one.storedKey}:${one.serverKey}` : [];
  }).join(' ');

/** The separate hashes in such a text. Each is enough to recognize the password. */
export const hashesIn = (text: string): string[] => text.split(' ').filter((hash) => hash !== '');

const SCRAM_FORMAT =
  /^SCRAM-SHA-(256|512)\$(\d{4,5}):([A-Za-z\d+/]{2,1366}={0,2})\$([A-Za-z\d+/]+=+):([A-Za-z\d+/]+=+)$/;

/** Accepts the iteration counts that Kafka does. */
export function parseScramHash(text: string): ScramCredentials | null {
  const credentials: Partial<Record<ScramMechanism, ScramCredential>> = {};
  for (const part of text.trim().split(/\s+/, SCRAM_MECHANISMS.length + 1)) {
    const [, bits, count, salt = '', storedKey = '', serverKey = ''] = SCRAM_FORMAT.exec(part) ?? [];
    const mechanism = `SCRAM-SHA-${bits}` as ScramMechanism;
    const keyChars = 4 * Math.ceil(Number(bits) / 24);
    const isValid =
      within(Number(count), 4_096, 16_384) && storedKey.length === keyChars && serverKey.length === keyChars;
    if (!isValid || mechanism in credentials) return null;
    credentials[mechanism] = { iterations: Number(count), salt, storedKey, serverKey };
  }
  return credentials;
}
