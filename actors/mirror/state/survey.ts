/** Divides a cluster's state into units, each of which a promotion adopts whole or not at all. */

import type { Queue } from '../../../src/core/delivery/queue.ts';
import type { Schedule } from '../../../src/core/delivery/schedule/schedule.ts';
import type { Delegation, Principal } from '../../../src/model/access/access.ts';
import type { PartitionId, TopicId } from '../../../src/model/ids.ts';
import { resultsTopicOf } from '../../../src/model/queues/job.ts';
import { coordinatorOfPartition, type QueueRef, RELOCATION_LOG } from '../../../src/model/queues/queue.ts';
import type { Topic } from '../../../src/model/topics/topic.ts';
import { AMQP_EXTENSION } from '../../amqp/contract.ts';
import { type AmqpItem, type AmqpSources, amqpItemsOf } from '../../amqp/coordinator/translation.ts';
import type { Task } from '../../messaging/task.ts';
import { MQTT_EXTENSION } from '../../mqtt/contract.ts';
import { type MqttItem, mqttItemsOf } from '../../mqtt/coordinator/translation.ts';
import type { Engine } from '../../queue-coordinator/engine.ts';
import { SCHEDULERS } from '../../scheduler/contract.ts';
import type { Side } from './side.ts';

/** `queue` is a native indexed queue, and `parts` are the partition queues of one name in one topic. */
type Kind = 'queue' | 'parts' | 'vhost' | 'mqtt' | 'moves' | 'schedule';

export interface Unit {
  readonly key: string;
  readonly kind: Kind;
  readonly name: string;
  /** The local topics that it reads or writes. */
  readonly topics: Set<TopicId>;
  /** It also uses a topic that does not exist here. */
  isPartial: boolean;
  /** The topics in which a job queue keeps its outcomes. */
  outcomes: readonly string[];
  deadLetterTopic?: string;
  /** The local state logs to which it belongs. */
  readonly logs: Set<PartitionId>;
  /** The definitions in a virtual host, the names of a schedule's repeating messages, or a queue's partitions. */
  readonly members: Set<string>;
  readonly users: Map<string, Principal>;
  /** The backlog of a partition queue is not counted. `finished` and `scheduled` rise with what clients do. */
  readonly counts: Record<'messages' | 'finished' | 'scheduled' | 'queues' | 'sessions' | 'retained' | 'ids', number>;
}

const RECORDS_PER_TURN = 2_000;

export const MQTT_UNIT = 'mqtt//';
export const vhostUnit = (name: string): string => `vhost//${name}`;
export const scheduleUnit = ({ id, name }: Topic): string => keyOf('schedule', name, id);
export const movesUnit = (topic: TopicId | undefined): string => `moves/${topic ?? ''}/`;

function identify(side: Side, ref: QueueRef): [Kind, string, TopicId | undefined] {
  if ('topic' in ref) return ['parts', ref.name, side.topicOf(ref.topic)?.id];
  if (ref.extension === MQTT_EXTENSION) return ['mqtt', '', undefined];
  return ref.extension === AMQP_EXTENSION ? ['vhost', ref.scope ?? '', undefined] : ['queue', ref.name, undefined];
}

const keyOf = (kind: Kind, name: string, topic?: TopicId): string => `${kind}/${topic ?? ''}/${name}`;

export const unitOfQueue = (side: Side, ref: QueueRef): string => keyOf(...identify(side, ref));

/** Scopes hash alike in all clusters, but the place of a partition queue follows its partition's id. */
export function homeOf(side: Side, { window: { backlog } }: Queue, log: PartitionId): PartitionId | undefined {
  if (backlog.indexed) return log;
  const local = side.logOf(backlog.log);
  return local && coordinatorOfPartition(local);
}

/** The placement among the schedulers rotates with the topic's id. */
export const schedulerFor = (log: PartitionId, topic: TopicId, local: TopicId): PartitionId =>
  SCHEDULERS.at((SCHEDULERS.indexOf(log) + local - topic) % SCHEDULERS.length) as PartitionId;

