/** The object store interface. Keys are `folder/name`, and no key is ever written with two different contents. */

export type ByteRange = readonly [position: number, length: number];

export interface ObjectStore {
  /** Resolves once the object is durable. A failed call may leave all or part of it behind. */
  put(key: string, bytes: Uint8Array): Promise<void>;
  /** The result is shorter than the range if the object ends inside it. */
  get(key: string, range?: ByteRange): Promise<Buffer>;
  /** The names in a folder, in any order; none if it does not exist. */
  list(folder: string): Promise<string[]>;
  /** Deletes an object or an empty folder. Succeeds if it does not exist. */
  delete(key: string): Promise<void>;
}

/** Runs one request with a timeout, and retries it if the failure is temporary. */
export type Attempt = <T>(request: (signal: AbortSignal) => Promise<T>) => Promise<T>;

export class StoreError extends Error {
  /** Only `unavailable` is temporary. `rejected` covers wrong credentials and missing rights. */
  readonly kind: 'missing' | 'rejected' | 'corrupt' | 'unavailable';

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

/** For `catch`. */
export function nullIfMissing(error: unknown): null {
  if (error instanceof StoreError && error.kind === 'missing') return null;
  throw error;
}

/** Reads the object back, because not every store checks what it receives. */
export async function putVerified(store: ObjectStore, key: string, bytes: Uint8Array): Promise<void> {
  await store.put(key, bytes);
  if (!(await store.get(key)).equals(bytes)) throw new StoreError('corrupt', `${key} differs from what was uploaded`);
}
