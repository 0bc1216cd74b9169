/** One node of a test cluster: a child process that can be killed, paused, wiped and started again on the same ports. */

import { type ChildProcess, fork } from 'node:child_process';
import { once } from 'node:events';
import { rm } from 'node:fs/promises';
import { createRequire } from 'node:module';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { forkEnvironment } from '../../runtime/processes/worker-process.ts';
import type { Settings } from '../settings/settings.ts';
import { type InjectedFaults, NO_FAULTS } from './injected-faults.ts';

const ENTRY = new URL(import.meta.url.replace(/test-node(?=\.\w+$)/, 'node-process'));
const COMPILE_CACHE = `${import.meta.url.endsWith('.ts') ? '' : '../'}../../bin/compile-cache.js`;
const LOG_CHARS_MAX = 1_000_000;
const READY_MS_MAX = 90_000;
/** The pause between polls grows, because they take CPU time from the nodes that they wait for. */
const POLL_MS = { first: 50, max: 400 };

/**
 * A node changes V8's flags after its start. In one cache, it and the test's process would keep rejecting and replacing
 * each other's entries for the modules that it loads later.
 */
export function compileCacheOfNodes(): string | undefined {
  createRequire(import.meta.url)(COMPILE_CACHE).enablePrivateCompileCache();
  const shared = process.env.NODE_COMPILE_CACHE;
  return shared && join(shared, 'nodes');
}

/** One process of a {@link TestCluster}. */
export class TestNode {
  readonly id: number;
  /** May be replaced while the node is down. */
  settings: Partial<Settings>;
  /** The installed source checkout that the next start runs, for tests of upgrades. Default: this release. */
  checkout: string | undefined;
  /** The end of what the node has logged, across restarts. */
  log = '';
  #child: ChildProcess | null = null;
  #faults = NO_FAULTS;
  #listening = false;

  constructor(id: number, settings: Partial<Settings>, checkout?: string) {
    this.checkout = checkout;
    this.id = id;
    this.settings = settings;
  }

  /** `host:port` of the native protocol. */
  get server(): string {
    return `127.0.0.1:${this.settings['native.port']}`;
  }

  /** `host:port` of the Kafka protocol. */
  get broker(): string {
    return `127.0.0.1:${this.settings['kafka.port']}`;
  }

  get adminUrl(): string {
    return `http://127.0.0.1:${this.settings['admin.port']}`;
  }

  get faults(): InjectedFaults {
    return this.#faults;
  }

  /** Undefined while the node is down. */
  get pid(): number | undefined {
    return this.#child?.pid;
  }

  /** Resolves once the node listens, which may be before it has joined; see {@link ready}. */
  async start(): Promise<void> {
    if (this.#child !== null) throw new Error(`node ${this.id} is already running`);
    const env = { UV_THREADPOOL_SIZE: '8', ...forkEnvironment(), NODE_COMPILE_CACHE: compileCacheOfNodes() };
    const entry = this.checkout === undefined ? ENTRY : join(this.checkout, 'src/testing/node-process.ts');
    const child = fork(entry, { env, execArgv: [], stdio: ['ignore', 'ignore', 'pipe', 'ipc'] });
    this.#child = child;
    child.stderr?.setEncoding('utf8').on('data', (text: string) => {
      this.log = (this.log + text).slice(-LOG_CHARS_MAX);
    });
    await new Promise<void>((resolve, reject) => {
      child.on('message', (step) =>
        step === 'configure' ? child.send({ flags: this.settings, faults: this.#faults }) : resolve(),
      );
      child.on('error', reject).on('close', () => {
        this.#child = null;
        this.#listening = false;
        reject(new Error(`node ${this.id} exited:\n${this.log.slice(-4_000)}`));
      });
    });
    this.#listening = true;
    this.inject({});
  }

  /** Resolves once the node is a live member of the cluster. */
  ready(): Promise<void> {
    return this.#become('ready');
  }

  /** Resolves once the node is ready and its replicas have caught up, so that another node may be stopped. */
  inSync(): Promise<void> {
    return this.#become('in-sync');
  }

  async #become(state: 'ready' | 'in-sync'): Promise<void> {
    const signal = AbortSignal.timeout(READY_MS_MAX);
    for (let pauseMs = POLL_MS.first; this.#child !== null && !signal.aborted; pauseMs *= 1.2) {
      const response = await fetch(`${this.adminUrl}/health/${state}`, { signal }).catch(() => null);
      await response?.body?.cancel();
      if (response?.ok) return;
      await sleep(Math.min(pauseMs, POLL_MS.max));
    }
    throw new Error(`node ${this.id} did not become ${state}:\n${this.log.slice(-4_000)}`);
  }

  /** `kill -9` */
  kill(): Promise<void> {
    return this.#end('SIGKILL');
  }

  /** Clean shutdown, with a handover of leaderships. */
  stop(): Promise<void> {
    this.resume();
    return this.#end('SIGTERM');
  }

  /** Kills the node and deletes its data folder. */
  async wipe(): Promise<void> {
    await this.kill();
    await rm(this.settings.data as string, { recursive: true, force: true });
  }

  /** Freezes the process until {@link resume}. */
  pause(): void {
    this.#child?.kill('SIGSTOP');
  }

  resume(): void {
    if (process.platform !== 'win32') this.#child?.kill('SIGCONT');
  }

  /** The faults also apply after a restart. */
  inject(faults: Partial<InjectedFaults>): void {
    this.#faults = { ...this.#faults, ...faults };
    if (this.#listening) this.#child?.send(this.#faults);
  }

  async #end(signal: 'SIGKILL' | 'SIGTERM'): Promise<void> {
    if (this.#child === null) return;
    this.#listening = false;
    this.#child.kill(signal);
    await once(this.#child, 'close');
  }
}