export class Survey {
  readonly units = new Map<string, Unit>();
  /** The tables to which the tags of each coordinator's entries refer. */
  readonly prefixes = new Map<PartitionId, readonly string[]>();
  readonly sources = new Map<PartitionId, AmqpSources>();
  lastQueueId = 0;
  readonly #side: Side;

  static *of(side: Side): Task<Survey> {
    const survey = new Survey(side);
    for (const log of side.queueLogs) yield* side.withQueues(log, (engine) => survey.#addCoordinator(engine));
    for (const log of side.schedulerLogs) yield* side.withSchedule(log, (state) => survey.#addSchedule(log, state));
    return survey;
  }

  private constructor(side: Side) {
    this.#side = side;
  }

  /** Assumes that all shards have as much room as this one. Queues and schedulers take it from the same account. */
  get fitsMemory(): boolean {
    const { hasOverdrawn, queueBytes, scheduleBytes, host } = this.#side;
    const shards = host.context.shards * Math.max(1, host.metadata.cluster.members.length);
    const [queueRoom, scheduleRoom] = [host.init.queueBudget.freeBytes, host.init.schedulerBudget.freeBytes];
    return !hasOverdrawn && queueBytes / Math.max(1, queueRoom) + scheduleBytes / Math.max(1, scheduleRoom) <= shards;
  }

  #unit(log: PartitionId | undefined, kind: Kind, name: string, topic?: TopicId): Unit {
    const key = keyOf(kind, name, topic);
    const unit: Unit = this.units.get(key) ?? {
      ...{ key, kind, name, topics: new Set(), isPartial: false, outcomes: [] },
      ...{ logs: new Set(), members: new Set(), users: new Map() },
      counts: { messages: 0, finished: 0, scheduled: 0, queues: 0, sessions: 0, retained: 0, ids: 0 },
    };
    this.units.set(key, unit);
    if (log !== undefined) unit.logs.add(log);
    return unit;
  }

  #use(unit: Unit, topic: TopicId | undefined): Unit {
    const local = this.#side.topicOf(topic);
    if (local === undefined) unit.isPartial = true;
    else unit.topics.add(local.id);
    return unit;
  }

