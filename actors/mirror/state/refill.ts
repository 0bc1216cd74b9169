/**
 * Gives this cluster's AMQP queues and MQTT sessions the messages that a backup's had in the restored topics. Unlike a
 * promotion, a restore adopts no definitions, and must leave the messages of other topics alone. So each coordinator gets
 * the state that it would have if the topic had just been deleted and kept for undo: the entries are on the topic's shelves,
 * and routing has stopped where the backup's had. Both resume when the topic gets its name.
 */
import { appendTo } from '../../../src/base/collections.ts';
import type { Queue } from '../../../src/core/delivery/queue.ts';
import { keyOf, type QueueRecord } from '../../../src/core/delivery/queue-state.ts';
import { id, type PartitionId, type PartitionIndex, type TopicId } from '../../../src/model/ids.ts';
import { type Dependent, foldDependents } from '../../../src/model/operations/dependents.ts';
import { consumerText } from '../../../src/model/operations/impact-text.ts';
import { coordinatorOfScope, type IndexedQueueRef } from '../../../src/model/queues/queue.ts';
import { overriddenSettings } from '../../../src/model/queues/queue-settings.ts';
import type { Topic } from '../../../src/model/topics/topic.ts';
import { AMQP_EXTENSION } from '../../amqp/contract.ts';
import { type AmqpMerge, type AmqpSources, amqpSourcesOf } from '../../amqp/coordinator/translation.ts';
import type { Task } from '../../messaging/task.ts';
import { MQTT_EXTENSION } from '../../mqtt/contract.ts';
import { type MqttMerge, mqttItemsOf, mqttPrefixesOf } from '../../mqtt/coordinator/translation.ts';
import { unfinishedIn } from '../../queue-coordinator/backlogs.ts';
import type { Engine } from '../../queue-coordinator/engine.ts';
import { asKeptShelves, type Lanes, type MergedState } from '../../queue-coordinator/translation.ts';
import { Entries } from './entries.ts';
import type { Side } from './side.ts';
import type { Survey, Unit } from './survey.ts';

type Output = MergedState & { readonly mqtt: MqttMerge };

/** What a refill needs of the merge that it is part of. */
export interface Merge {
  readonly outputs: ReadonlyMap<PartitionId, Output>;
  readonly amqp: AmqpMerge;
  nextQueueId(): number;
}

/** One of this cluster's queues. An MQTT session without messages has none yet. */
interface Receiver {
  readonly log: PartitionId;
  readonly user: string | undefined;
  id?: number;
  readonly lanes?: Lanes;
}

/** A restored topic, and how the backup's coordinators routed it. */
interface Filled {
  readonly topic: Topic;
  /** Maps the backup's entries of this topic, and leaves out all others. */
  readonly entries: Entries;
  prefix?: string | undefined;
  source?: AmqpSources[number] | undefined;
  /** The next offsets to route, by extension and by this cluster's coordinator. */
  readonly next: Map<string, readonly number[]>;
}

const isRefillable = ({ extension, ref }: Queue): boolean =>
  extension === AMQP_EXTENSION || (extension === MQTT_EXTENSION && ref.name !== 'retained');

export class Refill {
  readonly #filled: readonly Filled[];
  /** By the key of their ref. */
  readonly #receivers = new Map<string, Receiver>();
  /** The coordinators that have receivers: for MQTT under '', and otherwise by virtual host. */
  readonly #logs = new Map<string, Set<PartitionId>>();
  readonly #records = new Map<PartitionId, QueueRecord[]>();
  readonly #missing: Dependent[] = [];

  /** @param sideOf the backup's state, with the ids of only this topic. */
  constructor(topics: readonly Topic[], sideOf: (topic: Topic) => Side) {
    this.#filled = topics.map((topic) => ({ topic, entries: new Entries(sideOf(topic), new Map()), next: new Map() }));
  }

  /** For the operator. */
  get notes(): string[] {
    return foldDependents(this.#missing).map(
      (one) =>
        `${one.unconsumed} of the restored messages belonged to ${consumerText(one)}, now missing or of another user; they can be read from their topic`,
    );
  }

