/** Hashes and verifies passwords on threads of their own. Only SCRAM credentials are stored, and PLAIN is checked against them. */
import { hash, randomBytes, timingSafeEqual } from 'node:crypto';
import { ThreadPool } from '../../../runtime/threads/pool.ts';
import { SCRAM_HASHES, scramHmac, scramKeys } from '../../client/network/scram-keys.ts';
import type { Secrets } from '../../core/access/policy.ts';
import { SCRAM_MECHANISMS, type ScramMechanism } from '../../model/access/access.ts';
import { parseForeignHash, type ScramCredential } from '../../model/access/password-hash.ts';
import { LOGINS_WAITING_MAX } from '../../model/limits.ts';
import { Refusal } from '../../model/refusal.ts';
import type { SaltedPassword } from '../../requests/calls/access.ts';

const ITERATIONS = 8_192;
const SALT_BYTES = 18;
export const SECRET_CHARS_MAX = 1_024;
const FUNCTIONS_URL = new URL(`./hash-functions.${import.meta.url.endsWith('.ts') ? 'ts' : 'js'}`, import.meta.url)
  .href;

const digest = (text: string): Buffer => hash('sha256', text, 'buffer');

/** True for generated secrets, such as those of apps, which no rate of attempts could guess. */
export const isLongSecret = (secret: string): boolean => secret.length >= 32 && new Set(secret).size >= 8;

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

type Queue = 'mqtt' | 'other';
type Waiter = (matches: Promise<boolean>) => void;

export class Passwords {
  /** MQTT logins have threads of their own, so that operators and applications do not wait behind a returning fleet. */
  readonly #pools: Readonly<Record<Queue, ThreadPool>>;
  readonly #waitingMax: number;
  /** The logins that wait for a hash, oldest first, each with those that wait for the same one. */
  readonly #waiting = new Map<Waiter, Set<Waiter>>();
  /** Keyed hashes of verified passwords, because HTTP clients send theirs with every request. */
  readonly #verified = new WeakMap<object, string>();
  /** Checks in progress, which clients with the same name and password share. */
  readonly #checks = new Map<string, Set<Waiter>>();
  readonly #cacheKey = randomBytes(32).toString('hex');

  constructor(threads = 1, waitingMax = LOGINS_WAITING_MAX) {
    const functions = { hashPassword: FUNCTIONS_URL, hashLike: FUNCTIONS_URL };
    const pool = (): ThreadPool => new ThreadPool({ functions, threadsMax: threads, queueMax: waitingMax });
    this.#pools = { mqtt: pool(), other: pool() };
    this.#waitingMax = waitingMax;
  }

