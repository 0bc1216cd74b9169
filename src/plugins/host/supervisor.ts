/** Keeps one plugin running: restarts it with backoff, replaces it on reload, and queues the calls to it. */
import type { PluginOutcome } from '../../../actors/plugins/contract.ts';
import { Fifo } from '../../client/fifo.ts';
import { failed } from '../../model/faults.ts';
import { KIB, MIB } from '../../model/limits.ts';
import type { PluginStatus } from '../../model/plugins.ts';
import type { Manifest, PluginMetric, WorkerCall, WorkerOptions } from '../worker-protocol.ts';
import { type HostServices, PluginInstance } from './instance.ts';

const BACKOFF_MS_MIN = 100;
const BACKOFF_MS_MAX = 30_000;
/** After running this long, the next restart is quick again. */
const STABLE_MS = 10_000;
const QUEUE_BYTES_MAX = 64 * MIB;
/** Calls beyond this wait in the host, where they do not count against the plugin's memory. */
const IN_FLIGHT_BYTES_MAX = 2 * MIB;
/** The validator has a lane for each topic. One lane cannot use up these limits of all lanes together. */
const LANES_QUEUE_BYTES_MAX = 2 * QUEUE_BYTES_MAX;
const LANES_IN_FLIGHT_BYTES_MAX = 16 * IN_FLIGHT_BYTES_MAX;
const CALL_OVERHEAD_BYTES = 4 * KIB;

interface QueuedCall {
  readonly call: WorkerCall;
  readonly bytes: Uint8Array;
  readonly resolve: (outcome: PluginOutcome | null) => void;
}

/** Calls that are sent in order. A plugin has one lane. */
interface Lane {
  readonly queue: Fifo<QueuedCall>;
  pendingBytes: number;
  inFlightBytes: number;
}

async function loadInstance(options: WorkerOptions, services: HostServices): Promise<[PluginInstance, Manifest]> {
  const instance = new PluginInstance(options, services);
  const manifest = await instance.loaded;
  if (manifest === null)
    throw new Error(`cannot load ${options.file ?? 'the schema validator'}: ${await instance.ended}`);
  return [instance, manifest];
}

export class PluginSupervisor {
  readonly #options: WorkerOptions;
  readonly #services: HostServices;
  readonly #changed: () => void;
  readonly #lanes = new Map<string, Lane>();
  #instance: PluginInstance | null;
  /** Serializes starts, reloads and stops. */
  #transition: Promise<unknown> = Promise.resolve();
  #restartTimer: NodeJS.Timeout | undefined;
  #backoffMs = BACKOFF_MS_MIN;
  #pendingBytes = 0;
  #inFlightBytes = 0;
  #restarts = 0;
  #lastError = '';
  /** Calls wait while the plugin is `starting`, and fail at once while it is `restarting` after a failure. */
  state: PluginStatus['state'] = 'starting';
  manifest: Manifest;
  /** Batches that were stored unchanged because the plugin failed open. */
  bypassed = 0;

  /**
   * Loads the module. The plugin starts with the first call of {@link setEnabled}.
   * @param changed called when the manifest or the state has changed.
   */
  static async load(options: WorkerOptions, services: HostServices, changed: () => void): Promise<PluginSupervisor> {
    return new PluginSupervisor(options, services, changed, await loadInstance(options, services));
  }