  /** The backup's MQTT and virtual hosts that routed the topics. Any of them may have messages of a topic that none routed. */
  unitsIn({ units }: Survey): Unit[] {
    const all = [...units.values()].filter(({ kind }) => kind === 'mqtt' || kind === 'vhost');
    return this.#filled.flatMap(({ topic }) => {
      const routing = all.filter(({ topics }) => topics.has(topic.id));
      return routing.length > 0 ? routing : all;
    });
  }

  /** Call first, for each of this cluster's coordinators. */
  *findReceivers(engine: Engine): Task {
    const { log, state } = engine;
    const add = (ref: IndexedQueueRef, receiver: Receiver): void => {
      const vhost = (ref.extension === AMQP_EXTENSION && ref.scope) || '';
      this.#receivers.set(keyOf(ref), receiver);
      this.#logs.set(vhost, (this.#logs.get(vhost) ?? new Set(vhost ? [coordinatorOfScope(vhost)] : [])).add(log));
    };
    for (const item of mqttItemsOf(engine))
      if (item.kind === 'session')
        add({ name: 'session', extension: MQTT_EXTENSION, scope: item.client }, { log, user: item.user });
    for (const queue of state.visible()) {
      const { id, ref, runAs, settings, window } = queue;
      const lanes = { priorityMax: settings.priorityMax, ends: window.backlog.lanes.map(({ end }) => end) };
      if (isRefillable(queue)) add(ref, { log, id, user: runAs?.user, lanes });
    }
  }

  /** Call for each of the backup's coordinators. */
  *collect(engine: Engine, merge: Merge): Task {
    const { log, state } = engine;
    const [sources, routedSources] = amqpSourcesOf(engine);
    const prefixes = mqttPrefixesOf(engine);
    for (const filled of this.#filled) {
      const { topic, entries } = filled;
      const former = topic.origin?.topic as TopicId;
      filled.source = routedSources.get(former) ?? filled.source;
      filled.prefix = prefixes.get(former) ?? filled.prefix;
      for (const extension of [MQTT_EXTENSION, AMQP_EXTENSION]) noteRouted(filled, engine, extension, log);

      for (const queue of [...state.visible()].filter(isRefillable)) {
        const receiver = this.#receiverOf(queue);
        const output = receiver && merge.outputs.get(receiver.log);
        if (receiver === undefined || output === undefined) {
          this.#noteMissing(engine, queue, topic);
          continue;
        }
        const { ref, extension = '', settings, runAs } = queue;
        if (receiver.log !== log) noteRouted(filled, engine, extension, receiver.log);
        const retag =
          extension === MQTT_EXTENSION ? output.mqtt.retagOf(ref) : merge.amqp.retagOf(sources, entries, output.log);
        const shelves = yield* asKeptShelves(engine, queue, entries, retag, topic.id, receiver.lanes);
        if (shelves.length === 0) continue;
        if (receiver.id === undefined) {
          receiver.id = merge.nextQueueId();
          const declared = { id: receiver.id, ref, settings: overriddenSettings(settings), ...(runAs && { runAs }) };
          appendTo(this.#records, output.log, { type: 'declared', ...declared });
        }
        for (const shelf of shelves) appendTo(this.#records, output.log, { ...shelf, id: receiver.id });
      }
    }
  }

  /** Call once the output has this cluster's own queues. */
  *write(output: Output): Task {
    for (const record of this.#records.get(output.log)?.splice(0) ?? []) yield* output.add(record);
  }

  /** Call last, for each output. */
  follow(output: Output, { amqp }: Merge): void {
    const { log } = output;
    for (const { topic, entries, prefix, source, next } of this.#filled) {
      const follow = (extension: string): void =>
        output.follow(topic, extension, next.get(`${extension}/${log}`) ?? topic.mirror?.restores?.ends ?? []);
      if (prefix !== undefined && this.#logs.get('')?.has(log)) {
        output.mqtt.route(topic.id, prefix);
        follow(MQTT_EXTENSION);
      }
      if (source !== undefined && this.#logs.get(source.vhost)?.has(log)) {
        amqp.route(log, source, entries);
        follow(AMQP_EXTENSION);
      }
    }
  }

  /** A name that another user has taken since must not get the former user's messages. */
  #receiverOf({ ref, runAs }: Queue): Receiver | undefined {
    const receiver = this.#receivers.get(keyOf(ref));
    return runAs === undefined || receiver?.user === undefined || receiver.user === runAs.user ? receiver : undefined;
  }

  #noteMissing(engine: Engine, queue: Queue, { id: topic, origin }: Topic): void {
    const { name, scope = '' } = queue.ref as IndexedQueueRef;
    const whole = { topic, partition: id<PartitionIndex>(0), begin: 0, before: Number.MAX_SAFE_INTEGER };
    const counts =
      queue.window.length === 0
        ? []
        : (origin?.partitions ?? []).map((log) => unfinishedIn(engine, queue, { ...whole, log }));
    const unconsumed = counts.reduce((sum, count) => sum + count, 0);
    const isAmqp = queue.extension === AMQP_EXTENSION;
    if (unconsumed > 0)
      this.#missing.push({ kind: isAmqp ? 'amqp queue' : 'mqtt session', name: isAmqp ? name : scope, unconsumed });
  }
}

/** A coordinator resumes at the lowest offset of those whose queues it has now. */
function noteRouted({ topic, next }: Filled, { state }: Engine, extension: string, log: PartitionId): void {
  const { topic: former, partitions = [] } = topic.origin ?? {};
  if (former === undefined || !state.followers.get(former)?.has(extension)) return;
  const key = `${extension}/${log}`;
  const starts = state.following.starts.get(former)?.get(extension);
  const lowest = next.get(key) ?? topic.mirror?.restores?.ends ?? [];
  const routedIn = (one: PartitionId): number => Math.max(state.routed.get(one) ?? 0, starts?.get(one) ?? 0);
  next.set(
    key,
    partitions.map((one, index) => Math.min(routedIn(one), lowest[index] ?? 0)),
  );
}
