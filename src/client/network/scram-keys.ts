/** The key derivation of SCRAM (RFC 5802), which the client and the node share. */
import { createHash, createHmac } from 'node:crypto';
import type { ScramMechanism } from '../../model/access/access.ts';

export const SCRAM_HASHES = {
  'SCRAM-SHA-256': { digest: 'sha256', bytes: 32 },
  'SCRAM-SHA-512': { digest: 'sha512', bytes: 64 },
} as const;

/** The range that Kafka accepts. */
export const ITERATIONS_MIN = 4_096;
export const ITERATIONS_MAX = 16_384;

export const scramHmac = (mechanism: ScramMechanism, key: Uint8Array | string, text: string): Buffer =>
  createHmac(SCRAM_HASHES[mechanism].digest, key).update(text).digest();

export const scramHash = (mechanism: ScramMechanism, bytes: Uint8Array): Buffer =>
  createHash(SCRAM_HASHES[mechanism].digest).update(bytes).digest();

export const xor = (left: Uint8Array, right: Uint8Array): Buffer =>
  Buffer.from(left.map((byte, index) => byte ^ (right[index] ?? 0)));

export function scramKeys(mechanism: ScramMechanism, saltedPassword: Uint8Array) {
  const clientKey = scramHmac(mechanism, saltedPassword, 'Client Key');
  return {
    clientKey,
    storedKey: scramHash(mechanism, clientKey),
    serverKey: scramHmac(mechanism, saltedPassword, 'Server Key'),
  };
}