  /** @param like the credentials whose salts and iterations the new ones must have. */
  async credentialsFor(password: string, like: Secrets['scram'] = {}): Promise<Secrets['scram']> {
    const entries = SCRAM_MECHANISMS.map(async (mechanism) => {
      const { salt, iterations = ITERATIONS } = like[mechanism] ?? {};
      const bytes = salt === undefined ? randomBytes(SALT_BYTES) : Buffer.from(salt, 'base64');
      return [mechanism, await this.#derive('other', mechanism, password, bytes, iterations)];
    });
    return Object.fromEntries(await Promise.all(entries));
  }

  /** Returns the secrets that have this password. Those that are known to have it are tried first, which needs no hash. */
  async find(
    candidates: readonly Secrets[],
    password: string,
    user: string,
    queue: Queue,
  ): Promise<Secrets | undefined> {
    const known =
      candidates.length > 1 ? candidates.find((one) => this.#knows(one, this.#fingerprint(password))) : undefined;
    if (known !== undefined) return known;
    for (const secrets of candidates.length > 0 ? candidates : [undefined])
      if (await this.verify(secrets, password, user, queue)) return secrets;
    return undefined;
  }

  /** It never leaves this object, so it needs no HMAC, which costs several times as much. */
  #fingerprint(password: string): string {
    return hash('sha256', this.#cacheKey + password, 'base64');
  }

  #knows(secrets: Secrets, fingerprint: string): boolean {
    return sameSecret(this.#verified.get(secrets) ?? '', fingerprint);
  }

  /** Takes as long for a missing account as for a wrong password, unless the account has an imported hash. */
  async verify(account: Secrets | undefined, password: string, user = '', queue: Queue = 'other'): Promise<boolean> {
    if (password.length > SECRET_CHARS_MAX) return false;
    // RabbitMQ refuses an empty password even if the hash matches.
    if (password === '' && account?.passwordHash?.startsWith('$rabbitmq-')) return false;
    const fingerprint = this.#fingerprint(password);
    if (account !== undefined && this.#knows(account, fingerprint)) return true;
    const key = `${queue} ${fingerprint} ${account?.stamp} ${user}`;
    const remember = (matches: boolean): boolean => {
      if (matches && account !== undefined) this.#verified.set(account, fingerprint);
      return matches && account !== undefined;
    };
    const waiters = this.#checks.get(key) ?? this.#share(key, this.#check(queue, account, password).then(remember));
    this.#makeRoom();
    return new Promise((resolve) => this.#waiting.set(resolve, waiters.add(resolve)));
  }

  #share(key: string, check: Promise<boolean>): Set<Waiter> {
    const waiters = new Set<Waiter>();
    const settle = (): void => {
      this.#checks.delete(key);
      for (const waiter of waiters) if (this.#waiting.delete(waiter)) waiter(check);
    };
    this.#checks.set(key, waiters);
    check.then(settle, settle);
    return waiters;
  }

  /**
   * Impatient clients leave and try again, and their earlier attempts must not crowd out the clients whose passwords are
   * known by now. So the oldest login gives way. Its hash continues, and the next attempt finds the result.
   */
  #makeRoom(): void {
    if (this.#waiting.size < this.#waitingMax) return;
    const [oldest, waiters] = this.#waiting.entries().next().value as [Waiter, Set<Waiter>];
    this.#waiting.delete(oldest);
    waiters.delete(oldest);
    oldest(Promise.reject(new Refusal('OVERLOADED', 'too many logins are in progress')));
  }

  async #check(queue: Queue, account: Secrets | undefined, password: string): Promise<boolean> {
    const foreign = parseForeignHash(account?.passwordHash ?? '');
    if (foreign !== null) return timingSafeEqual(await this.#run(queue, 'hashLike', [password, foreign]), foreign.hash);
    const mechanism = SCRAM_MECHANISMS.find((name) => account?.scram[name]) ?? 'SCRAM-SHA-256';
    const { salt, iterations, storedKey } = account?.scram[mechanism] ?? decoyCredential(mechanism, '', '');
    const derived = await this.#derive(queue, mechanism, password, Buffer.from(salt, 'base64'), iterations);
    return sameSecret(derived.storedKey, storedKey);
  }

  async close(): Promise<void> {
    await Promise.all(Object.values(this.#pools).map((pool) => new Promise<void>((resolve) => pool.close(resolve))));
  }

  async #derive(
    queue: Queue,
    mechanism: ScramMechanism,
    password: string,
    salt: Uint8Array,
    iterations: number,
  ): Promise<ScramCredential> {
    const { bytes, digest } = SCRAM_HASHES[mechanism];
    const argument = [password, new Uint8Array(salt), iterations, bytes, digest];
    const saltedPassword = await this.#run(queue, 'hashPassword', argument);
    return credentialOf(mechanism, { iterations, salt, saltedPassword });
  }

  #run(queue: Queue, functionName: string, argument: unknown): Promise<Uint8Array> {
    return new Promise((resolve, reject) =>
      this.#pools[queue].run(functionName, argument, (error, result) => {
        if (error !== null) reject(new Refusal('OVERLOADED', `the password could not be hashed: ${error}`));
        else resolve(result as Uint8Array);
      }),
    );
  }
}
