/** Runs a plugin in a test's own process, with the code of the real host on a broker in memory and a manual clock. */

import { setImmediate } from 'node:timers/promises';
import { serialize } from 'node:v8';
import type { LedPartition, PluginOutcome, Rejection } from '../../actors/plugins/contract.ts';
import { deferred } from '../../runtime/platform/promises.ts';
import { payloadOf } from '../base/strict-json.ts';
import { type ActorCalls, type ActorTypes, callsOf, callValueOf, parseCallValue } from '../client/actors/calls.ts';
import { CallboardError } from '../client/errors.ts';
import type { JobTypes, UntypedJobs } from '../client/jobs/types.ts';
import { type OutgoingMessage, withHeader } from '../client/message.ts';
import type { ReceivedMessage } from '../client/received-message.ts';
import { ANONYMOUS } from '../model/access/access.ts';
import { REQUEST_ID } from '../model/components/actor-requests.ts';
import {
  type ActorAlarm,
  type ActorSnapshot,
  actorTopicsOf,
  PARTITION_KEY,
  snapshotOf,
} from '../model/components/keyed-actors.ts';
import type { BrokerEvent, RecordOrigin } from '../model/components/plugins.ts';
import { id, type NodeId, type Offset, type PartitionId } from '../model/ids.ts';
import { MIB } from '../model/limits.ts';
import { Broker } from '../plugins/broker.ts';
import type { ActorAddress, Identity, Login, Plugin, Timer, ValueSchema } from '../plugins/index.ts';
import { type ConsumePlan, namesOf, planOf, stateTopicOf } from '../plugins/worker/consume-plan.ts';
import { type Configured, configure, expect } from '../plugins/worker/definition.ts';
import { isError, stackOf } from '../plugins/worker/handler-failures.ts';
import type { OffsetStore } from '../plugins/worker/offset-store.ts';
import { draftOf } from '../plugins/worker/publisher.ts';
import { buildBatch, messageAt } from '../plugins/worker/records.ts';
import { type ReadPartition, redrivenFor } from '../plugins/worker/redrive.ts';
import { parseRoute, ROUTE_HEADER } from '../plugins/worker/route-header.ts';
import { RunningPlugin } from '../plugins/worker/running-plugin.ts';
import { applyChanges, type StoredValues } from '../plugins/worker/store.ts';
import type { Cursor } from '../plugins/worker/tailer.ts';
import { type Stall, type WorkerCall, withStall } from '../plugins/worker-protocol.ts';
import { BATCH_HEADER_BYTES } from '../records/batch.ts';
import { PROPERTY, REPLY_ERROR } from '../records/properties.ts';
import { Records } from '../records/record.ts';
import { formatOf } from '../schemas/registry.ts';
import { ManualClock } from './manual-clock.ts';
import { MemoryBroker } from './plugin-broker.ts';
import { runJob, type TestedJobHandlers } from './plugin-jobs.ts';

export interface TestPluginOptions {
  /** The plugin's options, as an operator would give them. */
  readonly options?: object;
  /** Where the clock starts, in Unix ms. Default: the present. */
  readonly now?: number;
  /** The number of partitions of each topic. Default: 1. */
  readonly partitions?: number;
  /** The schemas of topics' values, as text or parsed. A message that does not match is refused. The default type is `JSON`. */
  readonly schemas?: Readonly<
    Record<string, { readonly type?: ValueSchema['type']; readonly schema: string | object }>
  >;
}

/** The options of a message to a tested actor. */
export type TestedSendOptions = Pick<OutgoingMessage, 'headers'> & { readonly requestId?: string };

export interface Interception {
  /** The record as it is stored, or null if it was rejected. */
  readonly stored: ReceivedMessage | null;
  readonly rejected: string | null;
  /** The topics that get a copy. */
  readonly routedTo: readonly string[];
}

/** One of the plugin's keyed actors. A value that is neither text nor bytes is sent as JSON. */
export interface TestedActor<State = unknown> {
  /** A copy of its committed state. Undefined if it has none. */
  readonly state: State | undefined;
  /** When its alarm without a name is due, on the manual clock. Null if it is not set. */
  readonly alarmAt: number | null;
  /** All its alarms, the earliest first. */
  readonly alarms: readonly ActorAlarm[];
  /** Set while a failed message or alarm waits for the clock to advance. */
  readonly retry: ActorSnapshot['retry'];
  readonly lastFailure: ActorSnapshot['lastFailure'];
  send(value?: unknown, options?: TestedSendOptions): Promise<void>;
  /** Resolves with the reply. Rejects with RESPONDER_FAILED if the handler fails, without waiting for the retries. */
  ask(value?: unknown, options?: TestedSendOptions): Promise<ReceivedMessage>;
}

