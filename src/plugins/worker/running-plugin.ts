/** A loaded plugin inside its process: builds its context, and turns the host's calls into handlers of its actor. */

import { deserialize, serialize } from 'node:v8';
import type { PluginOutcome, Rejection } from '../../../actors/plugins/contract.ts';
import { brokerTime } from '../../../runtime/platform/broker-now.ts';
import { groupOfPlugin } from '../../model/components/components.ts';
import { type BrokerEvent, matchesTopic, PLUGIN_NAME, PLUGIN_NAME_HELP } from '../../model/components/plugins.ts';
import { ok } from '../../model/faults.ts';
import type { NodeId } from '../../model/ids.ts';
import { MIB } from '../../model/limits.ts';
import { expiryGraceMs } from '../../records/properties.ts';
import { type Broker, faultOf } from '../broker.ts';
import type { ActorAddress, ActorContext, Delivery } from '../index.ts';
import { KeyedConsumption } from '../keyed/keyed-consumption.ts';
import { warnOfStores } from '../unused-stores.ts';
import {
  type ChainedIntercept,
  type Manifest,
  type PluginMetric,
  type Stall,
  WAITS_MAX,
  type Wait,
  type WorkerCall,
  type WorkerOptions,
  type WorkerReport,
} from '../worker-protocol.ts';
import { type ActorServices, CHILD, PluginActor } from './actor.ts';
import { declarationOf, planOf } from './consume-plan.ts';
import type { StallKeeper } from './consumer.ts';
import { Consumption } from './consumption.ts';
import type { Decoders } from './decoders.ts';
import { type AnyPlugin, type Configured, expect, manifestOf } from './definition.ts';
import { forwardedSource } from './forwarder.ts';
import { HandlerFailures } from './handler-failures.ts';
import { Interceptions } from './interceptions.ts';
import type { InterceptorSetup } from './interceptor.ts';
import { loginDecider } from './logins.ts';
import { Publisher } from './publisher.ts';
import { BATCH_MEMORY_SHARE } from './records.ts';
import type { SchemaValidator } from './schema-validator.ts';
import { Singleton } from './singleton.ts';
import { DurableState } from './state.ts';
import { checkStores } from './store-check.ts';
import { Tailer } from './tailer.ts';
import { topicReaderOf } from './topic-reader.ts';
import { UnreadPartitions } from './unread-partitions.ts';

const REJECTION_LOG_MS = 1_000;
const METRICS_MAX = 100;
const CONSUME_METRICS = ['consume_failures', 'dead_letters'];
/** These do not count against the limit. */
const HOST_METRICS = [...CONSUME_METRICS, 'missed_messages', 'handler_failures', 'events_dropped'];
const MESSAGE_BYTES_MAX = MIB;

export interface WorkerEnvironment extends Pick<ActorServices, 'crash' | 'clock'> {
  readonly keeper: StallKeeper;
  readonly announce?: InterceptorSetup['announce'];
  readonly options: WorkerOptions;
  readonly broker: Broker;
  readonly log: ActorContext['log'];
  /** Takes the batches if the plugin is the built-in validator. */
  readonly validator?: SchemaValidator;
  /** Gets each error of the plugin's own handlers that does not restart it. */
  onError?(error: unknown): void;
}

/** Resolves when the outcome has been written to the host. */
type Respond = (outcome: PluginOutcome) => Promise<void>;

export class RunningPlugin {
  readonly manifest: Manifest;
  readonly metrics = new Map<string, PluginMetric>();
  readonly actor: PluginActor;
  readonly consumption: Consumption | undefined;
  readonly singleton: Singleton | undefined;
  readonly #definition: AnyPlugin;
  readonly #environment: WorkerEnvironment;
  readonly #tailers: Tailer[] = [];
  readonly #unread: UnreadPartitions | undefined;
  readonly #failures: HandlerFailures;
  readonly #decideLogin: ReturnType<typeof loginDecider>;
  readonly #interceptions: Interceptions | undefined;
  /** The batches and logins that are not answered yet. */
  readonly #unanswered = new Set<Promise<unknown>>();
  #nextLogAt = 0;
  #startingConsumers: Promise<void> | undefined;

