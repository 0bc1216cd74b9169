/**
 * Tells which queues and MQTT sessions read some topics, and how many messages of them they have not finished. The
 * sessions are counted from running totals if all their messages come from these topics. If MQTT also reads other topics,
 * the sessions are visited, in short steps, as the queues of AMQP are. No spilled page is read.
 */

import type { Block } from '../../src/core/delivery/index/block.ts';
import type { IndexEntry } from '../../src/core/delivery/index/entry.ts';
import { Page } from '../../src/core/delivery/index/page.ts';
import type { Queue } from '../../src/core/delivery/queue.ts';
import type { Fault } from '../../src/model/faults.ts';
import type { PartitionId, TopicId } from '../../src/model/ids.ts';
import {
  type BacklogQuery,
  type Backlogs,
  type Dependent,
  foldDependents,
  mergeDependents,
  type OffsetSpan,
  type StartedPart,
} from '../../src/model/operations/dependents.ts';
import { listsResults } from '../../src/model/queues/kept-jobs.ts';
import { definitionOf, isPopQueue } from '../../src/model/queues/named-queue.ts';
import { RELOCATION_LOG } from '../../src/model/queues/queue.ts';
import {
  amqpHolder,
  deadLettersIn,
  type Holder,
  isShareGroup,
  mqttMapping,
  tracksDeadLetters,
} from '../../src/model/topics/holders.ts';
import { gatherEach } from '../messaging/gather.ts';
import { MQTT_EXTENSION, RETAINED_SCOPE, WITHHELD_SCOPE } from '../mqtt/contract.ts';
import { isAboveQos0 } from './qos.ts';
import type { Queues } from './roles.ts';
import type { Router } from './router.ts';

/** Queues and index entries that are visited before the coordinator serves other messages. */
const VISITS_PER_STEP = 4_000;
/** Once a query has decoded this many entries, it judges each further block by its first and last entry. */
const DECODED_MAX = 200_000;

const RETAINED_QUEUE = { name: 'retained', extension: MQTT_EXTENSION, scope: RETAINED_SCOPE };

/** Share groups and RocketMQ's POP groups are queues too, but their users expect retention to apply. */
export const followsRetention = ({ client }: Queues, { ref, settings, extension }: Queue): boolean =>
  extension === undefined && (isPopQueue(ref, settings) || isShareGroup(client.metadata.documents, ref.name));

/** @param topic the name of a topic that the queue reads. */
export function holderOf({ client }: Queues, queue: Queue, topic = ''): Holder {
  const { documents } = client.metadata;
  const { name, scope = '' } = queue.ref as { name: string; scope?: string };
  const isWithheld = name === RETAINED_QUEUE.name && scope.startsWith(WITHHELD_SCOPE);
  if (queue.extension === MQTT_EXTENSION)
    return isWithheld ? mqttMapping(scope.slice(WITHHELD_SCOPE.length)) : { kind: 'mqtt session', name: '' };
  if (queue.extension !== undefined) return amqpHolder(scope, name);
  if (!tracksDeadLetters(documents, queue, topic)) return { kind: 'queue', name: queue.ref.name };
  return deadLettersIn(documents, topic) ?? { kind: 'dead letters', name: topic };
}

/** How many messages of a span a queue has not finished. */
export const unfinishedIn = (engine: Queues, queue: Queue, span: OffsetSpan): number =>
  new BacklogCount(engine, { topics: [], spans: [span], isWhole: false }, new Set()).count(queue);

/** How many QoS 1 and 2 messages of a span the MQTT sessions have not finished. */
export function unfinishedInSessions(engine: Queues, span: OffsetSpan): number {
  const counter = new BacklogCount(engine, { topics: [], spans: [span], isWhole: false }, new Set(), isAboveQos0);
  let count = 0;
  for (const queue of engine.state.visible()) {
    if (queue.extension !== MQTT_EXTENSION) continue;
    const usage = { lowest: span.before, bytes: 0 };
    queue.window.measure(span, usage);
    if (usage.lowest < span.before) count += counter.count(queue);
  }
  return count;
}

/** Waits until the records that were committed before the query are routed to their queues. */
export function queueBacklogs(
  engine: Queues,
  router: Router,
  query: BacklogQuery,
  then: (result: Backlogs | Fault) => void,
): void {
  const followers = new Set(query.topics.flatMap(({ id }) => [...(engine.state.followers.get(id) ?? [])]));
  gatherEach<number | string, Fault | null>(
    [...followers],
    (follower, done) => router.barrier(follower, done),
    (failures) => {
      const failure = failures.find((one) => one !== null);
      if (failure) return then(failure);
      const steps = new BacklogCount(engine, query, followers).run();
      const advance = (): void => {
        const step = steps.next();
        if (step.done) then(step.value);
        else engine.client.after(0, advance);
      };
      advance();
    },
  );
}

