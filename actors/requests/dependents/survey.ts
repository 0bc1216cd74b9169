/**
 * Collects what depends on topics from the partitions, the coordinators, the schedulers and the metadata. An actor that
 * does not answer in time becomes a note, so a survey always ends with a result.
 */

import { CLUSTER, type ResourceType } from '../../../src/model/access/access.ts';
import { mapsExchange, qualifiedName, vhostOf } from '../../../src/model/amqp/mapping.ts';
import { componentsOf, consumesTopic } from '../../../src/model/components/components.ts';
import { type Fault, fault, ok, type Result } from '../../../src/model/faults.ts';
import { GROUP_PARTITIONS, id, type PartitionId } from '../../../src/model/ids.ts';
import type { Documents } from '../../../src/model/metadata/documents.ts';
import { isReadOnly, isRestoreLink } from '../../../src/model/mirror/link.ts';
import { isPrefix } from '../../../src/model/mqtt/mapping.ts';
import {
  type BacklogQuery,
  type Backlogs,
  type Dependent,
  type Dependents,
  foldDependents,
  mergeDependents,
  NO_ANSWER,
  type OffsetSpan,
  unstartedBacklogs,
} from '../../../src/model/operations/dependents.ts';
import type { Impact } from '../../../src/model/operations/impact.ts';
import { hasProtectedQueue, protectedReader } from '../../../src/model/operations/protection.ts';
import { definitionOf } from '../../../src/model/queues/named-queue.ts';
import { deadLetterOwners, holderText, mqttMapping, unnamedHolderText } from '../../../src/model/topics/holders.ts';
import type { Topic, TopicSettings } from '../../../src/model/topics/topic.ts';
import type { ReplyOf } from '../../../src/requests/request.ts';
import { actorsInUse, queueLogsInUse } from '../../delivery/in-use.ts';
import { routersOf } from '../../delivery/work.ts';
import { gatherEach } from '../../messaging/gather.ts';
import { type Task, wait } from '../../messaging/task.ts';
import type { PartitionResponse } from '../../partition/contract.ts';
import { BACKLOGS_COMMAND } from '../../queue-coordinator/contract.ts';
import { SCHEDULERS } from '../../scheduler/contract.ts';
import { askBriefly } from '../ask-queue-coordinator.ts';
import { askGroupCoordinator } from '../groups.ts';
import { askPartition, type RequestContext, together } from '../request-context.ts';
import { askScheduler } from '../scheduling.ts';
import { publisherNotes } from './publishers.ts';

/** A coordinator that is loading or moving does not answer. */
const ANSWER_MS_MAX = 2_000;
/** Partitions that are asked at once. */
const PARTITIONS_PER_ROUND = 256;
/** Keeps a query small enough to pass between threads. */
const SPANS_PER_QUERY = 500;

const QUEUES_MISSING = `A queue coordinator ${NO_ANSWER}, so some queues and MQTT sessions may be missing or counted too low.`;
const MARKERS = 'The counts include the markers that end transactions, so they can be too high.';

type Described = Extract<PartitionResponse, { readonly type: 'described' }>;
/** A partition with all of its offsets. */
export type Measured = OffsetSpan &
  Pick<Described, 'expiry' | 'holders' | 'sizeBytes' | 'end' | 'durable'> & { readonly hiddenBytes: number };

export class Survey {
  readonly #context: RequestContext;
  readonly #found: Dependent[] = [];
  readonly #notes = new Set<string>();
  /** Why the records that {@link consumers} was asked about must not be deleted. */
  #protection: Fault | null = null;

  constructor(context: RequestContext) {
    this.#context = context;
  }

  get documents(): Documents {
    return this.#context.metadata.documents;
  }

  add(...dependents: readonly Dependent[]): void {
    this.#found.push(...dependents);
  }

  note(sentence: string): void {
    this.#notes.add(sentence);
  }

  mayDescribe(type: ResourceType, name: string): boolean {
    const { security, principal } = this.#context;
    const user = principal?.();
    return user === undefined || security.authorize(user, 'describe', { type, name }) === null;
  }

