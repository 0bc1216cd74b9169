/**
 * Retained messages (section 3.3.1.3), derived from the log by one coordinator. An internal queue takes each record
 * with the retain flag; the store indexes it and moves a copy to the compacted retained topic. When the copy comes
 * back through the same queue, the index switches to it.
 */

import { denyIndirect, denyMapping, onTopic } from '../../../src/access/indirect.ts';
import type { Consumer, EnqueueOptions } from '../../../src/delivery/consumer.ts';
import { type Fault, ok } from '../../../src/model/faults.ts';
import type { PartitionId, TopicId } from '../../../src/model/ids.ts';
import { MIB } from '../../../src/model/limits.ts';
import type { StoredMessage } from '../../../src/model/message.ts';
import { headerText, textHeader } from '../../../src/model/properties.ts';
import type { Delivery } from '../../../src/model/queue.ts';
import { expiryOf, HEADER, qosOf } from '../../../src/protocols/mqtt/records.ts';
import { NameTree } from '../../../src/routing/name-tree.ts';
import { noteRefusal } from '../../delivery/refusals.ts';
import type { QueueHandle } from '../../queue-coordinator/extension.ts';
import { type ClaimCommand, type Claimed, MQTT_EXTENSION, RETAINED_SCOPE } from '../contract.ts';
import { type Environment, type Respond, refusal } from './environment.ts';
import { ENTRY_BYTES, RetainedShares } from './retained-shares.ts';
import type { Sources } from './sources.ts';

interface Entry {
  readonly type: 'retained';
  readonly name: string;
  readonly qos: number;
  readonly expiresAt: number;
  /** Where the message can be read, and where it was first stored. */
  readonly topic: TopicId;
  readonly log: PartitionId;
  readonly offset: number;
  readonly sourceLog: PartitionId;
  readonly sourceOffset: number;
  /** The user whose share it counts against. */
  readonly user?: string;
}

export type RetainedRecord = Entry | { readonly type: 'retainedDeleted'; readonly name: string };

/** → {@link RetainedMatches} */
export interface RetainedQuery {
  readonly op: 'retained';
  readonly filters: readonly string[];
}

export interface RetainedMatches {
  readonly matches: readonly (readonly [
    filter: number,
    qos: number,
    topic: TopicId,
    log: PartitionId,
    offset: number,
  ])[];
  /** The matches reflect each source partition below this offset. Newer values are left out. */
  readonly ends: readonly (readonly [log: PartitionId, offset: number])[];
}

const QUEUE = { name: 'retained', extension: MQTT_EXTENSION, scope: RETAINED_SCOPE };
const MOVE_RETRY_MS = 20;
/** Bounds the size of one reply. */
const MATCHES_MAX = 250_000;

export class RetainedStore implements Consumer {
  readonly owner = 'retained';
  readonly credit = { messages: 0, bytes: 0 };
  readonly #environment: Environment;
  readonly #sources: Sources;
  readonly #index = new NameTree<Entry>();
  readonly #shares: RetainedShares;
  #queue: QueueHandle | undefined;
  #pending: { readonly delivery: Delivery; readonly message: StoredMessage }[] = [];
  #processed = 0;
  #queries: { readonly afterProcessed: number; readonly answer: () => void }[] = [];
  /** Messages of any kind since this coordinator started. */
  received = 0;

  constructor(environment: Environment, sources: Sources) {
    this.#environment = environment;
    this.#sources = sources;
    this.#shares = new RetainedShares(environment, this.#index);
  }

  get size(): number {
    return this.#index.size;
  }