const NODE = id<NodeId>(1);
const LOCAL_CLIENT: RecordOrigin = { protocol: 'native', user: ANONYMOUS, clientId: '', address: '127.0.0.1' };
/** The defaults of a node. */
const WORKER = { file: '', options: {}, node: NODE, deadlineMs: 5_000, memoryBytes: 512 * MIB, transactionMs: 60_000 };
const NO_BYTES = new Uint8Array(0);

/**
 * Checks a plugin and its options as a node does, and starts it.
 * @example
 * const plugin = await testPlugin(deviceStats, { options: { topic: 'readings' } });
 * await plugin.consume({ topic: 'readings', key: 'a', value: '{"temp":21}' });
 * assert.deepEqual(plugin.store().get('a'), { count: 1, mean: 21 });
 */
export async function testPlugin<Inbox, Options, On = unknown>(
  plugin: Plugin<Inbox, Options> & Partial<ActorTypes<unknown, On>>,
  { options = {}, now = Date.now(), partitions = 1, schemas = {}, ...unknown }: TestPluginOptions = {},
): Promise<TestedPlugin<Inbox, On>> {
  const [misplaced] = Object.keys(unknown);
  expect(misplaced === undefined, 'an option of testPlugin', misplaced, 'options, now, partitions or schemas');
  expect(Number.isSafeInteger(now) && now >= 0, 'now', now, 'a time in Unix ms');
  expect(Number.isInteger(partitions) && partitions >= 1 && partitions <= 1_000, 'partitions', partitions, '1 to 1000');
  // A test that imports a plugin which was compiled to CommonJS, as tsx does, gets the whole module.
  const { default: defined = plugin } = (plugin ?? {}) as { readonly default?: typeof plugin };
  const configured = await configure(defined, JSON.parse(JSON.stringify(options)));
  const clock = new ManualClock(now);
  const broker = new MemoryBroker(partitions, () => clock.now());
  for (const [topic, { type: schemaType = 'JSON', schema }] of Object.entries(schemas)) {
    expect(schema !== undefined, `schemas.${topic}.schema`, schema, 'a schema');
    const text = typeof schema === 'string' ? schema : JSON.stringify(schema);
    broker.schemas.set(topic, (await formatOf({ schemaType })).compile({ text, references: [] }));
  }
  const tested = new TestedPlugin<Inbox, On>(configured, clock, broker);
  await tested.restart();
  return tested;
}

/**
 * Each method resolves once the plugin is idle. If a handler throws where a node would restart the plugin, it is
 * restarted here too, and the method rejects with the error.
 */
export class TestedPlugin<Inbox = never, On = unknown> {
  readonly logs: { readonly level: 'debug' | 'info' | 'warn' | 'error'; readonly text: string }[] = [];
  /** What restarted the plugin, and the errors of its interceptor, logins, events and `receive`. */
  readonly crashes: unknown[] = [];
  #configured: Configured;
  #plan: ConsumePlan | undefined;
  readonly #clock: ManualClock;
  readonly #broker: MemoryBroker;
  readonly #finishedJobs = new Set<ReceivedMessage>();
  #asks = 0;
  /** By `state topic/partition`. */
  readonly #stores = new Map<string, StoredValues>();
  readonly #cursors = new Map<PartitionId, { readonly cursor: Cursor; retry?: Timer | undefined; alarm?: Timer }>();
  #running: RunningPlugin | undefined;
  #stalls: readonly Stall[] = [];
  #attempt: Stall | null = null;
  /** Resolves when the current incarnation crashes, which ends the wait for a handler that hangs. */
  #crashed: Promise<void> = Promise.resolve();
  #isDown = false;

  /** Use {@link testPlugin} instead. */
  constructor(configured: Configured, clock: ManualClock, broker: MemoryBroker) {
    this.#configured = configured;
    this.#plan = planOf(configured.definition);
    this.#clock = clock;
    this.#broker = broker;
  }

  /** The manual clock, in Unix ms. */
  get now(): number {
    return this.#clock.now();
  }