class BacklogCount {
  readonly #engine: Queues;
  readonly #query: BacklogQuery;
  readonly #followers: ReadonlySet<number | string>;
  readonly #includes: ((entry: IndexEntry) => boolean) | undefined;
  readonly #spans: ReadonlyMap<PartitionId, OffsetSpan>;
  readonly #names: ReadonlyMap<TopicId, string>;
  readonly #lowest = new Map<PartitionId, number>();
  /** The followers that have had records of other topics too. */
  readonly #mixed = new Set<number | string>();
  #visits = 0;
  #decoded = 0;
  #isEstimate = false;

  constructor(
    engine: Queues,
    query: BacklogQuery,
    followers: ReadonlySet<number | string>,
    includes?: (entry: IndexEntry) => boolean,
  ) {
    this.#includes = includes;
    this.#engine = engine;
    this.#query = query;
    this.#followers = followers;
    this.#spans = new Map(query.spans.map((span) => [span.log, span]));
    this.#names = new Map(query.topics.map(({ id, name }) => [id, name]));
    const { state, client } = engine;
    for (const [topic, ofTopic] of query.isWhole ? state.followers : []) {
      if (this.#names.has(topic)) continue;
      const hasRecords = client.topics.get(topic)?.partitions.some((log) => state.routed.get(log) !== 0);
      for (const follower of hasRecords ? ofTopic : []) this.#mixed.add(follower);
    }
  }

  *run(): Generator<void, Backlogs> {
    const { state, extensions, client } = this.#engine;
    const natives: Dependent[] = [];
    const amqp: Dependent[] = [];
    const popGroups: string[] = [];
    const parts: StartedPart[] = [];
    let protectedAmqpQueue: string | undefined;
    const withheld = this.#withheldRetained();
    const hasTotals = this.#hasAllInSpans(MQTT_EXTENSION);
    const sessions = {
      kind: 'mqtt session' as const,
      name: '',
      consumers: 0,
      unconsumed: 0,
      ...(hasTotals && this.#sessionTotals(withheld)),
    };
    const visited = new Set(
      [...extensions.keys()].filter((name) => this.#reads(name) && !(hasTotals && name === MQTT_EXTENSION)),
    );
    const topicNames = new Set(this.#names.values());
    for (const queue of visited.size > 0 ? state.queues.values() : state.natives()) {
      if (++this.#visits >= VISITS_PER_STEP) {
        this.#visits = 0;
        yield;
      }
      const { ref, extension, settings } = queue;
      if (queue.remains !== undefined || queue.isDormant || (extension !== undefined && !visited.has(extension)))
        continue;
      if (this.#query.isWorkOnly && followsRetention(this.#engine, queue)) continue;
      if (extension === undefined) {
        const dependent = this.#native(queue);
        if (dependent !== null) natives.push(dependent);
        if (dependent !== null && 'topic' in ref && client.topics.get(ref.topic)?.grownAt !== undefined)
          parts.push([dependent.name, ref.topic, ref.partition, dependent.kind]);
        if (dependent !== null && isPopQueue(ref, settings)) popGroups.push(ref.name);
        continue;
      }
      const unconsumed = queue.window.length === 0 ? 0 : this.count(queue);
      if (extension !== MQTT_EXTENSION) {
        const isReader = unconsumed > 0 || topicNames.has(extensions.get(extension)?.topicOf?.(queue) ?? '');
        if (isReader) amqp.push({ ...holderOf(this.#engine, queue), unconsumed });
        if (unconsumed > 0 && extensions.get(extension)?.isProtected?.(queue)) protectedAmqpQueue = amqp.at(-1)?.name;
      } else if (unconsumed > 0 && ref.name !== RETAINED_QUEUE.name) {
        sessions.consumers++;
        sessions.unconsumed += unconsumed;
      }
    }
    // The parts of a native queue have several coordinators, so only the requester can count such queues.
    const dependents = [
      ...mergeDependents([...natives, ...this.#formerReaders()]),
      ...foldDependents(amqp),
      ...(sessions.consumers ? [sessions] : []),
      ...withheld
        .map((queue) => ({ ...holderOf(this.#engine, queue), unconsumed: this.count(queue) }))
        .filter(({ unconsumed }) => unconsumed > 0),
    ];
    return {
      dependents,
      lowest: [...this.#lowest],
      popGroups,
      parts,
      isEstimate: this.#isEstimate,
      protectedAmqpQueue,
    };
  }

  /** The queues that read a topic of the query until it was deleted, and still exist. */
  #formerReaders(): Dependent[] {
    const { state, client } = this.#engine;
    return state.formerReaders.all.flatMap(([topic, name, isPopGroup]) => {
      if (!this.#names.has(topic) || client.metadata.topic(topic) !== undefined) return [];
      const exists = isPopGroup || definitionOf(client.metadata.documents, name).kind !== 'unused';
      return exists ? { kind: 'queue', name, unconsumed: 0 } : [];
    });
  }

  /** A topic whose mapping was removed still has `keepUnconsumed`, and may still have messages in queues. */
  #reads(extension: string): boolean {
    const { metadata } = this.#engine.client;
    const wasMapped = (id: TopicId): boolean => {
      const topic = metadata.topic(id);
      return topic?.settings.keepUnconsumed === true && topic.version > 1;
    };
    return this.#followers.has(extension) || [...this.#names.keys()].some(wasMapped);
  }

  #hasAllInSpans(follower: number | string): boolean {
    return this.#query.isWhole && this.#followers.has(follower) && !this.#mixed.has(follower);
  }

  /** The queues of the retained messages that wait for a right; see mqtt/coordinator/withheld-retained.ts. */
  #withheldRetained(): Queue[] {
    const { state, client } = this.#engine;
    const prefixes = ['', ...this.#query.topics.flatMap(({ id }) => client.topics.get(id)?.settings.mqttPrefix || [])];
    return prefixes.flatMap((prefix) => state.find({ ...RETAINED_QUEUE, scope: WITHHELD_SCOPE + prefix }) ?? []);
  }

  #sessionTotals(withheld: readonly Queue[]): { consumers: number; unconsumed: number } {
    const { state, touched } = this.#engine;
    for (const queue of touched) state.recount(queue);
    const { queues, messages } = state.totalsOf(MQTT_EXTENSION);
    const retained = [state.find(RETAINED_QUEUE), ...withheld].flatMap((queue) => queue?.counted || []);
    return { consumers: queues - retained.length, unconsumed: retained.reduce((left, one) => left - one, messages) };
  }

  #native(queue: Queue): Dependent | null {
    const { ref, id } = queue;
    if (!('topic' in ref)) {
      const unconsumed = this.count(queue);
      return unconsumed > 0 || this.#followers.has(id) ? { kind: 'queue', name: ref.name, unconsumed } : null;
    }
    const topic = this.#names.get(ref.topic);
    if (topic === undefined || listsResults(this.#engine.client.metadata.documents, ref, topic)) return null;
    const unconsumed = this.count(queue);
    return { ...holderOf(this.#engine, queue, topic), unconsumed };
  }

  count({ window, extension, id }: Queue): number {
    const { backlog } = window;
    const isAllInSpans = this.#hasAllInSpans(extension ?? id);
    let count = 0;
    this.#visits += window.size;
    for (const { entry, reason } of window.slots)
      if (reason !== 'completed' && reason !== 'cancelled') count += this.#ofEntry(entry);
    for (const index of window.indexes)
      for (const piece of index.pieces) {
        this.#visits++;
        count += piece instanceof Page ? this.#ofPage(piece) : this.#ofBlock(piece, isAllInSpans);
      }
    const span = backlog.indexed ? undefined : this.#spans.get(backlog.log);
    if (backlog.indexed || span === undefined) return count;
    const from = Math.max(span.begin, backlog.next);
    this.#need(span.log, Math.max(span.begin, backlog.peek().position));
    for (const [first, last] of backlog.returned?.ranges ?? [])
      count += Math.max(0, Math.min(last + 1, span.before) - Math.max(first, span.begin));
    for (const hole of backlog.holes ?? []) if (hole >= from && hole < span.before) count--;
    return count + Math.max(0, span.before - from);
  }

  #need(log: PartitionId, offset: number): void {
    if (offset < (this.#lowest.get(log) ?? Number.POSITIVE_INFINITY)) this.#lowest.set(log, offset);
  }

  #ofEntry(entry: IndexEntry): number {
    if (this.#includes?.(entry) === false) return 0;
    const { log, logOffset } = entry;
    const span = this.#spans.get(log);
    if (span === undefined || logOffset < span.begin || logOffset >= span.before) return 0;
    this.#need(log, logOffset);
    return 1;
  }

  #ofBlock(block: Block, isAllInSpans: boolean): number {
    const { head, tail, length } = block;
    const ends = this.#ofEntry(head) + this.#ofEntry(tail);
    if (length <= 2 || (isAllInSpans && ends === 2)) return (length * ends) / 2;
    if (this.#decoded >= DECODED_MAX) {
      this.#isEstimate = true;
      return Math.ceil((length * ends) / 2);
    }
    this.#decoded += length;
    this.#visits += length;
    return block.entries().reduce((count, entry) => count + this.#ofEntry(entry), 0);
  }

  /** A page knows only the range of offsets and the bytes that it has in each log. */
  #ofPage({ extents, length }: Page): number {
    let [inSpans, all] = [0, 0];
    for (const { log, lowest, highest, bytes } of extents) {
      if (log === RELOCATION_LOG) continue;
      const { begin = 0, before = 0 } = this.#spans.get(log) ?? {};
      const offsets = Math.max(0, Math.min(before, highest + 1) - Math.max(begin, lowest));
      if (offsets > 0) this.#need(log, Math.max(begin, lowest));
      inSpans += bytes * (offsets / (highest + 1 - lowest));
      all += bytes;
    }
    this.#isEstimate ||= inSpans > 0 && inSpans < all;
    return inSpans === 0 ? 0 : Math.round((length * inSpans) / all);
  }
}
