/**
 * The thread pool for CPU-heavy work, and the only piscina import. Threads start on demand and exit when idle. A pool function is
 * an exported function, looked up by name. A call costs about 70 µs, so keep it off the hot path.
 */
import { fileURLToPath } from 'node:url';
import type { Piscina } from 'piscina';
import { lazyPackage } from '../lazy-package.ts';
import type { Pool } from '../ports.ts';

const loadPiscina = lazyPackage<typeof import('piscina')>('piscina');

export interface PoolOptions {
  /** Maps each function name to the URL of the `.ts` or `.js` module that exports it. */
  readonly functions: Readonly<Record<string, string>>;
  readonly threadsMax: number;
  /** Maximum number of queued calls. Further calls fail. */
  readonly queueMax: number;
}

/** Idle time before a thread exits, long enough for a burst of compactions to reuse it. */
const IDLE_MS = 10_000;
/** V8 young generation size per thread. */
const YOUNG_HEAP_MIB = 6;

interface Threads {
  readonly piscina: Piscina;
  /** The error for which this pool was discarded. */
  failure: Error | null;
}

export class ThreadPool implements Pool {
  readonly #options: PoolOptions;
  readonly #modules: ReadonlyMap<string, string>;
  /** Created at the first call, since most nodes never run one. */
  #threads: Promise<Threads> | null = null;
  #closed = false;

  constructor(options: PoolOptions) {
    this.#options = options;
    this.#modules = new Map(
      Object.entries(options.functions).map(([functionName, url]) => [functionName, fileURLToPath(url)]),
    );
  }

  run(functionName: string, argument: unknown, done: (error: string | null, result?: unknown) => void): void {
    const filename = this.#modules.get(functionName);
    if (filename === undefined || this.#closed) {
      setImmediate(done, this.#closed ? 'the pool is closed' : `no pool function is named ${functionName}`);
      return;
    }
    this.#threads ??= this.#start();
    this.#threads
      .then((threads) =>
        threads.piscina.run(argument, { filename, name: functionName }).catch((error: unknown) => {
          throw threads.failure ?? error;
        }),
      )
      .then(
        (result: unknown) => later(done, null, result),
        (error: unknown) => later(done, error instanceof Error ? error.message : String(error)),
      );
  }

  /** Terminates the threads. Running and later calls fail. */
  close(done: () => void): void {
    this.#closed = true;
    const ended = (): void => {
      setImmediate(done);
    };
    if (this.#threads === null) ended();
    else this.#threads.then(({ piscina }) => piscina.destroy()).then(ended, ended);
  }

  /** If the pool fails to start, for example with EMFILE, it is discarded and the next call creates a new one. */
  async #start(): Promise<Threads> {
    try {
      const threads: Threads = { piscina: await startThreads(this.#options), failure: null };
      // Without this listener the error would be thrown, and queued calls would never complete.
      threads.piscina.on('error', (error: Error) => {
        if (threads.failure !== null) return;
        threads.failure = error;
        this.#threads = null;
        void threads.piscina.destroy();
      });
      return threads;
    } catch (error) {
      this.#threads = null;
      throw error;
    }
  }
}

async function startThreads({ threadsMax, queueMax }: PoolOptions): Promise<Piscina> {
  const { Piscina } = loadPiscina();
  return new Piscina({
    minThreads: 0,
    maxThreads: threadsMax,
    maxQueue: queueMax,
    idleTimeout: IDLE_MS,
    // A large young generation would retain garbage long after a call.
    resourceLimits: { maxYoungGenerationSizeMb: YOUNG_HEAP_MIB },
    // A thread that idles in Atomics.wait cannot be stopped gracefully.
    atomics: 'disabled',
  });
}

/** Calls `done` outside the promise chain, so that an exception in it does not become an unhandled rejection. */
function later(done: (error: string | null, result?: unknown) => void, error: string | null, result?: unknown): void {
  setImmediate(done, error, result);
}
