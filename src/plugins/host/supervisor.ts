/** Keeps one plugin running: restarts it with backoff, replaces it on reload, and queues the calls to it. */
import type { PluginOutcome } from '../../../actors/plugins/contract.ts';
import { brokerNow } from '../../../runtime/platform/broker-now.ts';
import { Fifo } from '../../client/fifo.ts';
import type { StuckActors } from '../../model/components/keyed-actors.ts';
import { type PluginStatus, withPluginState } from '../../model/components/plugins.ts';
import { STALL_MS, stalledSinceOf, withStalledState } from '../../model/components/stalls.ts';
import { failed, ok } from '../../model/faults.ts';
import { KIB, MIB } from '../../model/limits.ts';
import type { ActorStatus } from '../../requests/calls/cluster.ts';
import {
  type ChainedIntercept,
  type InterceptOutcome,
  type Manifest,
  machineMs,
  type PluginCode,
  type PluginMetric,
  type Stall,
  WAITS_MAX,
  type Wait,
  type WorkerCall,
  type WorkerOptions,
  withStall,
} from '../worker-protocol.ts';
import { type HostServices, type Launch, MOVED, PluginInstance } from './instance.ts';

const BACKOFF_MS_MIN = 100;
const BACKOFF_MS_MAX = 30_000;
/** After running this long, the next restart is quick again. */
const STABLE_MS = 10_000;
/** Other nodes take over the keyed actors of a plugin that has not run for this long. */
const DOWN_MS = 10_000;
/** The supervision tree counts the crashes of this period. */
const CRASH_WINDOW_MS = 600_000;
const QUEUE_BYTES_MAX = 64 * MIB;
/** Calls beyond this wait in the host, where they do not count against the plugin's memory. */
const IN_FLIGHT_BYTES_MAX = 2 * MIB;
/** The validator has a lane for each topic. One lane cannot use up these limits of all lanes together. */
const LANES_QUEUE_BYTES_MAX = 2 * QUEUE_BYTES_MAX;
const LANES_IN_FLIGHT_BYTES_MAX = 16 * IN_FLIGHT_BYTES_MAX;
const CALL_OVERHEAD_BYTES = 4 * KIB;

type ProcessState = Exclude<PluginStatus['state'], 'stalled' | 'waiting'>;

interface QueuedCall {
  readonly call: WorkerCall;
  readonly bytes: Uint8Array;
  readonly resolve: (outcome: PluginOutcome | null) => void;
}

/** Calls that are sent in order. A plugin has one lane for logins, one for messages and one for the rest. */
interface Lane {
  readonly queue: Fifo<QueuedCall>;
  /** The calls that an earlier process has left unanswered. They go first. */
  readonly resent: Fifo<QueuedCall>;
  pendingBytes: number;
  inFlightBytes: number;
}

/** Something that keeps a plugin's work from advancing. */
export interface Problem extends Pick<Wait, 'text' | 'isFailure'> {
  /** Unix ms. */
  readonly since: number;
}

/** Durations are measured on the monotonic clock, which is converted only for display. */
const dateOf = (since: number): number => Math.round(brokerNow() - (machineMs() - since));

export interface PluginSource {
  readonly worker: WorkerOptions;
  /** For how long work may wait before the plugin counts as stalled. */
  readonly stallMs?: number | undefined;
  /** Without this, the plugin gets a process of its own. */
  readonly launch?: Launch | undefined;
  /** A crashed plugin takes its current files, because there is no other node whose code could differ. */
  readonly isStandalone?: boolean;
  /** Only for an added plugin: resolves its file again at each load. */
  locate?(): Promise<string>;
  /** Only for an added plugin: decrypts its options, so that a missing key fails the load like a missing file. */
  openOptions?(): object;
}

/** A process that has loaded the module, and is not started yet. */
export interface Candidate {
  readonly source: PluginSource;
  readonly instance: PluginInstance;
  readonly manifest: Manifest;
}

