/** The object store interface. Keys are `folder/name`, and no key is ever written with two different contents. */
import type { Readable } from 'node:stream';
import { finished } from 'node:stream/promises';
import { copyBytes } from '../base/copy.ts';

export type ByteRange = readonly [position: number, length: number];

export interface StoreEntry {
  readonly name: string;
  readonly bytes: number;
  /** Unix ms by the store's clock; NaN if it does not say. */
  readonly modifiedAt: number;
  /** Whether its storage class makes it unreadable until it is restored. `maybe` if only a read can tell. */
  readonly archived?: 'yes' | 'maybe';
}

/** What the store's own rules have planned for an object, in Unix ms by its clock. NaN if there is no such rule. */
export interface Lifetime {
  readonly expiresAt: number;
  readonly lockedUntil: number;
}

/** A lifecycle rule's id, and what it does to objects. */
export interface HarmfulRule {
  readonly rule: string;
  readonly action: string;
}

export interface ObjectStore {
  /** Resolves once the object is durable. Readers never see a part of it, even if the call fails or is killed. */
  put(key: string, bytes: Uint8Array): Promise<void>;
  /**
   * The result is shorter than the range if the object ends inside it.
   * @param into memory to use instead of a new buffer. Bytes beyond its length are dropped. Once the call has ended, with
   *   or without success, nothing more is written to it.
   */
  get(key: string, range?: ByteRange, into?: Buffer): Promise<Buffer>;
  /** The names in a folder, in any order; none if it does not exist. */
  list(folder: string): Promise<string[]>;
  /** The same with sizes and times. */
  entries(folder: string): Promise<StoreEntry[]>;
  /** Deletes an object or an empty folder. Succeeds if it does not exist. */
  delete(key: string): Promise<void>;
  /**
   * Deletes the temporary files that interrupted uploads have left in a folder, and that listings do not show. An upload
   * that is in fact still running starts over. S3 has no such files.
   * @param isAbandoned gets the name of the object that was being uploaded.
   */
  deleteTemporaries?(folder: string, isAbandoned: (name: string) => boolean): Promise<void>;
  /**
   * Fails if `get` would, but transfers at most a byte. Only S3 has it, which has lifecycle rules, and which itself
   * checks and repairs the bytes that it stores.
   */
  inspect?(key: string, isEmpty: boolean): Promise<Lifetime>;
  /** The lifecycle rules that may delete or archive objects in these folders. Only S3 has it, and it needs a right of its own. */
  harmfulRules?(folders: readonly string[]): Promise<HarmfulRule[]>;
}

/** Runs one request, and retries it if the failure is temporary. */
export type Attempt = <T>(request: () => Promise<T>) => Promise<T>;

export class StoreError extends Error {
  /** Only `unavailable` is temporary. `rejected` covers wrong credentials and missing rights. */
  readonly kind: 'missing' | 'archived' | 'rejected' | 'corrupt' | 'unavailable';

  constructor(kind: StoreError['kind'], message: string) {
    super(message);
    this.kind = kind;
  }

  static ofStatus(status: number, message: string): StoreError {
    if (status === 404) return new StoreError('missing', message);
    if (status === 416) return new StoreError('corrupt', message);
    const isTemporary = status < 300 || status >= 500 || [408, 409, 429].includes(status);
    return new StoreError(isTemporary ? 'unavailable' : 'rejected', message);
  }
}

/** Reads a response body, for {@link ObjectStore.get}. */
export async function readBody(body: Readable, into: Buffer | undefined): Promise<Buffer> {
  if (into === undefined) return Buffer.concat(await body.toArray());
  let filled = 0;
  // Iterating would concatenate the chunks that are waiting.
  const copy = (chunk: Buffer): void => {
    const part = chunk.subarray(0, into.length - filled);
    copyBytes(into, filled, part);
    filled += part.length;
  };
  await finished(body.on('data', copy)).finally(() => body.off('data', copy));
  return into.subarray(0, filled);
}

/** For `catch`. */
export function nullIfMissing(error: unknown): null {
  if (error instanceof StoreError && error.kind === 'missing') return null;
  throw error;
}

/** Reads the object back, because not every store checks what it receives. */
export async function putVerified(store: ObjectStore, key: string, bytes: Uint8Array): Promise<void> {
  await store.put(key, bytes);
  // One byte more reveals an object that is too long.
  const stored = await store.get(key, undefined, Buffer.allocUnsafe(bytes.length + 1));
  if (!stored.equals(bytes)) throw new StoreError('corrupt', `${key} differs from what was uploaded`);
}