  constructor({ definition, options: own }: Configured, environment: WorkerEnvironment) {
    const { broker, options, log, crash, clock, keeper, announce } = environment;
    if (options.app && !definition.actors) throw new TypeError('only keyed actors can belong to an app');
    this.#definition = definition;
    this.#environment = environment;
    const declaration = declarationOf(definition, options.isBuiltIn === true);
    this.manifest = { ...manifestOf(definition, options), declaration };
    const { name, deadlineMs, routesTo } = this.manifest;
    const now = (): number => clock.now();
    const plan = planOf(definition);
    const publisher = new Publisher(broker, now, {
      name,
      hasInterceptor: definition.intercept !== undefined,
      actors: definition.actors && name,
      deadLetterTopics: [plan?.deadLetterTopic, definition.singleton?.deadLetterTopic],
    });
    let decoders: Promise<Decoders> | undefined;
    const api: ActorServices['api'] = {
      options: own,
      now,
      expiryGraceMs: (message) => expiryGraceMs(message, brokerTime()),
      log,
      state: new DurableState(broker, `plugin-state/${name}`),
      nodes: () => broker.gateway({ type: 'liveNodes' }),
      publish: (message) => publisher.publish(message),
      clusterId: () => broker.gateway({ type: 'clusterId' }),
      topic: async (topic) => {
        const { partitions, settings } = await broker.topic(topic);
        const { mqttPrefix = '', amqpExchange = '' } = settings;
        return { name: topic, partitions: partitions.length, mqttPrefix, amqpExchange };
      },
      readTopic: async (topic) => {
        await this.consumption?.checkRead(topic);
        return topicReaderOf(broker, topic);
      },
      decoder: async (topic, values) => {
        decoders ??= import('./decoders.ts').then(({ Decoders }) => new Decoders(broker));
        return (await decoders).of(topic, values);
      },
      count: (metric, by = 1) => this.#measure('counter', metric, by),
      gauge: (metric, value) => this.#measure('gauge', metric, value),
    };
    const failures = new HandlerFailures(log.error, (error, handler) => {
      api.count('handler_failures');
      if (handler !== CHILD) environment.onError?.(error);
    });
    this.#failures = failures;
    const services = { api, failures, deadlineMs, crash, clock, send: this.#send.bind(this) };
    this.actor = new PluginActor(services, { plugin: name, node: broker.node }, () => definition);
    const shared = { broker, actor: this.actor, publisher, clock, api, deadlineMs, worker: options };
    this.singleton = definition.singleton && new Singleton(name, definition.singleton, shared);
    if (plan !== undefined) {
      const tools = { ...shared, plan, keeper };
      this.consumption = plan.actors ? new KeyedConsumption(tools) : new Consumption(tools);
      this.#tailers.push(new Tailer(broker, publisher, this.consumption, log.warn));
      // A connector that a node lacks has the state `mismatched`.
      if (!options.isBuiltIn) this.#unread = new UnreadPartitions(broker, plan.group, this.consumption);
      for (const metric of CONSUME_METRICS) api.count(metric, 0);
    }
    if (routesTo.length > 0)
      this.#tailers.push(new Tailer(broker, publisher, forwardedSource(broker, publisher, this.manifest), log.warn));
    this.#decideLogin = loginDecider(definition, this.actor, failures, deadlineMs);
    const setup = { broker, failures, announce, manifest: this.manifest, batchBytesMax: this.#batchBytesMax };
    this.#interceptions =
      definition.intercept && new Interceptions({ ...setup, intercept: definition.intercept }, this.actor);
    if (definition.intercept) for (const metric of ['records_intercepted', 'records_rejected']) api.count(metric, 0);
  }

  get report(): Omit<WorkerReport, 'memoryBytes'> {
    return {
      metrics: [...this.metrics.values()],
      partitions: this.consumption ? (this.#tailers[0] as Tailer).partitions : 0,
      ...(this.consumption && { consumed: { ...(this.#tailers[0] as Tailer).consumed } }),
      runsSingleton: this.singleton?.isRunning === true,
      waiting: this.consumption?.versions?.waiting,
      stuckActors: this.consumption?.stuckActors,
      waits: [...this.#tailers, this.singleton, this.#unread, this.consumption?.versions]
        .flatMap((part) => part?.waits ?? [])
        .sort((one, other) => Number(other.isFailure) - Number(one.isFailure) || one.since - other.since)
        .slice(0, WAITS_MAX),
    };
  }

  /** Looks for messages that no node reads, and for changes of the other nodes' code. Call it regularly. */
  checkOtherNodes(): void {
    if (this.#startingConsumers === undefined) return;
    void this.#unread?.check();
    void this.consumption?.versions?.poll().then((must) => must && this.refreshPartitions());
  }

  /** The stalls and waits are those that the plugin's previous process left. */
  async start(stalls: readonly Stall[], waits: readonly Wait[] = []): Promise<void> {
    this.#tailers[0]?.inherit(waits);
    this.#startingConsumers = this.consumption?.start(stalls);
    await this.#startingConsumers;
    if (await this.actor.start()) await this.singleton?.follow();
  }

  /** @throws if the plugin would lose its stored values. Call it before {@link start}. */
  async checkStores(): Promise<void> {
    const { broker, options, log } = this.#environment;
    const plan = planOf(this.#definition);
    await this.consumption?.check();
    if (options.isBuiltIn || this.#environment.validator) return;
    if (plan !== undefined) await checkStores(broker, plan, log.warn);
    else if (this.singleton === undefined)
      void Promise.allSettled([warnOfStores(broker, groupOfPlugin(this.manifest.name), log.warn)]);
  }

  refreshPartitions(): void {
    for (const tailer of this.#tailers) void tailer.refresh();
  }

  async stop(): Promise<void> {
    await Promise.all([...this.#tailers.map((tailer) => tailer.stop()), this.singleton?.stop()]);
    await this.#environment.validator?.finishBatches();
    await Promise.all(this.#unanswered);
    await this.actor.stop();
  }

  handle(call: WorkerCall, bytes: Uint8Array, respond: Respond): Promise<unknown> {
    const { validator } = this.#environment;
    switch (call.kind) {
      case 'intercept':
        if (validator !== undefined) return this.#validate(validator, call, bytes).then(respond);
        return this.#track(this.#intercept(call, bytes, respond));
      case 'authenticate':
        return this.#track(this.#decideLogin(call).then((result) => respond({ result })));
      case 'deliver':
        // The message must queue behind the `start` handler, which follows the start of the consumers.
        return Promise.resolve(this.#startingConsumers).then(() =>
          respond({ result: ok(this.#deliver(call.actor, bytes)) }),
        );
      case 'events':
        for (const event of call.events) this.#notify(event);
        return respond({ result: ok(null) });
      case 'partitionsChanged':
        this.refreshPartitions();
        return respond({ result: ok(null) });
    }
  }

  #track(answered: Promise<void>): Promise<void> {
    this.#unanswered.add(answered);
    return answered.finally(() => this.#unanswered.delete(answered));
  }

  #notify(event: BrokerEvent): void {
    if (this.actor.isFull) this.#measure('counter', 'events_dropped', 1);
    else
      void this.actor.run((context) =>
        this.#failures.contain('onEvent', () => this.#definition.onEvent?.(event, context)),
      );
  }

  #intercept(call: ChainedIntercept, batch: Uint8Array, respond: Respond): Promise<void> {
    // The call may have been queued before a reload changed the topics.
    if (!matchesTopic(this.manifest.intercepts, call.topic)) return respond({ result: ok(call.rejected) });
    return new Promise((resolve) =>
      this.#interceptions?.add(call, batch, (outcome) => {
        this.#logRejection(call, outcome);
        return respond(outcome).then(resolve);
      }),
    );
  }

  async #validate(validator: SchemaValidator, call: ChainedIntercept, batch: Uint8Array): Promise<PluginOutcome> {
    const count = (metric: string, by = 1): void => this.#measure('counter', metric, by);
    const outcome = await validator.validate(call, batch, this.#batchBytesMax, count);
    this.#logRejection(call, outcome);
    return outcome;
  }

  get #batchBytesMax(): number {
    return Math.floor(this.#environment.options.memoryBytes * BATCH_MEMORY_SHARE);
  }

  /** Some clients, such as those of MQTT 3, never show the reason. */
  #logRejection(call: ChainedIntercept, { result }: PluginOutcome<Rejection[]>): void {
    const rejection = result.ok ? result.value[call.rejected.length] : undefined;
    if (rejection === undefined || performance.now() < this.#nextLogAt) return;
    this.#nextLogAt = performance.now() + REJECTION_LOG_MS;
    this.#environment.log.warn(`rejected a record for ${call.topic}: ${JSON.stringify(rejection[1])}`);
  }

  async #send(from: ActorAddress, to: ActorAddress<never>, message: unknown): Promise<Delivery> {
    const { broker } = this.#environment;
    const { plugin, node = broker.node, actor = '' } = to;
    const isAddress = typeof plugin === 'string' && typeof actor === 'string' && Number.isInteger(node) && node > 0;
    expect(isAddress, 'the recipient', to, '{ plugin, node?, actor? }');
    const bytes = serialize([message, from]);
    expect(bytes.length <= MESSAGE_BYTES_MAX, "the message's size", bytes.length, `at most ${MESSAGE_BYTES_MAX} bytes`);
    if (plugin === from.plugin && node === broker.node) return this.#deliver(actor, bytes);
    return broker
      .gateway<Delivery>(
        { type: 'pluginCall', call: { kind: 'deliver', plugin, actor }, payload: bytes },
        node as NodeId,
      )
      .catch((error) => (faultOf(error).code === 'OVERLOADED' ? 'full' : 'unreachable'));
  }

  #deliver(path: string, bytes: Uint8Array): Delivery {
    const [message, from] = deserialize(bytes);
    return this.actor.find(path.split('/'))?.deliver(message, from) ?? 'unreachable';
  }

  #measure(kind: PluginMetric['kind'], name: string, value: number): void {
    expect(
      Number.isFinite(value) && (kind === 'gauge' || value >= 0),
      name,
      value,
      'a number, which for a counter is not negative',
    );
    let metric = this.metrics.get(name);
    if (metric === undefined) {
      expect(typeof name === 'string' && PLUGIN_NAME.test(name), "the metric's name", name, PLUGIN_NAME_HELP);
      const own = [...this.metrics.keys()].filter((one) => !HOST_METRICS.includes(one));
      if (own.length >= METRICS_MAX && !HOST_METRICS.includes(name))
        throw new RangeError(`cannot add ${name}: a plugin can have ${METRICS_MAX} metrics`);
      metric = { name, kind, value: 0 };
      this.metrics.set(name, metric);
    }
    expect(metric.kind === kind, name, metric.kind, kind);
    metric.value = kind === 'gauge' ? value : metric.value + value;
  }
}