/** @param onRead gets the files, also if they fail to load. */
export async function loadInstance(
  source: PluginSource,
  services: HostServices,
  pinned?: PluginCode,
  onRead?: (code: PluginCode) => void,
): Promise<[PluginInstance, Manifest]> {
  const file = pinned?.file ?? (await source.locate?.()) ?? source.worker.file;
  const options = source.openOptions?.() ?? source.worker.options;
  const instance = new PluginInstance({ ...source.worker, file, options, pinned }, services, source.launch);
  const manifest = await instance.loaded;
  if (instance.code !== undefined) onRead?.(instance.code);
  if (manifest === null) throw new Error(`cannot load ${file ?? 'the schema validator'}: ${await instance.ended}`);
  return [instance, manifest];
}

export class PluginSupervisor {
  #source: PluginSource;
  readonly #services: HostServices;
  readonly #changed: () => void;
  readonly #lanes = new Map<string, Lane>();
  #instance: PluginInstance | null = null;
  /** Serializes starts, reloads and stops. */
  #transition: Promise<unknown> = Promise.resolve();
  #restartTimer: NodeJS.Timeout | undefined;
  #backoffMs = BACKOFF_MS_MIN;
  #pendingBytes = 0;
  #inFlightBytes = 0;
  #restarts = 0;
  #lastError = '';
  #crashedAt: number[] = [];
  /** The first of the crashes between which the plugin has not run stably, in {@link machineMs}. */
  #crashingSince = 0;
  /** When it last left the state `running`. */
  #ranAt = Number.NEGATIVE_INFINITY;
  /** The partitions whose last attempt has failed. */
  stalls: readonly Stall[] = [];
  /** The waits of the process that has crashed. */
  #waits: readonly Wait[] = [];
  #calls = 0;
  #isStopping = false;
  /** The code that has last started. A restart in a cluster runs it again, so that an edit does not take effect on one node. */
  #pinned: PluginCode | undefined;
  /** The last restart took the current files, and they have not started. */
  #hasTriedFiles = false;
  /** The batches that the process has not answered. */
  readonly #intercepting = new Set<ChainedIntercept>();
  #lastTrace = 0;
  /** A process whose `start` has been called, until that has ended and, in a trial, the nodes have decided on it. */
  #starting: PluginInstance | undefined;
  /** A process that ends because of one record, which is rejected or searched for. */
  #excused: PluginInstance | undefined;
  /** Of the code that this node has loaded. The manifest may have come from another node. */
  #digest: string | undefined;
  /** The content of each file when the plugin was last loaded from the disk, by URL. */
  filesRead: ReadonlyMap<string, string | null> = new Map();
  /** Calls wait while the plugin is `starting`, and fail at once while it is `restarting` after a failure. */
  state: ProcessState = 'starting';
  manifest: Manifest;
  /** Batches that were stored unchanged because the plugin failed open. */
  bypassed = 0;
  /** The process that was started last, also if it has ended. */
  lastInstance: PluginInstance | null = null;

  /**
   * Loads the module. The plugin starts with the first call of {@link setEnabled}.
   * @param changed called when the manifest or the state has changed.
   */
  static async load(source: PluginSource, services: HostServices, changed: () => void): Promise<PluginSupervisor> {
    const [instance, manifest] = await loadInstance(source, services);
    const plugin = new PluginSupervisor(source, services, changed, manifest);
    plugin.#adopt({ source, instance, manifest });
    plugin.#noteFiles(instance.code);
    return plugin;
  }

  /** @param manifest applies until the module has been loaded. */
  constructor(source: PluginSource, services: HostServices, changed: () => void, manifest: Manifest) {
    this.#source = source;
    this.#services = services;
    this.#changed = changed;
    this.manifest = manifest;
  }

  /** The failures, and the work that has waited for too long. */
  get problems(): Problem[] {
    const { stallMs = STALL_MS } = this.#source;
    const now = machineMs();
    const waits = this.#instance?.report.waits ?? [];
    const stalls = this.stalls.map(({ place, offset, error, since = now }) => ({
      ...{ since, isFailure: true },
      text: `${place} offset ${offset}: ${error}`,
    }));
    const unexplained = waits.filter(
      ({ isFailure, since, partition }) =>
        !isFailure && now - since >= stallMs && !this.stalls.some((stall) => stall.partition === partition),
    );
    return [...waits.filter(({ isFailure }) => isFailure), ...stalls, ...unexplained]
      .slice(0, WAITS_MAX)
      .map(({ text, isFailure, since }) => ({ text, isFailure, since: dateOf(since) }));
  }