  private constructor(
    options: WorkerOptions,
    services: HostServices,
    changed: () => void,
    loaded: [PluginInstance, Manifest],
  ) {
    this.#options = options;
    this.#services = services;
    this.#changed = changed;
    [this.#instance, this.manifest] = loaded;
  }

  get status(): PluginStatus {
    const { name, intercepts, consumes, onFailure } = this.manifest;
    return {
      name,
      node: this.#options.node,
      file: this.#options.file ?? '',
      state: this.state,
      restarts: this.#restarts,
      lastError: this.#lastError,
      intercepts,
      consumes,
      onFailure,
      memoryBytes: this.#instance?.memoryBytes ?? 0,
    };
  }

  get metrics(): readonly PluginMetric[] {
    return this.#instance?.metrics ?? [];
  }

  /** Resolves with null if the plugin is not running, or fails before it responds. */
  async call(call: WorkerCall, bytes: Uint8Array): Promise<PluginOutcome | null> {
    const name = this.#options.file === null && call.kind === 'intercept' ? call.topic : '';
    const lane = this.#lanes.get(name) ?? { queue: new Fifo<QueuedCall>(), pendingBytes: 0, inFlightBytes: 0 };
    const isFull = lane.pendingBytes >= QUEUE_BYTES_MAX || this.#pendingBytes >= LANES_QUEUE_BYTES_MAX;
    if (isFull && call.kind !== 'partitionsChanged')
      return { result: failed('OVERLOADED', `too many calls are waiting for plugin ${this.manifest.name}`) };
    const size = CALL_OVERHEAD_BYTES + bytes.length;
    this.#lanes.set(name, lane);
    lane.pendingBytes += size;
    this.#pendingBytes += size;
    const outcome = await new Promise<PluginOutcome | null>((resolve) => {
      lane.queue.push({ call, bytes, resolve });
      this.#dispatchLane(lane);
    });
    lane.pendingBytes -= size;
    this.#pendingBytes -= size;
    if (lane.pendingBytes === 0) this.#lanes.delete(name);
    return outcome;
  }

  setEnabled(enabled: boolean): Promise<void> {
    return this.#serialize(async () => {
      if (!enabled) await this.#retire('disabled');
      else if (this.state === 'starting') await this.#run(this.#instance as PluginInstance);
      else if (this.state === 'disabled') {
        this.#enter('starting');
        await this.#restart();
      }
    });
  }

  /** @throws if the new code fails to load, in which case the old code keeps running, or if it fails to start. */
  reload(): Promise<void> {
    return this.#serialize(async () => {
      if (this.state === 'disabled') throw new Error(`plugin ${this.manifest.name} is disabled; enable it instead`);
      const instance = await this.#loadAgain();
      await this.#retire('starting');
      if (!(await this.#run(instance)))
        throw new Error(`plugin ${this.manifest.name} failed to start: ${this.#lastError}`);
    });
  }

  stop(): Promise<void> {
    if (this.state !== 'running') this.#instance?.kill('the node is stopping');
    return this.#serialize(() => this.#retire('stopped'));
  }

  #serialize(step: () => Promise<void>): Promise<void> {
    const result = this.#transition.then(() => (this.state === 'stopped' ? undefined : step()));
    this.#transition = Promise.allSettled([result]);
    return result;
  }

  async #loadAgain(): Promise<PluginInstance> {
    const [instance, manifest] = await loadInstance(this.#options, this.#services);
    if (manifest.name !== this.manifest.name) {
      instance.kill('renamed');
      throw new Error(
        `plugin ${this.manifest.name} is now named ${manifest.name}; renaming needs a restart of the node`,
      );
    }
    this.manifest = manifest;
    return instance;
  }

  #restart(): Promise<unknown> {
    return this.#loadAgain().then(
      (instance) => this.#run(instance),
      (error: Error) => this.#failed(error.message),
    );
  }

  async #run(instance: PluginInstance): Promise<boolean> {
    const startedAt = performance.now();
    this.#instance = instance;
    void instance.ended.then((reason) => {
      if (performance.now() - startedAt > STABLE_MS) this.#backoffMs = BACKOFF_MS_MIN;
      if (this.#instance === instance) this.#failed(reason);
    });
    const started = await instance.start();
    if (started && this.#instance === instance) this.#enter('running');
    return started;
  }

  async #retire(state: PluginStatus['state']): Promise<void> {
    const instance = this.#instance;
    this.#instance = null;
    this.#backoffMs = BACKOFF_MS_MIN;
    clearTimeout(this.#restartTimer);
    this.#enter(state);
    await instance?.stop();
  }

  #failed(reason: string): void {
    const waitMs = this.#backoffMs;
    this.#services.logger.error({ plugin: this.manifest.name, reason, waitMs }, 'a plugin failed and will restart');
    this.#instance = null;
    this.#lastError = reason.split('\n', 1)[0] as string;
    this.#restarts++;
    this.#backoffMs = Math.min(2 * waitMs, BACKOFF_MS_MAX);
    this.#enter('restarting');
    const restart = async (): Promise<void> => {
      if (this.state === 'restarting') await this.#restart();
    };
    clearTimeout(this.#restartTimer);
    this.#restartTimer = setTimeout(() => this.#serialize(restart), waitMs);
  }

  #enter(state: PluginStatus['state']): void {
    this.state = state;
    this.#changed();
    this.#dispatch();
  }

  #dispatch(): void {
    for (const lane of this.#lanes.values()) this.#dispatchLane(lane);
  }

  #dispatchLane(lane: Lane): void {
    while (
      this.state !== 'starting' &&
      lane.inFlightBytes < IN_FLIGHT_BYTES_MAX &&
      this.#inFlightBytes < LANES_IN_FLIGHT_BYTES_MAX
    ) {
      const next = lane.queue.shift();
      if (next === undefined) return;
      if (this.state === 'running') void this.#send(this.#instance as PluginInstance, lane, next);
      else next.resolve(null);
    }
  }

  async #send(instance: PluginInstance, lane: Lane, { call, bytes, resolve }: QueuedCall): Promise<void> {
    const size = CALL_OVERHEAD_BYTES + bytes.length;
    lane.inFlightBytes += size;
    this.#inFlightBytes += size;
    resolve(await instance.call(call, bytes));
    const wasFull = this.#inFlightBytes >= LANES_IN_FLIGHT_BYTES_MAX;
    lane.inFlightBytes -= size;
    this.#inFlightBytes -= size;
    if (wasFull) this.#dispatch();
    else this.#dispatchLane(lane);
  }
}