  *#each<T>(items: Iterable<T>, visit: (item: T) => void): Task {
    let count = 0;
    for (const item of items) {
      visit(item);
      if (++count % RECORDS_PER_TURN === 0) yield* this.#side.host.sleep(1);
    }
  }

  *#addCoordinator(engine: Engine): Task {
    const { state, mover, log } = engine;
    const side = this.#side;
    this.lastQueueId = Math.max(this.lastQueueId, state.lastId);
    yield* this.#each(state.queues.values(), (queue) => queue.kept || this.#addQueue(engine, queue));
    yield* this.#each(mqttItemsOf(engine), (item) => this.#addMqtt(log, item));
    yield* this.#each(amqpItemsOf(engine), (item) => this.#addAmqp(log, item));
    for (const [topic, followers] of state.followers)
      if (followers.has(MQTT_EXTENSION)) this.#use(this.#unit(log, 'mqtt', ''), topic);
    for (const [target, { messages }] of mover.state.targets) {
      if (messages.length === 0) continue;
      const topic = side.ownerOf(target);
      this.#use(this.#unit(log, 'moves', '', side.topicOf(topic)?.id), topic).counts.messages += messages.length;
    }
  }

  #addQueue({ state, log }: Engine, queue: Queue): void {
    const { ref, window, totals, settings, runAs } = queue;
    const unit = this.#unit(homeOf(this.#side, queue, log), ...identify(this.#side, ref));
    unit.counts.messages += window.length;
    unit.counts.finished += totals.acked;
    if (runAs !== undefined) unit.users.set(runAs.user, runAs);
    if (queue.extension === undefined) unit.deadLetterTopic = settings.deadLetterTopic;
    if (settings.jobs) unit.outcomes = [resultsTopicOf(ref.name), settings.deadLetterTopic];
    if ('topic' in ref) this.#use(unit, ref.topic).members.add(String(ref.partition));
    if (unit.kind !== 'queue') return;
    for (const topic of state.bindingsOf(queue)) this.#use(unit, topic);
    // A queue keeps the messages of a topic from which it was unbound.
    const extents = window.indexes.flatMap(({ pieces }) => pieces.flatMap((piece) => piece.extents));
    for (const entry of [...extents, ...[...window.slots].map((slot) => slot.entry)])
      if (entry.log !== RELOCATION_LOG) this.#use(unit, this.#side.ownerOf(entry.log));
  }

  #addMqtt(log: PartitionId, item: MqttItem): void {
    const unit = () => this.#unit(log, 'mqtt', '');
    if (item.kind === 'sources') {
      this.prefixes.set(log, item.prefixes);
      for (const topic of item.topics) this.#use(unit(), topic);
      return;
    }
    const { counts } = unit();
    if (item.kind === 'session') counts.sessions++;
    if (item.kind !== 'retained') return;
    counts.retained++;
    if (this.#side.host.init.requests.security.enabled) this.#use(unit(), this.#side.ownerOf(item.sourceLog));
  }

  #addAmqp(log: PartitionId, item: AmqpItem): void {
    if (item.kind === 'sources') {
      this.sources.set(log, item.sources);
      return;
    }
    const unit = this.#unit(log, 'vhost', item.vhost);
    if (item.kind === 'topic') this.#use(unit, item.topic);
    else if (item.member !== undefined) {
      unit.members.add(item.member);
      if (item.kind === 'queue') unit.counts.queues++;
    }
  }

  *#addSchedule(log: PartitionId, schedule: Schedule): Task {
    const unitOf = (topic: TopicId, delegations: readonly (Delegation | undefined)[] = []): Unit => {
      const local = this.#side.topicOf(topic);
      const unit = this.#unit(local && schedulerFor(log, topic, local.id), 'schedule', local?.name ?? '', local?.id);
      for (const one of delegations) if (one !== undefined) unit.users.set(one.runAs.user, one.runAs);
      return this.#use(unit, topic);
    };
    yield* this.#each(schedule.targets(), ({ id, waiting, moving, senders, nextId }) => {
      const delegations = senders.runs.map(({ delegation }) => delegation);
      unitOf(id.topic, delegations).counts.messages += waiting.count + moving.length;
      unitOf(id.topic).counts.scheduled += nextId;
    });
    for (const { topic, name, delegation, ticks } of schedule.repeats.all()) {
      unitOf(topic, [delegation]).members.add(name);
      unitOf(topic).counts.scheduled -= ticks;
    }
    for (const seen of schedule.seen.snapshot())
      if (seen.type === 'idsSeen') unitOf(seen.topic).counts.ids += seen.rows.length;
  }
}

export const counted = (count: number, noun: string): string => `${count} ${noun}${count === 1 ? '' : 's'}`;

/** Empty for a unit that holds nothing worth naming. */
export function titleOf({ kind, name, counts, members }: Unit): string {
  const list = (...all: (readonly [number, string])[]): string =>
    all.flatMap(([count, noun]) => (count > 0 ? counted(count, noun) : [])).join(', ');
  const waiting = [counts.messages, 'waiting message'] as const;
  const titled = (subject: string, contents: string): string => contents && `${subject} (${contents})`;
  switch (kind) {
    case 'parts':
      // The record of which results are kept is no queue to its users.
      return name.endsWith(resultsTopicOf('')) ? '' : `queue ${name} (its progress)`;
    case 'queue':
      return titled(`queue ${name}`, counted(...waiting));
    case 'vhost':
      return titled(
        `virtual host ${name}`,
        list([counts.queues, 'queue'], waiting) || list([members.size, 'definition']),
      );
    case 'mqtt':
      return titled('MQTT', list([counts.sessions, 'session'], waiting, [counts.retained, 'retained value']));
    case 'moves':
      return titled('dead letters and other copies', list(waiting));
    case 'schedule':
      return titled(
        name ? `topic ${name}` : 'other topics',
        list(
          [counts.messages, 'delayed message'],
          [members.size, 'repeating message'],
          [counts.ids, 'deduplication id'],
        ),
      );
  }
}