  /** Set while the plugin is down after a crash, or has only just restarted. */
  get crash(): Problem | undefined {
    const isRecent = this.#crashedAt.some((at) => performance.now() - at < STABLE_MS);
    if (this.state !== 'restarting' && !(this.state === 'running' && isRecent)) return undefined;
    return { text: `its process has failed: ${this.#lastError}`, isFailure: true, since: dateOf(this.#crashingSince) };
  }

  /** False while the manifest is one that another node has stored. */
  get hasLoaded(): boolean {
    return this.#digest !== undefined;
  }

  /** A short outage does not count, because the search for the message that ends the process must stay on one node. */
  get isDown(): boolean {
    return this.state === 'restarting' && performance.now() - this.#ranAt >= DOWN_MS;
  }

  /** It is sent to other nodes, so a stalled or waiting plugin has the state `running`, and `stalledSince` or `waiting`. */
  get status(): PluginStatus {
    const { name, intercepts, consumes, onFailure, actorVersion } = this.manifest;
    const { worker, locate } = this.#source;
    const { memoryBytes = 0, partitions = 0, waiting } = this.#instance?.report ?? {};
    const { problems } = this;
    return {
      name,
      node: worker.node,
      file: worker.file ?? '',
      state: this.state,
      restarts: this.#restarts,
      lastError: this.#lastError,
      intercepts,
      consumes,
      onFailure,
      memoryBytes,
      added: locate !== undefined,
      partitions,
      ...(this.#digest && { digest: this.#digest }),
      ...(this.hasLoaded && actorVersion !== undefined && { version: actorVersion }),
      ...(waiting !== undefined && { waiting }),
      stalled: problems.map(({ text }) => text),
      ...stalledSinceOf(problems.map(({ since }) => since)),
    };
  }

  /** A plugin that keeps crashing is running most of the time, so a recent crash counts too. */
  get isFailing(): boolean {
    const { state } = withStalledState(this.status);
    return state !== 'disabled' && (state !== 'running' || this.crash !== undefined);
  }

  /** Its entry in the supervision tree. */
  get actor(): ActorStatus {
    return {
      name: `plugin/${this.manifest.name}`,
      parent: 'plugin-gateway',
      state: withPluginState(this.status).state,
      directive: 'restart',
      mailbox: this.#calls,
      crashes: this.#recentCrashes().length,
    };
  }

  get stuckActors(): StuckActors | undefined {
    return this.#instance?.report.stuckActors;
  }

  get metrics(): readonly PluginMetric[] {
    return this.#instance?.report.metrics ?? [];
  }

  /** Resolves with null if the plugin is not running, or fails before it responds. */
  async call(call: WorkerCall, bytes: Uint8Array): Promise<PluginOutcome | null> {
    const name = this.#laneOf(call);
    const lane = this.#lanes.get(name) ?? {
      queue: new Fifo<QueuedCall>(),
      resent: new Fifo<QueuedCall>(),
      pendingBytes: 0,
      inFlightBytes: 0,
    };
    const isFull = lane.pendingBytes >= QUEUE_BYTES_MAX || this.#pendingBytes >= LANES_QUEUE_BYTES_MAX;
    if (isFull && call.kind !== 'partitionsChanged')
      return { result: failed('OVERLOADED', `too many calls are waiting for plugin ${this.manifest.name}`) };
    const size = CALL_OVERHEAD_BYTES + bytes.length;
    this.#lanes.set(name, lane);
    lane.pendingBytes += size;
    this.#pendingBytes += size;
    this.#calls++;
    const outcome = await new Promise<PluginOutcome | null>((resolve) => {
      lane.queue.push({ call, bytes, resolve });
      this.#dispatchLane(lane);
    });
    lane.pendingBytes -= size;
    this.#pendingBytes -= size;
    this.#calls--;
    if (lane.pendingBytes === 0) this.#lanes.delete(name);
    return outcome;
  }

  /** Loads the module ahead of the start. If that fails, the start tries again and reports the error. */
  preload(): Promise<unknown> {
    const load = async (): Promise<void> => {
      this.#adopt(await this.loadCandidate());
    };
    return Promise.allSettled([this.#serialize(load)]);
  }

  /** Resolves once the starts and reloads that were requested so far have ended. */
  settled(): Promise<unknown> {
    return this.#transition;
  }

  /** Restarts the plugin with other options. Unlike after a failed reload, the old ones never keep running. */
  replace(source: PluginSource, manifest: Manifest): Promise<void> {
    return this.#serialize(async () => {
      this.#source = source;
      this.manifest = manifest;
      this.#pinned = undefined;
      if (this.state === 'disabled') return;
      await this.#retire('starting');
      await this.#restart();
    });
  }

  /** Starts a new process, which has no backoff to wait for. */
  restart(): Promise<void> {
    return this.replace(this.#source, this.manifest);
  }

  setEnabled(enabled: boolean): Promise<void> {
    return this.#serialize(async () => {
      if (!enabled) await this.#retire('disabled');
      else if (this.state === 'starting') await (this.#instance ? this.#run(this.#instance) : this.#restart());
      else if (this.state === 'disabled') {
        this.#pinned = undefined;
        this.#enter('starting');
        await this.#restart();
      }
    });
  }

  /** Loads the module in another process, by default from the disk. The running code is not affected. */
  async loadCandidate(pinned?: PluginCode): Promise<Candidate> {
    const source = this.#source;
    const [instance, manifest] = await loadInstance(source, this.#services, pinned, (code) => {
      if (pinned === undefined) this.#noteFiles(code);
    });
    if (manifest.name === this.manifest.name) return { source, instance, manifest };
    instance.kill('renamed');
    throw new Error(
      `plugin ${this.manifest.name} is now named ${manifest.name}; to rename it, ${source.locate ? 'remove and add it' : 'restart the node'}`,
    );
  }

  /**
   * Stops the running code and resolves once the candidate has started. Calls wait for the verdict, which keeps the
   * candidate or returns to the previous state.
   * @throws if the candidate fails to start.
   */
  tryOut(candidate: Candidate, verdict: Promise<boolean>, isNew: boolean): Promise<void> {
    return new Promise((resolve, reject) => {
      const decide = (): Promise<boolean> => {
        resolve();
        return verdict;
      };
      const step = (): Promise<void> => {
        // A candidate whose `start` hangs must not outlast the decision against it.
        void verdict.then((keeps) => (keeps ? undefined : candidate.instance.stop()));
        return this.#swap(candidate, decide, isNew);
      };
      this.#serialize(step).then(() => {
        if (this.#instance !== candidate.instance) candidate.instance.kill('it was not kept');
        reject(new Error(`plugin ${this.manifest.name} has stopped`));
      }, reject);
    });
  }

