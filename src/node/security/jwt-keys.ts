/** The public keys that sign tokens, from a JWKS URL or a file. The last good keys stay in use while the source fails. */

import { createPublicKey, type KeyObject } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { setTimeout } from 'node:timers/promises';
import { type CryptoKey, createLocalJWKSet, errors, type JWSHeaderParameters } from 'jose';
import type { Logger } from '../../../runtime/ports.ts';
import { parseJsonFile } from '../../base/json-file.ts';
import { hideUrlSecrets } from '../../base/printable.ts';
import { decodePem, decodeText } from '../../base/text-file.ts';
import { fetchLimited } from '../../client/http/http-client.ts';
import { MIB } from '../../model/limits.ts';
import { Refusal } from '../../model/refusal.ts';

export type SigningKey = KeyObject | CryptoKey | Uint8Array;
/** Returns the keys that may have signed a token with this header. */
type KeySet = (header: JWSHeaderParameters) => Promise<SigningKey[]>;

const URL_FRESH_MS = 600_000;
const FILE_FRESH_MS = 1_000;
/** Anyone can present a token with an unknown key id, so that causes a reload only this often. */
const UNKNOWN_KEY_RELOAD_MS = 5_000;
const RETRY_MS = 500;
const WARN_INTERVAL_MS = 30_000;
/** Shorter than the time that a connection has to log in. */
const FETCH_MS_MAX = 5_000;
const JWKS_BYTES_MAX = MIB;

function parseKeys(bytes: Uint8Array): KeySet {
  const text = decodePem(bytes);
  if (text.includes('-----BEGIN')) {
    const blocks = text.split(/(?=-----BEGIN)/).filter((block) => /^-----BEGIN (?!EC PARAMETERS)/.test(block));
    const keys = blocks.map((block) => createPublicKey(block));
    return async () => keys;
  }
  if (!text.trimStart().startsWith('{')) throw new Error('the content is neither a JWKS nor PEM');
  const select = createLocalJWKSet(parseJsonFile(decodeText(bytes)));
  return async (header) => {
    const keys: SigningKey[] = [];
    try {
      keys.push(await select(header));
    } catch (error) {
      if (error instanceof errors.JWKSMultipleMatchingKeys) for await (const key of error) keys.push(key);
    }
    return keys;
  };
}

async function download(url: string): Promise<Uint8Array> {
  const headers = { accept: 'application/json, application/jwk-set+json' };
  const signal = AbortSignal.timeout(FETCH_MS_MAX);
  const response = await fetchLimited(url, { headers, signal, bytesMax: JWKS_BYTES_MAX });
  if (response.status !== 200) throw new Error(`the server responded with status ${response.status}`);
  return Buffer.from(await response.arrayBuffer());
}

export class JwtKeys {
  readonly #source: string;
  readonly #isUrl: boolean;
  readonly #logger: Pick<Logger, 'warn'>;
  readonly #now: () => number;
  #keys: KeySet | null = null;
  #loading: Promise<void> | null = null;
  #triedAt = Number.NEGATIVE_INFINITY;
  #warnedAt = Number.NEGATIVE_INFINITY;
  #isFailing = false;

  /** @throws if `source` is an unusable file. */
  constructor(source: string, logger: Pick<Logger, 'warn'>, now = () => performance.now()) {
    this.#source = source;
    this.#isUrl = /^https?:/.test(source);
    this.#logger = logger;
    this.#now = now;
    try {
      if (!this.#isUrl) this.#keys = parseKeys(readFileSync(source));
    } catch (error) {
      const detail = error instanceof SyntaxError ? `: ${error.message}` : '';
      throw new Error(`auth.jwtKeys: ${hideUrlSecrets(source)} is not a readable JWKS or PEM file${detail}`, {
        cause: error,
      });
    }
  }

  /** @throws Refusal with UNAVAILABLE if no known key fits and the source cannot be read. */
  async candidates(header: JWSHeaderParameters): Promise<SigningKey[]> {
    const ageMs = this.#now() - this.#triedAt;
    // During an outage, logins with a known key do not wait for the source.
    if (this.#isFailing && this.#isUrl) void this.#reload();
    else if (ageMs >= (this.#isUrl ? URL_FRESH_MS : FILE_FRESH_MS)) await this.#reload();
    const known = (await this.#keys?.(header)) ?? [];
    if (known.length > 0) return known;
    await (this.#now() - this.#triedAt >= UNKNOWN_KEY_RELOAD_MS ? this.#reload() : this.#loading);
    if (this.#isFailing)
      throw new Refusal('UNAVAILABLE', "the keys that sign tokens cannot be loaded; see the node's log");
    return (await this.#keys?.(header)) ?? [];
  }

  #reload(): Promise<void> {
    this.#loading ??= this.#load().finally(() => {
      this.#triedAt = this.#now();
      this.#loading = null;
    });
    return this.#loading;
  }

  async #load(): Promise<void> {
    if (this.#isFailing && this.#isUrl) await setTimeout(Math.max(0, this.#triedAt + RETRY_MS - this.#now()));
    try {
      this.#keys = parseKeys(this.#isUrl ? await download(this.#source) : readFileSync(this.#source));
      this.#isFailing = false;
    } catch (error) {
      this.#isFailing = true;
      if (this.#now() - this.#warnedAt < WARN_INTERVAL_MS) return;
      this.#warnedAt = this.#now();
      const { message, cause } = error as Error;
      this.#logger.warn(
        { source: hideUrlSecrets(this.#source), reason: (cause instanceof Error && cause.message) || message },
        `failed to load auth.jwtKeys; ${this.#keys ? 'the previous keys stay in use' : 'tokens cannot be verified'}`,
      );
    }
  }
}
