/** Caches a successful load. An import can fail temporarily, for lack of file descriptors. */
export class Lazy<T> {
  readonly #load: () => Promise<T>;
  #loading: Promise<T> | null = null;

  constructor(load: () => Promise<T>) {
    this.#load = load;
  }

  get(): Promise<T> {
    this.#loading ??= this.#load().catch((error: unknown) => {
      this.#loading = null;
      throw error;
    });
    return this.#loading;
  }

  /** Resolves with null instead of starting a load. */
  async peek(): Promise<T | null> {
    return this.#loading?.catch(() => null) ?? null;
  }
}

/** Loads the value of each key once. */
export function cached<Value>(load: (key: string) => Value): (key: string) => Value {
  const values = new Map<string, Value>();
  return (key) => values.get(key) ?? (values.set(key, load(key)).get(key) as Value);
}