  /** The committed messages of `context.publish`, in order. */
  get published(): ReceivedMessage[] {
    const { repartition, reply } = actorTopicsOf(this.#configured.definition.name);
    const isOwn = (topic: string): boolean =>
      [this.#deadLetterTopic, repartition, reply].includes(topic) || topic.startsWith(`${this.#plan?.retryTopic}.`);
    return this.#broker.published.filter(({ topic }) => !isOwn(topic));
  }

  get deadLetters(): ReceivedMessage[] {
    return this.#broker.published.filter(({ topic }) => topic === this.#deadLetterTopic);
  }

  get #deadLetterTopic(): string | undefined {
    const { name, singleton } = this.#configured.definition;
    return this.#plan?.deadLetterTopic ?? (singleton && namesOf(name, singleton.deadLetterTopic).deadLetterTopic);
  }

  /** The messages of `context.send` to other plugins and nodes. */
  get sent(): readonly { readonly to: ActorAddress; readonly message: unknown }[] {
    return this.#broker.sent;
  }

  /** The messages whose offsets are not committed, because their partition waits for a retry. */
  get pending(): ReceivedMessage[] {
    return this.#partitions().flatMap(({ id }) => this.#broker.log(id).slice(this.#broker.offsets.get(id) ?? 0));
  }

  /** The values of `context.state`. */
  get state(): Record<string, unknown> {
    const documents = this.#broker.documents(`plugin-state/${this.#configured.definition.name}`);
    return Object.fromEntries(documents.map(({ key, json }) => [key, JSON.parse(json)]));
  }

  /** The counters and gauges since the last start. */
  get metrics(): Record<string, number> {
    return Object.fromEntries([...(this.#running?.metrics ?? [])].map(([name, { value }]) => [name, value]));
  }

  /** A copy of a partition's committed store. The topic may be omitted if only one has been consumed. */
  store<T = unknown>(topic?: string, partition = 0): Map<string, T> {
    const plan = this.#plan;
    if (plan?.actors) throw new TypeError('the plugin has keyed actors; use actor(key).state');
    if (!plan?.hasStore) throw new TypeError('the plugin has no store');
    const topics = [...new Set(this.#partitions().map((one) => (one.source ?? one).topic.name))].filter(
      (name) => stateTopicOf(plan, name) !== null,
    );
    expect(topic !== undefined || plan.isSingleton || topics.length < 2, 'topic', topic, topics.join(' or '));
    const values = this.#storeOf(plan, topic ?? topics[0] ?? '', partition) ?? [];
    return new Map([...values].map(([key, json]) => [key, JSON.parse(json)]));
  }

  /** The keyed actor of this key. Its members always show what is committed now. */
  actor<State = unknown>(key: string): TestedActor<State> {
    if (this.#plan?.actors === undefined) throw new TypeError('the plugin has no keyed actors');
    const { inbox, reply } = actorTopicsOf(this.#configured.definition.name);
    const read = (): ActorSnapshot<State> | undefined => {
      const store = [...this.#stores.values()].find((values) => values.has(key));
      return store && snapshotOf(key, store.get(key) as string, store.get(PARTITION_KEY));
    };
    const send = async (value: unknown, { requestId, headers: given = [] }: TestedSendOptions = {}) => {
      const headers = requestId === undefined ? given : withHeader(given, REQUEST_ID, requestId);
      await this.consume({ topic: inbox, key, value: payloadOf(value, 'value'), headers });
    };
    return {
      get state() {
        return read()?.version ? read()?.state : undefined;
      },
      get alarmAt() {
        return read()?.alarmAt ?? null;
      },
      get alarms() {
        const { alarms, alarmAt = null } = read() ?? {};
        return alarms ?? (alarmAt === null ? [] : [{ name: '', at: alarmAt }]);
      },
      get lastFailure() {
        return read()?.lastFailure;
      },
      get retry() {
        return read()?.retry;
      },
      send,
      ask: async (value, options) => {
        const asked = String(++this.#asks);
        const headers = withHeader(options?.headers, PROPERTY.replyTo, reply);
        await send(value, { ...options, headers: withHeader(headers, PROPERTY.correlationId, asked) });
        const answer = this.#broker.published.findLast(
          (one) => one.topic === reply && one.header(PROPERTY.correlationId) === asked,
        );
        if (answer !== undefined && answer.header(REPLY_ERROR) === undefined) return answer;
        throw new CallboardError('RESPONDER_FAILED', answer?.header(REPLY_ERROR) ?? read()?.retry?.error ?? 'no reply');
      },
    };
  }

  /** Makes typed calls of an actor, like `get` of `client.actors()`. A call rejects like {@link TestedActor.ask}. */
  get(key: string): ActorCalls<On, TestedSendOptions> {
    const { ask } = this.actor(key);
    return callsOf(async (input, options) => parseCallValue((await ask(callValueOf(input, 'input'), options)).value));
  }

  /**
   * Creates a job queue, and runs the plugin's jobs in it that have a handler, also those that their answers cause. Each job
   * runs once and without its delay, so a handler that throws fails its job for good. Other jobs wait for a later call.
   */
  async work<Types extends JobTypes<Types> = UntypedJobs>(queue: string, handlers: NoInfer<TestedJobHandlers<Types>>) {
    this.#broker.setUpJobs(queue);
    for (const job of this.#broker.published) {
      if (job.topic !== queue || this.#finishedJobs.has(job)) continue;
      if (await runJob(this.#broker, job, handlers, this.now)) this.#finishedJobs.add(job);
      await this.#settle();
    }
  }

  /** Appends messages to their topics, without interceptors, and lets the plugin consume them. */
  async consume(messages: OutgoingMessage | readonly OutgoingMessage[]): Promise<void> {
    for (const message of [messages].flat()) {
      expect(this.#plan?.reads(message.topic) === true, 'topic', message.topic, 'one that the plugin consumes');
      this.#append(message.topic, draftOf(message, this.now));
    }
    await this.#settle();
  }

  /**
   * Publishes a record as a client does. An accepted record is stored, and reaches `consume` if that covers its topic.
   * If the interceptor throws, the result is what the client would get, and the error is in {@link crashes}.
   */
  async intercept(message: OutgoingMessage, origin: Partial<RecordOrigin> = {}): Promise<Interception> {
    const draft = draftOf(message, this.now);
    const batch = buildBatch([draft], { producerId: id(0), producerEpoch: id(0), baseSequence: 0 });
    const { topic } = draft;
    const flags = { independent: true, fromPlugin: false, hasSchema: false, registryVersion: 0 };
    const origins = [[0, { ...LOCAL_CLIENT, ...origin }]] as const;
    const outcome = await this.#call({ kind: 'intercept', topic, ...flags, origins, rejected: [] }, batch);
    if (outcome?.result.ok === false) throw CallboardError.from(outcome.result.fault);
    if (outcome !== null && this.#isDown) await this.#start();
    const [, rejected = null] = (outcome?.result.value as Rejection[] | undefined)?.[0] ?? [];
    let result: Interception = { stored: null, rejected, routedTo: [] };
    if (outcome !== null && rejected === null) {
      const final = outcome.batch ?? batch;
      const records = new Records(final, final.subarray(BATCH_HEADER_BYTES));
      records.next();
      const record = messageAt(records, topic, -1);
      const routes = record.headers.flatMap((header) => parseRoute(header) ?? []);
      const { key, value, headers, timestamp } = record;
      const invalid = this.#broker.schemaFault({ key, value, headers, topic: this.#broker.topic(topic).id });
      if (invalid !== null) return this.#settle().then(() => ({ ...result, rejected: invalid.message }));
      const stored = this.#append(topic, { ...draft, key, value, headers });
      const copy = { key, value, timestamp, headers: headers.filter((header) => header.key !== ROUTE_HEADER) };
      for (const route of routes) this.#append(route.topic, { ...copy, ...route, partition: id(route.partition) });
      result = { stored, rejected, routedTo: routes.map((route) => route.topic) };
    }
    await this.#settle();
    return result;
  }

  /** Sends a message to `receive`, or to the child with this path. */
  async send(message: Inbox, actor = ''): Promise<void> {
    const from = { plugin: 'test', node: NODE };
    const outcome = await this.#call({ kind: 'deliver', plugin: '', actor }, serialize([message, from]));
    expect(
      outcome?.result.ok === true && outcome.result.value === 'sent',
      'actor',
      actor,
      'the path of a running child',
    );
    await this.#settle();
  }

  /** Calls `onEvent`. */
  async emit(event: BrokerEvent): Promise<void> {
    await this.#call({ kind: 'events', events: [event] });
    await this.#settle();
  }

  /** Calls `authenticate`, or `identify` for the type `none`. Resolves with null if the plugin does not accept the login. */
  async login(login: Login): Promise<Identity | null> {
    const outcome = await this.#call({ kind: 'authenticate', login });
    await this.#settle();
    if (outcome?.result.ok === false) throw this.crashes.at(-1);
    return outcome?.result.ok ? (outcome.result.value as Identity | null) : null;
  }

  /** Moves the clock, and runs the timers, alarms and retries that become due, in order, and then a sink's `idle`. */
  async advance(ms: number): Promise<void> {
    expect(Number.isSafeInteger(ms) && ms >= 0, 'ms', ms, 'a whole number from 0');
    const end = this.now + ms;
    const crashes = this.crashes.length;
    while (this.#clock.step(end)) await this.#work();
    for (const { cursor } of this.#cursors.values())
      if (this.#plan?.sink && cursor.idleMs) await cursor.advance([], cursor.offset);
    if (this.crashes.length > crashes) throw this.crashes[crashes];
  }

  /** Like {@link restart}, with other code or options. Use it to test `migrate`. */
  async reload<Options>(plugin: Plugin<Inbox, Options>, options: object = {}): Promise<void> {
    const configured = await configure(plugin, JSON.parse(JSON.stringify(options)));
    const [{ name }, before] = [configured.definition, this.#configured.definition];
    expect(name === before.name, 'name', name, before.name);
    [this.#configured, this.#plan, this.#stalls] = [configured, planOf(configured.definition), []];
    await this.restart();
  }

  /** Ends the plugin as a crash does, and starts it on its committed state. Variables of its module keep their values. */
  async restart(): Promise<void> {
    await this.#start();
    await this.#settle();
  }

  /** Runs the `stop` handlers. */
  async stop(): Promise<void> {
    for (const { cursor } of this.#cursors.values()) await cursor.close?.();
    const crashes = this.crashes.length;
    await Promise.race([this.#running?.stop(), this.#crashed]);
    this.#running = undefined;
    if (this.#isDown || this.crashes.length > crashes) throw this.crashes.at(-1);
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#running ? this.stop() : Promise.resolve();
  }

  get #plugin(): RunningPlugin {
    if (this.#running === undefined) throw new Error('the plugin has stopped');
    return this.#running;
  }

  /** @throws if the `start` handler fails. */
  async #start(): Promise<void> {
    this.#running?.actor.kill();
    void this.#running?.singleton?.stop();
    for (const { retry, alarm } of this.#cursors.values()) for (const timer of [retry, alarm]) timer?.cancel();
    this.#cursors.clear();
    this.#isDown = false;
    const crashed = deferred();
    this.#crashed = crashed.promise;
    const isCurrent = (): boolean => this.#running === running && !this.#isDown;
    const logAt = (level: 'debug' | 'info' | 'warn' | 'error') => (text: string) =>
      void this.logs.push({ level, text: String(text) });
    const running: RunningPlugin = new RunningPlugin(this.#configured, {
      options: { ...WORKER, onFailure: 'closed' },
      // A handler that outlives its incarnation can no longer reach the broker.
      broker: new Broker(NODE, (to, request) =>
        isCurrent() ? this.#broker.ask(to, request) : new Promise(() => null),
      ),
      log: { debug: logAt('debug'), info: logAt('info'), warn: logAt('warn'), error: logAt('error') },
      clock: this.#clock,
      keeper: {
        attempt: async (stall) => {
          if (isCurrent()) this.#attempt = stall;
        },
        keep: (stalls) => {
          if (isCurrent()) this.#stalls = stalls;
        },
      },
      onError: (error) => void this.crashes.push(isError(error) ? error : new Error(stackOf(error))),
      crash: (reason) => {
        if (!isCurrent()) return;
        if (this.#attempt !== null) this.#stalls = withStall(this.#stalls, this.#attempt, String(reason));
        this.#attempt = null;
        this.#isDown = true;
        this.crashes.push(isError(reason) ? reason : new Error(String(reason)));
        running.actor.kill();
        crashed.resolve();
      },
    });
    this.#running = running;
    await Promise.race([running.start(this.#stalls), this.#crashed]);
    if (this.#isDown) throw this.crashes.at(-1);
  }

  /** Resolves with null if the plugin crashes before it responds. */
  async #call(call: WorkerCall, bytes: Uint8Array = NO_BYTES): Promise<PluginOutcome | null> {
    const outcomes: PluginOutcome[] = [];
    const handled = this.#plugin.handle(call, bytes, async (outcome) => void outcomes.push(outcome));
    await Promise.race([handled, this.#crashed]);
    return outcomes[0] ?? null;
  }

  async #settle(): Promise<void> {
    const crashes = this.crashes.length - Number(this.#isDown);
    await this.#work();
    if (this.crashes.length > crashes) throw this.crashes[crashes];
  }

  async #work(): Promise<void> {
    do {
      await setImmediate();
      if (this.#isDown) await this.#start();
    } while (
      this.#plugin.actor.isBusy ||
      (await this.#deliver()) ||
      (await this.#wake()) ||
      (await this.#awaitHandler())
    );
  }

  /** Waits until a handler of keyed actors ends. Returns false if none is running. */
  async #awaitHandler(): Promise<boolean> {
    const results = [...this.#cursors.values()].flatMap(({ cursor }) => cursor.nextResult ?? []);
    if (results.length > 0) await Promise.race([...results, this.#crashed]);
    return results.length > 0 || [...this.#cursors.values()].some(({ cursor }) => cursor.dueInMs === 0);
  }

  /** Runs the due alarms of one partition. If there are none, it returns false, and makes the clock stop at the next ones. */
  async #wake(): Promise<boolean> {
    for (const state of this.#cursors.values()) {
      const { dueInMs = Number.POSITIVE_INFINITY, offset } = state.cursor;
      state.alarm?.cancel();
      if (dueInMs <= 0) return state.cursor.advance([], offset).then(() => true);
      if (Number.isFinite(dueInMs)) state.alarm = this.#clock.after(dueInMs, () => undefined);
    }
    return false;
  }

  /** Delivers the messages of one partition. Returns false if none has any that are due. */
  async #deliver(): Promise<boolean> {
    for (const partition of this.#partitions()) {
      const log = this.#broker.log(partition.id);
      const state = this.#cursors.get(partition.id) ?? { cursor: this.#open(partition) };
      this.#cursors.set(partition.id, state);
      const { cursor } = state;
      if (state.retry !== undefined || cursor.offset >= log.length) continue;
      const advanced = cursor.advance(log.slice(cursor.offset), id(log.length));
      const waitMs = await Promise.race([advanced, this.#crashed]).catch((error) =>
        this.#isDown ? 0 : Promise.reject(error),
      );
      if (waitMs)
        state.retry = this.#clock.after(waitMs, () => {
          state.retry = undefined;
        });
      return true;
    }
    return false;
  }

  #open(partition: ReadPartition): Cursor {
    const plan = this.#plan as ConsumePlan;
    const store = this.#storeOf(plan, (partition.source ?? partition).topic.name, partition.index);
    const { offsets } = this.#broker;
    const offsetStore: OffsetStore = {
      get offset() {
        return offsets.get(partition.id) ?? id<Offset>(0);
      },
      store,
      isTransactional: plan.isTransactional,
      exclusively: (work) => work(),
      commit: async (offset, changes, outputs) => {
        offsets.set(partition.id, offset);
        if (store !== undefined) applyChanges(store, changes);
        for (const output of outputs)
          if ('target' in output) this.#broker.publish({ ...output, topic: output.target.id });
      },
    };
    return this.#plugin.consumption?.cursorOn(partition, offsetStore) as Cursor;
  }

  #storeOf(plan: ConsumePlan, topic: string, partition: number): StoredValues | undefined {
    const stateTopic = stateTopicOf(plan, topic);
    if (stateTopic === null) return undefined;
    const key = `${stateTopic}/${plan.isSingleton ? 0 : partition}`;
    const values = this.#stores.get(key) ?? new Map();
    this.#stores.set(key, values);
    return values;
  }

  #partitions(): ReadPartition[] {
    const read = this.#broker.topics
      .filter(({ name }) => this.#plan?.reads(name))
      .flatMap((topic) => topic.partitions.map((log, index): LedPartition => ({ id: log, index: id(index), topic })));
    return this.#plan ? [...read, ...redrivenFor(this.#plan, read, this.#broker.topics)] : [];
  }

  #append(topic: string, draft: ReturnType<typeof draftOf>): ReceivedMessage {
    const stored = this.#broker.append({ ...draft, topic: this.#broker.topic(topic).id });
    if ('code' in stored) throw CallboardError.from(stored);
    return stored;
  }
}