  result(): Dependents {
    return { dependents: this.shown(this.#found), notes: [...this.#notes] };
  }

  /** The result of counting a deletion of records, which is refused if a protected queue needs some of them. */
  unlessProtected(impact: Impact): Result<{ readonly impact: Impact }> {
    return this.#protection === null ? ok({ impact }) : { ok: false, fault: this.#protection };
  }

  /** Only a coordinator knows which queues read a topic, and which AMQP queues are protected. */
  mayFeedProtected({ settings }: Topic): boolean {
    return (
      Boolean(settings.amqpVhost || settings.amqpExchange || settings.keepUnconsumed) ||
      hasProtectedQueue(this.documents)
    );
  }

  #protectionOf(dependents: readonly Dependent[], amqpQueue: string | undefined): Fault | null {
    const isProtected = ({ kind, name }: Dependent): boolean =>
      (kind === 'queue' || kind === 'dead letters') && definitionOf(this.documents, name).settings.protected === true;
    const holder = amqpQueue
      ? ({ kind: 'amqp queue', name: amqpQueue, unconsumed: 1 } as const)
      : dependents.find((one) => one.unconsumed > 0 && isProtected(one));
    if (holder !== undefined) return protectedReader(this.shown([holder])[0] as Dependent);
    const isIncomplete = this.#notes.has(QUEUES_MISSING) && hasProtectedQueue(this.documents);
    const message = 'a queue coordinator did not answer, and a protected queue may need these messages';
    return isIncomplete ? { ...fault('UNAVAILABLE', message), isProtected: true } : null;
  }

  /** Names a dependent only if the user's list of groups, queues or plugins would. */
  shown(dependents: readonly Dependent[]): Dependent[] {
    const { all } = componentsOf(this.#context.metadata.documents);
    const seesAll = this.mayDescribe('cluster', CLUSTER.name);
    const mayName = ({ kind, name }: Dependent): boolean => {
      if (seesAll || kind === 'mapping' || kind === 'mirror') return true;
      if (kind === 'amqp queue') return this.mayDescribe('queue', name);
      return this.mayDescribe('group', all.find((one) => one.kind === kind && one.name === name)?.group ?? name);
    };
    return foldDependents(dependents, mayName);
  }

  /** Asks several actors at once, and returns the answers that arrive. */
  *#askAll<Key, Answer>(
    keys: readonly Key[],
    ask: (key: Key, then: (answer: Result<Answer>) => void, deadline: number) => void,
    ifMissing: string,
  ): Task<Answer[]> {
    const deadline = this.#context.monotonic() + ANSWER_MS_MAX;
    const results = yield* wait<Result<Answer>[]>((resume) =>
      gatherEach(keys, (key, then) => ask(key, then, deadline), resume),
    );
    if (results.some((result) => !result.ok)) this.note(ifMissing);
    return results.flatMap((result) => (result.ok ? [result.value] : []));
  }

  /** @param settingsOf asks each partition also what it would delete with these settings. */
  *measure(topics: readonly Topic[], settingsOf?: (topic: Topic) => TopicSettings): Task<Measured[]> {
    const all = topics.flatMap((topic) => topic.partitions.map((_, index) => ({ topic, index })));
    const measured: Measured[] = [];
    for (let at = 0; at < all.length; at += PARTITIONS_PER_ROUND) {
      const round = all.slice(at, at + PARTITIONS_PER_ROUND);
      const answers = yield* together(round.map((part) => this.#measureOne(part.topic, part.index, settingsOf)));
      if (answers.includes(null)) this.note(`Some partitions ${NO_ANSWER}, so their messages are not counted.`);
      measured.push(...answers.filter((answer) => answer !== null));
    }
    return measured;
  }

  *#measureOne(topic: Topic, index: number, settingsOf?: (topic: Topic) => TopicSettings): Task<Measured | null> {
    const log = topic.partitions[index] as PartitionId;
    const request = { type: 'describe', ...(settingsOf && { settings: settingsOf(topic) }) } as const;
    const described = yield* askPartition<'described'>(this.#context, log, request, ANSWER_MS_MAX);
    if (!described.ok) return null;
    const {
      begin,
      appended: before,
      expiry,
      holders,
      hasMarkers,
      sizeBytes,
      hiddenBytes = 0,
      end,
      durable,
    } = described.value;
    if (hasMarkers && before > begin) this.note(MARKERS);
    const span: OffsetSpan = { topic: topic.id, partition: id(index), log, begin, before };
    return { ...span, sizeBytes, hiddenBytes, end, durable, ...(expiry && { expiry }), ...(holders && { holders }) };
  }

  /** What the groups, queues, sessions and components that read the topics still need of the spans. */
  *backlogs(
    topics: BacklogQuery['topics'],
    spans: readonly OffsetSpan[],
    isWhole: boolean,
    isWorkOnly = false,
  ): Task<Backlogs> {
    if (spans.length <= SPANS_PER_QUERY) return yield* this.#queryBacklogs(topics, spans, isWhole, isWorkOnly);
    const rounds: Backlogs[] = [];
    for (let at = 0; at < spans.length; at += SPANS_PER_QUERY) {
      const part = spans.slice(at, at + SPANS_PER_QUERY);
      const ids = new Set(part.map(({ topic }) => topic));
      rounds.push(
        yield* this.#queryBacklogs(
          topics.filter((topic) => ids.has(topic.id)),
          part,
          false,
          isWorkOnly,
        ),
      );
    }
    // A set of consumers is taken for the same set in each round.
    const all = rounds.flatMap(({ dependents }) => mergeDependents(dependents));
    const sizeOf = (kind: string): number => Math.max(...all.map((one) => (one.kind === kind && one.consumers) || 0));
    return {
      dependents: mergeDependents(all).map((one) => (one.consumers ? { ...one, consumers: sizeOf(one.kind) } : one)),
      lowest: rounds.flatMap(({ lowest }) => lowest),
      protectedAmqpQueue: rounds.find((round) => round.protectedAmqpQueue)?.protectedAmqpQueue,
    };
  }

  *#queryBacklogs(
    topics: BacklogQuery['topics'],
    spans: readonly OffsetSpan[],
    isWhole: boolean,
    isWorkOnly: boolean,
  ): Task<Backlogs> {
    const context = this.#context;
    const query = {
      topics: topics.map(({ id, name }) => ({ id, name })),
      spans: spans.flatMap(({ topic, partition, log, begin, before }) =>
        before > begin ? { topic, partition, log, begin, before } : [],
      ),
      isWhole,
      isWorkOnly,
    };
    const command = { call: 'queueCommand', extension: BACKLOGS_COMMAND, scope: '', command: query } as const;
    const ofQueues = (yield* this.#askAll<PartitionId, unknown>(
      queueLogsInUse(context.metadata),
      (log, then, deadline) => askBriefly(context, log, command, then, deadline),
      QUEUES_MISSING,
    )).map((reply) => (reply as { result: Backlogs }).result);
    const popGroups = ofQueues.flatMap((answer) => answer.popGroups ?? []);
    const ofGroups = (yield* this.#askAll<number, unknown>(
      Array.from({ length: GROUP_PARTITIONS }, (_, index) => index + 1),
      (key, then, deadline) =>
        askGroupCoordinator(context, key, { call: 'groups', backlogs: { ...query, popGroups } }, 0, then, deadline),
      `A group coordinator ${NO_ANSWER}, so some groups may be missing, and plugins and connectors counted too high.`,
    )).flatMap((reply) => (reply as ReplyOf<'groups'>).backlogs ?? []);
    const parts = ofQueues.flatMap((answer) => answer.parts ?? []);
    const answers = [...ofQueues, ...ofGroups, unstartedBacklogs(parts, query.spans)];
    if (answers.some(({ isEstimate }) => isEstimate)) this.note('The counts of large backlogs are estimates.');
    const dependents = answers.flatMap((answer) => answer.dependents);
    const others = this.#componentsWithoutOffsets(query, dependents);
    const routes = this.#unrouted(query.spans);
    return {
      dependents: [...dependents, ...others.dependents, ...routes.dependents],
      lowest: [...answers, others, routes].flatMap(({ lowest }) => lowest),
      protectedAmqpQueue: ofQueues.find((answer) => answer.protectedAmqpQueue)?.protectedAmqpQueue,
    };
  }

  /** The records that plugins have yet to examine for routes. */
  #unrouted(spans: readonly OffsetSpan[]): Backlogs {
    const waiting = spans.flatMap(({ topic, partition: index, log, begin, before }) =>
      (routersOf(this.#context.metadata, { topic, index }) ?? [])
        .map(({ name, offset }) => ({ name, log, from: Math.max(begin, offset), before }))
        .filter(({ from }) => from < before),
    );
    return {
      dependents: waiting.map(({ name, from, before }) => ({ kind: 'plugin', name, unconsumed: before - from })),
      lowest: waiting.map(({ log, from }) => [log, from]),
    };
  }

  /** A component that has no group yet needs every record. */
  #componentsWithoutOffsets({ topics, spans }: BacklogQuery, known: readonly Dependent[]): Backlogs {
    const components = componentsOf(this.#context.metadata.documents);
    const owners = new Set(topics.map(({ name }) => components.ownerOfTopic(name)));
    const dependents: Dependent[] = [];
    const lowest = new Map<PartitionId, number>();
    for (const component of components.all) {
      const { kind, name } = component;
      if (known.some((one) => one.kind === kind && one.name === name)) continue;
      const read = new Set(topics.flatMap((topic) => (consumesTopic(component, topic.name) ? topic.id : [])));
      const needed = spans.filter(({ topic }) => read.has(topic));
      if (read.size > 0 || owners.has(component)) dependents.push({ kind, name, unconsumed: lengthOf(needed) });
      for (const { log, begin } of needed) lowest.set(log, begin);
    }
    return { dependents, lowest: [...lowest] };
  }

  /** Adds the delayed and repeating messages that wait for the topics. */
  *addSchedules(topics: readonly Topic[]): Task {
    const context = this.#context;
    const ids = new Set(topics.map((topic) => topic.id));
    const counts = (yield* this.#askAll<PartitionId, unknown>(
      actorsInUse(context.metadata).flatMap(({ log }) => (SCHEDULERS.includes(log) ? log : [])),
      (log, then, deadline) => askScheduler(context, log, { call: 'countScheduled' }, then, deadline),
      `A scheduler ${NO_ANSWER}, so some delayed and repeating messages may be missing.`,
    )) as ReplyOf<'countScheduled'>[];
    for (const { parts, repeatCounts = [] } of counts) {
      for (const { topic, messages } of parts)
        if (ids.has(topic)) this.add({ kind: 'delayed', name: '', unconsumed: messages });
      for (const [topic, consumers] of repeatCounts)
        if (ids.has(topic)) this.add({ kind: 'repeat', name: '', consumers, unconsumed: 0 });
    }
  }

  /** Like {@link backlogs}, with the dead letters that have never been listed, which therefore have no queue. */
  *consumers(topics: readonly Topic[], spans: readonly OffsetSpan[], isWhole: boolean): Task<Dependent[]> {
    const backlogs = yield* this.backlogs(topics, spans, isWhole);
    const dependents = [...backlogs.dependents];
    const owners = deadLetterOwners(this.#context.metadata.documents);
    for (const topic of topics) {
      const name = owners.get(topic.name);
      if (name === undefined || dependents.some((one) => one.kind === 'dead letters' && one.name === name)) continue;
      const unconsumed = lengthOf(spans.filter((one) => one.topic === topic.id));
      dependents.push({ kind: 'dead letters', name, unconsumed });
    }
    if (lengthOf(spans) > 0) this.#protection ??= this.#protectionOf(dependents, backlogs.protectedAmqpQueue);
    return dependents;
  }

  /** Names the consumers for which the topic's retention is waiting. Call it after {@link addTopics}. */
  noteHolders({ name }: Topic, partitions: readonly Measured[]): void {
    const all = partitions.flatMap(({ holders = [] }) => holders.map((one) => ({ ...one, unconsumed: 0 })));
    const present = this.shown(all.filter((holder) => !this.#hasLetGo(holder)));
    for (const one of present) this.note(one.consumers ? unnamedHolderText(name) : holderText(one, name));
  }

  /** A partition remembers a holder until it asks again, although the holder's messages may have been relocated since. */
  #hasLetGo({ kind, name }: Dependent): boolean {
    if (kind !== 'amqp queue' && kind !== 'mqtt session') return false;
    const holds = (one: Dependent): boolean => one.kind === kind && [name, ''].includes(one.name) && one.unconsumed > 0;
    return !this.#found.some(holds) && ![...this.#notes].some((note) => note.includes(NO_ANSWER));
  }

  /** Adds everything that depends on the topics, and returns the number of their offsets. */
  *addTopics(topics: readonly Topic[], measured?: readonly Measured[]): Task<number> {
    const spans = measured ?? (yield* this.measure(topics));
    for (const dependent of yield* this.consumers(topics, spans, true)) this.add(dependent);
    for (const topic of topics) this.add(...linksOf(topic));
    for (const note of publisherNotes(
      this.#context,
      topics.map(({ id }) => id),
    ))
      this.note(note);
    yield* this.addSchedules(topics);
    return lengthOf(spans);
  }
}

export const lengthOf = (spans: readonly OffsetSpan[]): number =>
  spans.reduce((sum, { begin, before }) => sum + before - begin, 0);

/** The topic's mappings, and the mirror that writes it. */
function linksOf({ settings, mirror }: Topic): Dependent[] {
  const { mqttPrefix = '', amqpExchange = '' } = settings;
  const mappings = [
    ...(isPrefix(mqttPrefix) ? [mqttMapping(mqttPrefix).name] : []),
    ...(mapsExchange(settings) ? [`AMQP exchange ${qualifiedName(vhostOf(settings), amqpExchange)}`] : []),
  ];
  const mirrors = isReadOnly(mirror) && !isRestoreLink(mirror) ? [mirror.name] : [];
  return [
    ...mappings.map((name): Dependent => ({ kind: 'mapping', name, unconsumed: 0 })),
    ...mirrors.map((name): Dependent => ({ kind: 'mirror', name, unconsumed: 0 })),
  ];
}
