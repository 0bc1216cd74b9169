/** One run of a plugin, from loading its module until it ends. */

import type { PluginOutcome } from '../../../actors/plugins/contract.ts';
import { brokerTime } from '../../../runtime/platform/broker-now.ts';
import { deferred } from '../../../runtime/platform/promises.ts';
import type { Logger } from '../../../runtime/ports.ts';
import { startWorkerProcess, type WorkerProcess } from '../../../runtime/processes/worker-process.ts';
import { collectBuffers } from '../../../runtime/threads/collector.ts';
import type { Ask } from '../broker.ts';
import type {
  FromWorker,
  Manifest,
  PluginCode,
  Stall,
  Suspect,
  ToWorker,
  Unfinished,
  WorkerCall,
  WorkerOptions,
  WorkerReport,
} from '../worker-protocol.ts';

export const WORKER_URL = new URL(`../worker/main${import.meta.url.slice(-3)}`, import.meta.url);
const PING_MS = 250;
const LOAD_MS_MAX = 25_000;
export const STOP_MS_MAX = 5_000;
/** The reason of an instance that has stopped in order, because of another one in its process. */
export const MOVED = 'it moves to another process';

export type Launch = (options: WorkerOptions, receive: (message: FromWorker) => void) => WorkerProcess<ToWorker>;

const launchAlone: Launch = ({ memoryBytes, isBuiltIn }, receive) =>
  startWorkerProcess(WORKER_URL, memoryBytes, receive, { worksInBulk: isBuiltIn === true });

export interface HostServices {
  readonly ask: Ask;
  readonly logger: Logger;
}

export class PluginInstance {
  readonly #process: WorkerProcess<ToWorker>;
  readonly #services: HostServices;
  readonly #calls = new Map<number, (outcome: PluginOutcome | null) => void>();
  #hasEnded = false;
  #lastCall = 0;
  /** Counts ticks instead of elapsed time, so that a pause of the node itself is not blamed on the plugin. */
  #silentMs = 0;
  #manifest: Manifest | undefined;
  readonly #loaded = deferred<Manifest | null>();
  #onStarted: ((started: boolean) => void) | undefined;
  /** Null if the process ended first. */
  readonly loaded = this.#loaded.promise;
  /** Resolves with the reason. */
  readonly ended: Promise<string>;
  report: WorkerReport = { memoryBytes: 0, metrics: [], partitions: 0, waits: [] };
  /** The stall that applies if the process ends now. */
  attempt: Stall | null = null;
  suspect: Suspect | null = null;
  /** Its files, also if they failed to load. Undefined for a built-in plugin. */
  code: PluginCode | undefined;
  #onStalls: ((stalls: readonly Stall[]) => void) | undefined;

  constructor(options: WorkerOptions, services: HostServices, launch: Launch = launchAlone) {
    this.#services = services;
    this.#process = launch(options, (message) => this.#receive(message));
    this.ended = this.#process.ended;
    const timer = setInterval(() => this.#checkResponsive(), PING_MS);
    void this.ended.then(() => {
      clearInterval(timer);
      this.#hasEnded = true;
      this.#loaded.resolve(null);
      for (const settle of this.#calls.values()) settle(null);
    });
    this.#process.send({ type: 'load', options, time: brokerTime().snapshot() });
  }

  /** Runs the plugin's `start` handler, and resolves with whether it succeeded. */
  start(unfinished: Unfinished, onStalls: (stalls: readonly Stall[]) => void, isTrial = false): Promise<boolean> {
    this.#onStalls = onStalls;
    return this.#advance({ type: 'start', ...unfinished, isTrial });
  }

  /** Ends a trial: starts the consumers and the singleton. */
  activate(): Promise<boolean> {
    return this.#advance({ type: 'activate' });
  }

  #advance(message: ToWorker): Promise<boolean> {
    this.#process.send(message);
    return new Promise((resolve) => {
      this.#onStarted = resolve;
      void this.ended.then(() => resolve(false));
    });
  }

  /** Resolves with null if the process ends first. */
  call(call: WorkerCall, bytes: Uint8Array): Promise<PluginOutcome | null> {
    if (this.#hasEnded) return Promise.resolve(null);
    const id = ++this.#lastCall;
    this.#process.send({ type: 'call', id, call, bytes });
    return new Promise((resolve) => this.#calls.set(id, resolve));
  }

  /** Lets the plugin finish the calls that it has received and run its `stop` handler. */
  async stop(): Promise<void> {
    this.#process.send({ type: 'stop' });
    const timer = setTimeout(() => this.#process.kill('it did not stop in time'), STOP_MS_MAX);
    await this.ended;
    clearTimeout(timer);
  }

  kill(reason: string): void {
    this.#process.kill(reason);
  }

  /** The worker times its asynchronous handlers itself. This catches those that block its event loop. */
  #checkResponsive(): void {
    const limitMs = this.#manifest?.deadlineMs ?? LOAD_MS_MAX;
    if (this.#silentMs > limitMs) this.kill(`it did not respond within its deadline of ${limitMs} ms`);
    else if (this.#manifest !== undefined) this.#process.send({ type: 'ping', time: brokerTime().snapshot() });
    this.#silentMs += PING_MS;
  }

  #receive(message: FromWorker): void {
    switch (message?.type) {
      case 'code':
        this.code = message.code;
        break;
      case 'loaded':
        this.#manifest = message.manifest;
        this.#silentMs = 0;
        this.#loaded.resolve(message.manifest);
        break;
      case 'started':
        this.#onStarted?.(true);
        break;
      case 'pong':
        this.#silentMs = 0;
        this.report = message;
        break;
      case 'attempt':
        this.attempt = message.stall;
        break;
      case 'suspect':
        this.suspect = message.suspect;
        break;
      case 'stalls':
        this.#onStalls?.(message.stalls);
        break;
      case 'outcome':
        collectBuffers();
        // A ping may be queued behind many batches.
        this.#silentMs = 0;
        this.#calls.get(message.id)?.(message.outcome);
        this.#calls.delete(message.id);
        break;
      case 'ask':
        collectBuffers();
        this.#services.ask(message.to, message.message).then(
          (response) => this.#process.send({ type: 'response', id: message.id, response }),
          (error) => this.kill(`its request to ${message.to.name} failed: ${error}`),
        );
        break;
      case 'log':
        this.#services.logger[message.level]({ plugin: this.#manifest?.name }, message.text);
        break;
    }
  }
}
