/** Hashes and verifies passwords on a thread of their own. Only SCRAM credentials are stored, and PLAIN is checked against them. */
import { createHash, randomBytes, timingSafeEqual } from 'node:crypto';
import { ThreadPool } from '../../runtime/threads/pool.ts';
import type { Account, ScramCredential } from '../access/policy.ts';
import { SCRAM_HASHES, scramHmac, scramKeys } from '../client/network/scram-keys.ts';
import { SCRAM_MECHANISMS, type ScramMechanism } from '../model/access.ts';
import type { SaltedPassword } from '../requests/access.ts';
import { Refusal } from './refusal.ts';

const ITERATIONS = 8_192;
const SALT_BYTES = 18;
const QUEUED_HASHES_MAX = 1_024;
const JOB_URL = new URL(`./hash-job.${import.meta.url.endsWith('.ts') ? 'ts' : 'js'}`, import.meta.url).href;

const digest = (text: string): Buffer => createHash('sha256').update(text).digest();

/** Compares in constant time. */
export const sameSecret = (left: string, right: string): boolean => timingSafeEqual(digest(left), digest(right));

export function credentialOf(
  mechanism: ScramMechanism,
  { iterations, salt, saltedPassword }: SaltedPassword,
): ScramCredential {
  const { storedKey, serverKey } = scramKeys(mechanism, saltedPassword);
  return {
    iterations,
    salt: Buffer.from(salt).toString('base64'),
    storedKey: storedKey.toString('base64'),
    serverKey: serverKey.toString('base64'),
  };
}

/** Matches no password. Its salt is stable, so an unknown user looks like a known one. */
export function decoyCredential(mechanism: ScramMechanism, secret: string, user: string): ScramCredential {
  const salt = scramHmac(mechanism, secret, `salt ${user}`).toString('base64', 0, SALT_BYTES);
  return { iterations: ITERATIONS, salt, storedKey: '', serverKey: '' };
}

export class Passwords {
  readonly #pool = new ThreadPool({ jobs: { hashPassword: JOB_URL }, threadsMax: 1, queueMax: QUEUED_HASHES_MAX });
  /** Keyed hashes of verified passwords, because HTTP clients send theirs with every request. */
  readonly #verified = new WeakMap<ScramCredential, string>();
  readonly #cacheKey = randomBytes(32);

  async credentialsFor(password: string): Promise<Account['scram']> {
    const entries = SCRAM_MECHANISMS.map(async (mechanism) => [
      mechanism,
      await this.#derive(mechanism, password, randomBytes(SALT_BYTES), ITERATIONS),
    ]);
    return Object.fromEntries(await Promise.all(entries));
  }

  /** Takes as long for a missing account as for a wrong password. */
  async verify(account: Account | undefined, password: string): Promise<boolean> {
    const mechanism = SCRAM_MECHANISMS.find((name) => account?.scram[name]) ?? 'SCRAM-SHA-256';
    const stored = account?.scram[mechanism] ?? decoyCredential(mechanism, '', '');
    const fingerprint = scramHmac(mechanism, this.#cacheKey, password).toString('base64');
    if (sameSecret(this.#verified.get(stored) ?? '', fingerprint)) return true;
    const { storedKey } = await this.#derive(
      mechanism,
      password,
      Buffer.from(stored.salt, 'base64'),
      stored.iterations,
    );
    if (!sameSecret(storedKey, stored.storedKey)) return false;
    this.#verified.set(stored, fingerprint);
    return true;
  }

  close(): Promise<void> {
    return new Promise((resolve) => this.#pool.close(resolve));
  }

  #derive(mechanism: ScramMechanism, password: string, salt: Uint8Array, iterations: number): Promise<ScramCredential> {
    const hash = SCRAM_HASHES[mechanism];
    return new Promise((resolve, reject) =>
      this.#pool.run(
        'hashPassword',
        [password, new Uint8Array(salt), iterations, hash.bytes, hash.digest],
        (error, result) => {
          if (error !== null) reject(new Refusal('OVERLOADED', `the password could not be hashed: ${error}`));
          else resolve(credentialOf(mechanism, { iterations, salt, saltedPassword: result as Uint8Array }));
        },
      ),
    );
  }
}
