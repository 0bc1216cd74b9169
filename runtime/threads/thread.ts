/** Starts and monitors the thread that runs a shard: a worker, or the caller's own thread. */
import { createRequire } from 'node:module';
import { MessageChannel, type MessagePort, type ResourceLimits, Worker } from 'node:worker_threads';
import type { SharedMemory } from '../memory/arena-memory.ts';
import { controlOf } from './control.ts';
import type { ShardControl } from './shard-host.ts';

export interface ShardThread {
  readonly control: ShardControl;
  /** Resolves with the cause after the thread has stopped and its files and sockets are closed. */
  readonly ended: Promise<Error>;
  /** Terminates the thread immediately. */
  end(): Promise<void>;
}

/** V8 heap limits, in MiB. */
export interface HeapBounds {
  /** Old generation. A worker that exceeds it dies and is replaced. */
  readonly oldMibMax: number;
  /** Young generation. A larger one trades memory for fewer collections. */
  readonly youngMibMax: number;
}

const limitsOf = ({ oldMibMax, youngMibMax }: HeapBounds): ResourceLimits => ({
  maxOldGenerationSizeMb: oldMibMax,
  maxYoungGenerationSizeMb: youngMibMax,
});

/** The V8 flags of this process that override the {@link HeapBounds} of every worker (nodejs/node#43991). */
export const heapFlags = (): string[] =>
  [process.env.NODE_OPTIONS, ...process.execArgv]
    .join(' ')
    .match(/--max[-_](?:(?:old|semi)[-_]space|heap)[-_]size[\w=-]*/g) ?? [];

/** `.ts` in a clone, `.js` in a build. */
const WORKER_URL = new URL(`./worker${import.meta.url.endsWith('.ts') ? '.ts' : '.js'}`, import.meta.url);
/** Time for a failed shard in the caller's thread to release its actors' resources. */
const CLEANUP_TIMEOUT_MS = 10_000;

export interface WorkerData {
  /** The module to preload while waiting for `start`. */
  readonly treeUrl: string;
  /** Holds one message with the arenas' WebAssembly memories, which the worker receives on first use. */
  readonly memories: MessagePort;
}

/** @param lendable the arenas' WebAssembly memories, indexed by shard. */
export function startWorker(
  shard: number,
  heap: HeapBounds | null,
  treeUrl: string,
  lendable: readonly SharedMemory[],
): ShardThread {
  const { port1, port2 } = new MessageChannel();
  port1.postMessage(lendable);
  const workerData: WorkerData = { treeUrl, memories: port2 };
  const worker = new Worker(WORKER_URL, {
    name: `shard ${shard}`,
    workerData,
    transferList: [port2],
    ...(heap === null ? {} : { resourceLimits: limitsOf(heap) }),
  });
  let reason: Error | null = null;
  worker.on('error', (error) => {
    reason ??= error instanceof Error ? error : new Error(String(error));
  });
  const ended = new Promise<Error>((resolve) => {
    worker.once('exit', (code) => resolve(reason ?? new Error(`its thread exited with ${code}`)));
  });
  const end = async (): Promise<void> => {
    await worker.terminate();
  };
  return { control: controlOf(worker), ended, end };
}

export async function startHere(lendable: readonly SharedMemory[]): Promise<ShardThread> {
  // Imported lazily, because the main thread does not need the kernel when shards run in workers.
  const { ShardHost } = await import('./shard-host.ts');
  let over: (reason: Error) => void = () => {};
  const ended = new Promise<Error>((resolve) => {
    over = resolve;
  });
  const failed = (error: Error): void => void control.stop(CLEANUP_TIMEOUT_MS).then(() => over(error));
  const control = new ShardHost(failed, () => lendable);
  // This thread goes on, so a shard that has missed the deadline of a shutdown would keep its sockets and timers.
  const end = (): Promise<void> => control.end().then(() => over(new Error('ended')));
  return { control, ended, end };
}

/** Watchdog checks per timeout. Counting checks instead of elapsed time avoids false alarms after a system suspend. */
const CHECKS = 6;

/** With a debugger enabled, an unresponsive thread may just be at a breakpoint. */
const isDebugged = (): boolean => createRequire(import.meta.url)('node:inspector').url() !== undefined;

/**
 * A watchdog that terminates a thread that stops responding to pings, for example in an infinite loop.
 * @param hangs called one check before termination. If it and the thread are both blocked on a full log pipe, the
 * thread has time to recover.
 */
export function startWatchdog(thread: ShardThread, silentMsMax: number, hangs: () => void): void {
  const checkIntervalMs = silentMsMax / CHECKS;
  let silent = 0;
  let warnedAt = 0;
  const timer = setInterval(() => {
    silent++;
    if (silent === 1) void thread.control.ping().then(() => (silent = 0));
    else if (silent < CHECKS || isDebugged()) return;
    else if (silent === CHECKS) {
      hangs();
      warnedAt = performance.now();
    }
    // If `hangs` blocked, the next check fires immediately and must not count.
    else if (performance.now() - warnedAt > checkIntervalMs / 2) void thread.end();
  }, checkIntervalMs).unref();
  void thread.ended.then(() => clearInterval(timer));
}