  /**
   * Reloads the plugin on this node only.
   * @param digest of the code that the other nodes run.
   * @throws if the new code is another one, or fails to load or start. The old code then keeps running.
   */
  reload(digest?: string): Promise<void> {
    return this.#serialize(async () => {
      if (this.state === 'disabled' || (digest !== undefined && digest === this.#digest)) return;
      const candidate = await this.loadCandidate();
      const found = candidate.manifest.digest;
      if ((digest ?? found) === found) return this.#swap(candidate, async () => true, false);
      candidate.instance.kill('it has other code');
      throw new Error(`its files have the digest ${found}, but the other nodes run ${digest}`);
    });
  }

  stop(): Promise<void> {
    this.#isStopping = true;
    if (this.state !== 'running') (this.#starting ?? this.#instance)?.kill('the node is stopping');
    return this.#serialize(() => this.#retire('stopped'));
  }

  #serialize(step: () => Promise<void>): Promise<void> {
    const result = this.#transition.then(() => (this.state === 'stopped' ? undefined : step()));
    this.#transition = Promise.allSettled([result]);
    return result;
  }

  async #swap(candidate: Candidate, decide: () => Promise<boolean>, isNew: boolean): Promise<void> {
    const { instance, manifest } = candidate;
    const wasDisabled = this.state === 'disabled';
    this.#noteFiles(instance.code);
    await this.#retire(wasDisabled ? 'disabled' : 'starting');
    const hasStarted = await this.#start(instance, true);
    const isKept = hasStarted && (await decide());
    this.#starting = undefined;
    if (isKept) {
      this.#pinned = instance.code;
      return this.#run(this.#adopt(candidate), instance.activate());
    }
    await instance.stop();
    if (isNew) this.#enter('stopped');
    else if (!wasDisabled) await this.#restart();
    if (hasStarted) return;
    const reason = await instance.ended;
    this.#services.logger.error({ plugin: manifest.name, reason }, 'the new code of a plugin failed to start');
    throw new Error(`plugin ${manifest.name} failed to start: ${reason.split('\n', 1)[0]}`);
  }

  #adopt({ source, instance, manifest }: Candidate): PluginInstance {
    this.#source = source;
    this.#instance = instance;
    this.#digest = manifest.digest;
    this.manifest = manifest;
    return instance;
  }

  /** A load that finds no file leaves the known ones. */
  #noteFiles(code: PluginCode | undefined): void {
    if (code?.paths.size) this.filesRead = code.paths;
  }

  #restart(): Promise<unknown> {
    return this.loadCandidate(this.#pinned).then(
      (candidate) => this.#run(this.#adopt(candidate)),
      (error: Error) => this.#failed(error.message),
    );
  }

  /** Restarts after a crash. If the current files do not load or start, the code that has crashed runs again. */
  #recover(): Promise<unknown> {
    this.#hasTriedFiles = this.#source.isStandalone === true && this.#pinned !== undefined && !this.#hasTriedFiles;
    if (!this.#hasTriedFiles) return this.#restart();
    return this.loadCandidate().then(
      (candidate) => this.#run(this.#adopt(candidate)),
      ({ message: reason }: Error) => {
        this.#services.logger.error({ plugin: this.manifest.name, reason }, 'a plugin restarts with its previous code');
        return this.#restart();
      },
    );
  }

  #start(instance: PluginInstance, isTrial: boolean): Promise<boolean> {
    const onStalls = (stalls: readonly Stall[]): void => {
      if (this.#instance !== instance) return;
      this.stalls = stalls;
      this.#lastError = stalls.at(-1)?.error ?? this.#lastError;
    };
    const started = instance.start({ stalls: this.stalls, waits: this.#waits }, onStalls, isTrial);
    this.#starting = instance;
    this.#dispatch();
    return started;
  }

  async #run(instance: PluginInstance, starting = this.#start(instance, false)): Promise<void> {
    const startedAt = performance.now();
    this.lastInstance = instance;
    void instance.ended.then((reason) => {
      if (performance.now() - startedAt > STABLE_MS) this.#backoffMs = BACKOFF_MS_MIN;
      if (this.#instance !== instance) return;
      if (this.#mayBlameRecord(instance)) this.#excused = instance;
      this.#failed(reason, instance.attempt);
    });
    const hasStarted = await starting;
    if (this.#starting === instance) this.#starting = undefined;
    if (!hasStarted || this.#instance !== instance) return;
    this.#pinned = instance.code;
    this.#hasTriedFiles = false;
    this.#enter('running');
  }

  /** A producer would repeat a record that blocks or ends the process, so the next process traces the open batches to find it. */
  #mayBlameRecord({ attempt, suspect }: PluginInstance): boolean {
    if (attempt !== null || this.manifest.onFailure === 'open' || this.#source.worker.file === null) return false;
    const open = [...this.#intercepting];
    return suspect !== null || (open.length > 0 && open.every(({ trace }) => trace === undefined));
  }

  async #retire(state: ProcessState): Promise<void> {
    const instance = this.#instance;
    this.#instance = null;
    this.stalls = [];
    this.#waits = [];
    this.#backoffMs = BACKOFF_MS_MIN;
    clearTimeout(this.#restartTimer);
    this.#enter(state);
    await instance?.stop();
  }

  #recentCrashes(): number[] {
    return this.#crashedAt.filter((at) => performance.now() - at < CRASH_WINDOW_MS);
  }

  /** @param attempt set if the `consume` handler was running. Its partition then backs off instead of the whole plugin. */
  #failed(reason: string, attempt: Stall | null = null): void {
    if (this.#isStopping) return;
    this.#waits = this.#instance?.report.waits ?? this.#waits;
    if (reason.endsWith(MOVED)) {
      this.#restartNow();
      return;
    }
    if (this.#backoffMs === BACKOFF_MS_MIN) this.#crashingSince = machineMs();
    if (attempt !== null) this.#backoffMs = BACKOFF_MS_MIN;
    const isExcused = this.#instance === this.#excused;
    const waitMs = isExcused ? 0 : this.#backoffMs;
    this.#services.logger.error({ plugin: this.manifest.name, reason, waitMs }, 'a plugin failed and will restart');
    this.#instance = null;
    this.#lastError = reason.split('\n', 1)[0] as string;
    this.#restarts++;
    this.#crashedAt = [...this.#recentCrashes(), performance.now()];
    if (attempt !== null) this.stalls = withStall(this.stalls, attempt, this.#lastError);
    if (isExcused) {
      this.#restartNow();
      return;
    }
    this.#backoffMs = Math.min(2 * waitMs, BACKOFF_MS_MAX);
    this.#enter('restarting');
    const restart = async (): Promise<void> => {
      if (this.state === 'restarting') await this.#recover();
    };
    clearTimeout(this.#restartTimer);
    this.#restartTimer = setTimeout(() => this.#serialize(restart), waitMs);
  }

  /** Calls wait for the next process. */
  #restartNow(): void {
    this.#instance = null;
    this.#enter('starting');
    void this.#serialize(async () => {
      if (this.state === 'starting' && this.#instance === null) await this.#recover();
    });
  }

  #laneOf(call: WorkerCall): string {
    if (call.kind === 'authenticate' || call.kind === 'deliver') return call.kind;
    return this.#source.worker.file === null && call.kind === 'intercept' ? call.topic : '';
  }

  #enter(state: ProcessState): void {
    if (this.state === 'running') this.#ranAt = performance.now();
    this.state = state;
    this.#changed();
    this.#dispatch();
  }

  #dispatch(): void {
    for (const lane of this.#lanes.values()) this.#dispatchLane(lane);
  }

  #dispatchLane(lane: Lane): void {
    // A `start` handler may wait for the delivery of a message to a plugin that is starting too.
    const starting = lane === this.#lanes.get('deliver') ? this.#starting : undefined;
    const instance = this.state === 'running' ? this.#instance : starting;
    while (
      (this.state !== 'starting' || instance) &&
      lane.inFlightBytes < IN_FLIGHT_BYTES_MAX &&
      this.#inFlightBytes < LANES_IN_FLIGHT_BYTES_MAX
    ) {
      const next = lane.resent.shift() ?? lane.queue.shift();
      if (next === undefined) return;
      if (instance) void this.#send(instance, lane, next);
      else next.resolve(null);
    }
  }

  async #send(instance: PluginInstance, lane: Lane, { call, bytes, resolve }: QueuedCall): Promise<void> {
    const size = CALL_OVERHEAD_BYTES + bytes.length;
    lane.inFlightBytes += size;
    this.#inFlightBytes += size;
    const next = await (call.kind === 'intercept'
      ? this.#intercept(instance, call, bytes)
      : instance.call(call, bytes));
    if (next !== null && 'kind' in next) lane.resent.push({ call: next, bytes, resolve });
    else if (next === null && this.state === 'starting' && call.kind === 'authenticate')
      lane.resent.push({ call, bytes, resolve });
    else resolve(next);
    const wasFull = this.#inFlightBytes >= LANES_IN_FLIGHT_BYTES_MAX;
    lane.inFlightBytes -= size;
    this.#inFlightBytes -= size;
    if (wasFull) this.#dispatch();
    else this.#dispatchLane(lane);
  }

  /** Returns the outcome, or the call with which the next process must continue. */
  async #intercept(
    instance: PluginInstance,
    call: ChainedIntercept,
    bytes: Uint8Array,
  ): Promise<InterceptOutcome | ChainedIntercept | null> {
    this.#intercepting.add(call);
    let outcome = (await instance.call(call, bytes)) as InterceptOutcome | null;
    this.#intercepting.delete(call);
    if (outcome === null) {
      const { suspect } = instance;
      if (this.state !== 'starting') return null;
      if (instance !== this.#excused) return call;
      if (suspect === null || suspect.trace !== call.trace) return { ...call, trace: ++this.#lastTrace };
      const reason = `plugin ${this.manifest.name} crashed on this record`;
      outcome = { result: ok([...call.rejected, [suspect.index, reason, true]]), isPartial: true };
    } else if (outcome.isPartial) {
      this.#excused = instance;
      await instance.ended;
    }
    // A producer hears of each such record at once, because several of them would outlast its request.
    const continues = outcome.isPartial && (call.independent || call.remainder === 'stored');
    return continues && outcome.result.ok ? { ...call, rejected: outcome.result.value } : outcome;
  }
}