  apply(record: RetainedRecord): void {
    const { bytes, size } = this.#index;
    this.#shares.recount(record.name, () => {
      if (record.type === 'retained') this.#index.set(record.name, record);
      else this.#index.delete(record.name);
    });
    this.#environment.host.charge(this.#index.bytes - bytes + (this.size - size) * (ENTRY_BYTES + record.name.length));
  }

  snapshot(): Iterable<RetainedRecord> {
    return this.#index.values();
  }

  start(): Fault | null {
    if (this.#queue !== undefined) return null;
    const queue = this.#environment.host.declare(QUEUE, { deliveriesMax: -1 });
    if (!queue.ok) return queue.fault;
    this.#queue = queue.value;
    queue.value.subscribe(this);
    this.#work();
    return null;
  }

  /** @param prefix the prefix index of the record's topic. */
  enqueue(prefix: number, add: (queue: QueueHandle, options: EnqueueOptions) => void): void {
    if (this.#queue !== undefined) add(this.#queue, { tag: prefix });
  }

  query({ filters }: RetainedQuery, respond: Respond<RetainedMatches>): void {
    const { host } = this.#environment;
    host.barrier((failure) => {
      if (failure !== null) return respond(refusal(failure));
      const logs = this.#sources.topics.flatMap((topic) => host.topics.get(topic)?.partitions ?? []);
      const ends = new Map(logs.map((log) => [log, host.routedTo(log) ?? 0]));
      this.#afterBacklog(() => respond(ok({ matches: this.#match(filters, ends), ends: [...ends] })));
    });
  }

  /** Refuses only after catching up with the log, because an acknowledged deletion may have made room. */
  claim({ allowance, claims, isWill }: ClaimCommand, respond: Respond<Claimed>): void {
    const first = claims.map((claim) => this.#shares.claim(allowance, ...claim, isWill));
    const retry = (): void =>
      respond(
        ok({ refusals: claims.map((claim, index) => (first[index] ? this.#shares.claim(allowance, ...claim) : null)) }),
      );
    if (first.every((refused) => refused === null)) respond(ok({}));
    else this.#environment.host.barrier(() => this.#afterBacklog(retry));
  }

  #afterBacklog(answer: () => void): void {
    this.#queries.push({ afterProcessed: this.#processed + this.#backlog, answer });
    this.drained();
  }

  /** Deletes expired messages, and forgets those whose topic is gone. */
  sweep(): void {
    const { host, now } = this.#environment;
    const topic = this.#sources.retainedTopic;
    this.#shares.sweep();
    if (topic === undefined) return;
    for (const { name, expiresAt, topic: storedIn } of this.#index.values()) {
      if (expiresAt >= now && host.topics.get(storedIn) !== undefined) continue;
      if (
        host.move({ topic, key: Buffer.from(name), value: null, headers: [textHeader(HEADER.source, 'expiry')] }) !==
        null
      )
        return;
      this.#propose({ type: 'retainedDeleted', name });
    }
  }

  deliver(deliveries: Delivery[], stored: StoredMessage[]): void {
    this.#pending = deliveries.map((delivery, index) => ({ delivery, message: stored[index] as StoredMessage }));
    this.#work();
  }

  drained(): void {
    const firstWaiting =
      this.#backlog === 0 ? -1 : this.#queries.findIndex(({ afterProcessed }) => afterProcessed > this.#processed);
    for (const { answer } of this.#queries.splice(0, firstWaiting < 0 ? this.#queries.length : firstWaiting)) answer();
  }

  cancelled({ message }: Fault): void {
    throw new Error(`the queue of retained messages failed: ${message}`);
  }

  get #backlog(): number {
    return this.#pending.length + (this.#queue?.ready ?? 0);
  }

  #match(filters: readonly string[], ends: ReadonlyMap<PartitionId, number>): RetainedMatches['matches'] {
    const { now } = this.#environment;
    const matches: RetainedMatches['matches'][number][] = [];
    for (const [index, filter] of filters.entries())
      for (const { qos, topic, log, offset, expiresAt, sourceLog, sourceOffset } of this.#index.match(filter)) {
        // An in-memory partition restarts at offset 0, so only offsets routed since the barrier count as newer.
        const isNewer =
          sourceOffset >= (ends.get(sourceLog) ?? 0) &&
          sourceOffset < (this.#environment.host.routedTo(sourceLog) ?? 0);
        if (expiresAt >= now && !isNewer && matches.push([index, qos, topic, log, offset]) === MATCHES_MAX)
          return matches;
      }
    return matches;
  }

  #work(): void {
    let count = 0;
    for (const { delivery, message } of this.#pending) {
      if (!this.#process(message, delivery.tag)) break;
      this.#queue?.remove(delivery.position);
      count++;
    }
    this.#processed += count;
    this.#pending = this.#pending.slice(count);
    this.credit.messages = this.#pending.length === 0 ? 1_000 : 0;
    this.credit.bytes = MIB;
    if (this.#pending.length > 0) this.#environment.host.after(MOVE_RETRY_MS, () => this.#work());
    else this.#queue?.wake();
    this.drained();
  }

  /** Returns false if the message must wait, because too many moves are pending. */
  #process(message: StoredMessage, prefix: number): boolean {
    const { topic, log, logOffset: offset, headers } = message;
    const name = this.#sources.nameOf(prefix, message.key)?.text;
    const target = this.#sources.retainedTopic;
    if (name === undefined || target === undefined) return true;
    const current = this.#index.get(name);
    const source = topic === target ? headerText(headers, HEADER.source) : undefined;
    if (source !== undefined) {
      if (current !== undefined && source === `${current.sourceLog}:${current.sourceOffset}`)
        this.#propose({ ...current, topic, log, offset });
      return true;
    }
    if (!this.#retain(message, name, target)) return false;
    if (message.value?.length) this.#shares.arrived(name);
    return true;
  }

  #retain(message: StoredMessage, name: string, target: TopicId): boolean {
    const { host, options, security } = this.#environment;
    const { topic, log, logOffset: offset, headers } = message;
    const current = this.#index.get(name);
    const denial =
      denyMapping(security, host.topics.get(topic), 'publish', { type: 'mqtt', name }) ??
      denyIndirect(security, undefined, [onTopic('write', options.retainedTopic)]);
    if (denial !== null) {
      noteRefusal(host.context, 'retained', name, denial);
      return true;
    }
    const value = message.value?.length ? message.value : null; // [MQTT-3.3.1-6]
    if (current === undefined && (value === null || host.full || this.size >= options.retainedMax)) {
      if (value !== null) host.context.count('mqtt_retained_refused', 1);
      return true;
    }
    // Other protocols claim no name. Their records count against the user who mapped the topic.
    const claimant = this.#shares.userOf(name);
    const mappedBy = claimant === undefined && current === undefined ? host.topics.get(topic)?.mappedBy : undefined;
    const refusedWill = current === undefined ? this.#shares.refusalOf(name) : null;
    const exceeded = refusedWill ?? (mappedBy && this.#shares.check(security.allowance(mappedBy), name));
    if (exceeded) {
      host.context.count('mqtt_retained_refused', 1);
      noteRefusal(host.context, 'retained', name, exceeded);
      return true;
    }
    const user = claimant ?? mappedBy?.user;
    // A record that another protocol wrote to the retained topic needs no copy.
    const copy = {
      topic: target,
      key: Buffer.from(name),
      value,
      valueFrom: message,
      headers: [...headers, textHeader(HEADER.source, `${log}:${offset}`)],
    };
    const failure = topic === target ? null : host.move(copy);
    if (failure?.retryable) return false;
    if (failure !== null) host.context.count('mqtt_retained_refused', 1);
    if (value === null || failure !== null) this.#propose({ type: 'retainedDeleted', name });
    else
      this.#propose({
        type: 'retained',
        name,
        qos: qosOf(headers),
        expiresAt: expiryOf(headers),
        topic,
        log,
        offset,
        sourceLog: log,
        sourceOffset: offset,
        ...(user !== undefined && { user }),
      });
    return true;
  }

  #propose(record: RetainedRecord): void {
    this.#environment.host.propose(record);
  }
}
