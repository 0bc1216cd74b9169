/**
 * Retained messages (section 3.3.1.3), derived from the log by one coordinator. An internal queue takes each record
 * with the retain flag; the store indexes it and moves a copy to the compacted retained topic. When the copy comes
 * back through the same queue, the index switches to it. A value that came through memory has no original, so its
 * entry has the offset -1 until then.
 */

import { takeNext } from '../../../src/base/take-next.ts';
import { denyIndirect, onTopic } from '../../../src/core/access/indirect.ts';
import type { Consumer } from '../../../src/core/delivery/consumer.ts';
import { type PackedEntries, type Retained, RetainedIndex, unpack } from '../../../src/core/routing/retained-index.ts';
import { appOfTopic } from '../../../src/model/budgets/app.ts';
import type { TopicSizes } from '../../../src/model/budgets/app-storage.ts';
import type { HeapCharge } from '../../../src/model/budgets/heap-charge.ts';
import { type Fault, ok } from '../../../src/model/faults.ts';
import type { PartitionId, TopicId } from '../../../src/model/ids.ts';
import { MIB } from '../../../src/model/limits.ts';
import { contentBytes, type NewMessage, type StoredMessage } from '../../../src/model/message.ts';
import { firstIdOf } from '../../../src/model/mirror/state.ts';
import type { Delivery } from '../../../src/model/queues/queue.ts';
import { expiryOf, HEADER, qosOf } from '../../../src/protocols/mqtt/records.ts';
import { headerText, textHeader } from '../../../src/records/properties.ts';
import { noteRefusal } from '../../delivery/refusals.ts';
import type { QueueHandle } from '../../queue-coordinator/extension.ts';
import { DEFERRED } from '../../state/proposals.ts';
import {
  CLAIMED_BELOW_NAMES,
  type ClaimCommand,
  type Claimed,
  type InheritCommand,
  MQTT_EXTENSION,
  RETAINED_SCOPE,
  type RetainCommand,
  TOO_MANY_RETAINED,
} from '../contract.ts';
import { type Environment, type Respond, refusal } from './environment.ts';
import {
  type RetainedMatches,
  type RetainedQuery,
  type Run,
  RunBuilder,
  type UnsavedMatch,
} from './retained-matches.ts';
import { RetainedSearches } from './retained-searches.ts';
import { RetainedShares } from './retained-shares.ts';
import { RetainedSuccession } from './retained-succession.ts';
import { RETAINED_QUEUE, type Sources } from './sources.ts';
import { type Unsaved, UnsavedRetained } from './unsaved-retained.ts';
import { WithheldRetained } from './withheld-retained.ts';

export type RetainedRecord =
  | ({ readonly type: 'retained' } & Retained)
  | { readonly type: 'retainedDeleted'; readonly name: string }
  /** Only in snapshots. */
  | ({ readonly type: 'retainedBlock' } & PackedEntries);

interface Found {
  readonly runs: Run[];
  readonly unsaved: UnsavedMatch[];
  readonly refused: number[];
  /** False if a match was left out because its copy has not come back yet. */
  isComplete: boolean;
}

const QUEUE = { name: RETAINED_QUEUE, extension: MQTT_EXTENSION, scope: RETAINED_SCOPE };
const MOVE_RETRY_MS = 20;
/** With less free memory, every publisher claims its names, so that it can be refused before the acknowledgement. */
const CLAIMED_BELOW_BYTES = 2 * MIB;
/** For the messages that were acknowledged before their publishers learned of that, and for wills. */
const UNCLAIMED_BYTES_MAX = 6 * MIB;
const EXPIRED_PER_STEP = 2_000;
/** An answer takes no further filter once it has this many matches, or twice as many as the store has messages. */
const MATCHES_MAX = 1_000_000;
/** What an unsaved match costs of that, in proportion to its size. */
const MATCH_BYTES = 16;
const UNSAVED_MATCH_BYTES = 400;

const recordOf = ({
  name,
  qos,
  expiresAt,
  topic,
  log,
  offset,
  sourceLog,
  sourceOffset,
  user,
  bytes,
}: Retained): RetainedRecord => {
  const record = { type: 'retained', name, qos, expiresAt, topic, log, offset, sourceLog, sourceOffset } as const;
  return { ...record, ...(user !== undefined && { user }), ...(bytes !== undefined && { bytes }) };
};

export class RetainedStore implements Consumer {
  readonly owner = 'retained';
  readonly credit = { messages: 0, bytes: 0 };
  readonly succession: RetainedSuccession;
  readonly #environment: Environment;
  readonly #sources: Sources;
  readonly #index = new RetainedIndex();
  readonly #shares: RetainedShares;
  readonly #searches: RetainedSearches;
  #queue: QueueHandle | undefined;
  #pending: { readonly delivery: Delivery; readonly message: StoredMessage }[] = [];
  #processed = 0;
  readonly #charge: HeapCharge;
  #queries: { readonly afterProcessed: number; readonly answer: () => void }[] = [];
  readonly #unsaved: UnsavedRetained;
  #withheld: WithheldRetained | undefined;
  /** Tells the copies of values that came through memory apart. Negative, so that it is no offset. */
  #lastSaved = 0;
  #isStopping = false;
  #isSweeping = false;

  constructor(environment: Environment, sources: Sources) {
    this.#environment = environment;
    this.#sources = sources;
    this.#shares = new RetainedShares(environment, this.#index);
    this.#searches = new RetainedSearches(environment.host);
    this.#charge = environment.host.openCharge(UNCLAIMED_BYTES_MAX);
    this.#unsaved = new UnsavedRetained(environment, (name, value) => this.#save(name, value));
    this.succession = new RetainedSuccession(environment, sources, this.#index, this.#unsaved);
  }

  get size(): number {
    return this.#index.size;
  }

  /** The copies count for the topics to which their messages were published. */
  storedCopies(): TopicSizes {
    return [...this.#index.bytesBySource].flatMap(([log, bytes]) => {
      const topic = this.#environment.host.topics.ownerOf(log)?.topic;
      return topic === undefined ? [] : [[topic.id, bytes] as const];
    });
  }

  apply(record: RetainedRecord): void {
    if (record.type === 'retainedDeleted') this.#shares.recount(record.name, () => this.#index.delete(record.name));
    else
      for (const entry of record.type === 'retained' ? [record] : unpack(record))
        this.#shares.recount(entry.name, () => this.#index.set(entry));
    this.#charge.set(this.#index.bytes);
  }

  *snapshot(): Generator<RetainedRecord> {
    for (const block of this.#index.packed()) yield { type: 'retainedBlock', ...block };
  }

  start(): Fault | null {
    if (this.#queue !== undefined) return null;
    const queue = this.#environment.host.declare(QUEUE, { deliveriesMax: -1 }, { evenIfFull: true });
    if (!queue.ok) return queue.fault;
    this.#queue = queue.value;
    this.#queue.isDerived = true;
    this.#withheld = new WithheldRetained(this.#environment, this.#sources, queue.value);
    this.succession.start();
    queue.value.subscribe(this);
    this.#work();
    return null;
  }

  /**
   * The queue for a record that is being routed. Undefined until the store has started.
   * @param name undefined for a record of the retained topic, which needs no further right.
   */
  queueFor(name: string | undefined, topic: TopicId): QueueHandle | undefined {
    return name === undefined ? this.#queue : this.#withheld?.queueFor(name, topic);
  }

  query(query: RetainedQuery, respond: Respond<RetainedMatches>, isRepeated = false): void {
    const { host } = this.#environment;
    host.barrier((failure) => {
      if (failure !== null) return respond(refusal(failure));
      const ends = new Map(this.#sources.position);
      const answer = ({ isComplete, ...found }: Found): void => {
        if (isComplete || isRepeated) respond(ok({ ...found, ends: [...ends], ...this.#shortage }));
        else this.#queryOnceSaved(query, respond);
      };
      this.#afterBacklog(() => this.#searches.run(() => this.#match(query.filters, ends, answer)));
    });
  }

  /** Some matches are on their way to the retained topic. No others may set out until the query is answered. */
  #queryOnceSaved(query: RetainedQuery, respond: Respond<RetainedMatches>): void {
    this.#unsaved.holds++;
    const answered: Respond<RetainedMatches> = (result) => {
      this.#unsaved.holds--;
      respond(result);
    };
    this.#environment.host.mover.whenMoved(() => this.query(query, answered, true), this.#sources.retainedTopic);
  }

  /** Catches up with the log first, so that an earlier message there cannot replace one of these. */
  retain({ allowance, messages }: RetainCommand, respond: Respond): void {
    const apply = (): void => {
      for (const message of messages) this.#retainInMemory(message, allowance);
      if (this.#isStopping) this.#unsaved.saveAll(() => respond(ok(null)));
      else respond(ok(null));
    };
    this.#unsaved.whenRoom(() =>
      this.#environment.host.barrier((failure) =>
        failure === null ? this.#afterBacklog(apply) : respond(refusal(failure)),
      ),
    );
  }

  /** Saves the values that came through memory without waiting for their interval. */
  saveNow(): void {
    this.#unsaved.saveNow();
  }

  saveFromNowOn(saved: () => void): void {
    this.#isStopping = true;
    this.#unsaved.saveAll(saved);
  }

  /** Needs no barrier: what the log holds beyond the predecessor's state is newer, and replaces these values. */
  inherit({ values }: InheritCommand, respond: Respond): void {
    for (const value of values)
      if (this.succession.accepts(value)) this.#retainInMemory(value.message, value.allowance);
    this.#unsaved.saveAll(() => respond(ok(null)));
  }

  #retainInMemory(message: NewMessage, allowance: RetainCommand['allowance']): void {
    const { host, options, security } = this.#environment;
    const name = this.#sources.nameOf(0, message.key)?.text;
    const sourceLog = host.topics.get(message.topic)?.partitions[0];
    if (name === undefined || sourceLog === undefined) return;
    if (!message.value?.length) this.succession.noteDeleted(name);
    if (!this.#unsaved.has(name) && this.#index.get(name) === undefined) {
      if (!message.value?.length) return;
      const isFull = this.#shares.room <= this.#unsaved.size || this.#checkMemory(name) !== null;
      if (isFull || (allowance !== undefined && this.#shares.claim(allowance, name, 0) !== null)) {
        host.context.count('mqtt_retained_refused', 1);
        return;
      }
    }
    const denial = denyIndirect(security, undefined, [onTopic('write', options.retainedTopic)]);
    if (denial === null) this.#unsaved.set(name, { ...message, sourceLog, allowance });
    else noteRefusal(host.context, 'retained', name, denial);
  }

  /** Returns false if the value must wait, because too many moves are pending. */
  #save(name: string, { key, value, headers, sourceLog }: Unsaved): boolean {
    const { host, now } = this.#environment;
    const topic = this.#sources.retainedTopic;
    const log = topic === undefined ? undefined : host.topics.get(topic)?.partitions[0];
    if (topic === undefined || log === undefined) return false;
    this.#lastSaved = Math.min(this.#lastSaved - 1, -Math.floor(now) * 1_000);
    const sourceOffset = this.#lastSaved;
    const failure = host.mover.move({
      topic,
      key,
      value,
      headers: [...headers, textHeader(HEADER.source, this.#sourceText(sourceLog, sourceOffset))],
    });
    if (failure?.retryable) return false;
    if (failure !== null) host.context.count('mqtt_retained_refused', 1);
    const entry = { name, qos: 0, expiresAt: expiryOf(headers), topic, log, offset: -1, sourceLog, sourceOffset };
    const isKept = value !== null && failure === null;
    this.#propose(isKept ? recordOf({ ...entry, user: this.#shares.userOf(name) }) : { type: 'retainedDeleted', name });
    this.#shares.arrived(name);
    return true;
  }

  /** Refuses only after catching up with the log, because an acknowledged deletion may have made room. */
  claim({ allowance, claims, isWill }: ClaimCommand, respond: Respond<Claimed>): void {
    const first = claims.map((claim) => this.#shares.claim(allowance, ...claim, isWill));
    const retry = (): void =>
      respond(
        ok({
          ...this.#shortage,
          refusals: claims.map((claim, index) => (first[index] ? this.#shares.claim(allowance, ...claim) : null)),
        }),
      );
    if (first.every((refused) => refused === null)) respond(ok(this.#shortage));
    else this.#environment.host.barrier(() => this.#afterBacklog(retry));
  }

  get #shortage(): Pick<Claimed, 'wantsClaims'> {
    const { host } = this.#environment;
    const isShort = host.budget.freeBytes < CLAIMED_BELOW_BYTES || this.#shares.room < CLAIMED_BELOW_NAMES;
    return isShort ? { wantsClaims: true } : {};
  }

  #afterBacklog(answer: () => void): void {
    const wait = (): void => {
      this.#queries.push({ afterProcessed: this.#processed + this.#backlog, answer });
      this.drained();
    };
    if (this.#withheld === undefined) wait();
    else this.#withheld.whenMoved(wait);
  }

  /** Deletes expired messages, and forgets those whose topic is gone. */
  sweep(): void {
    this.#shares.sweep();
    if (!this.#isSweeping) this.#deleteStale();
  }

  #deleteStale(): void {
    const { host, now } = this.#environment;
    const all = this.#index.stale(
      now,
      (storedIn) => this.#environment.metadata.storedTopic(storedIn) !== undefined,
      (expiresAt) => this.#environment.latestExpiry(expiresAt),
    );
    const stale = this.#sources.retainedTopic === undefined ? [] : takeNext(all, EXPIRED_PER_STEP);
    let failure: Fault | null = null;
    for (const { name } of stale) failure ??= this.delete(name);
    this.#isSweeping = failure?.retryable ?? stale.length === EXPIRED_PER_STEP;
    if (this.#isSweeping) host.after(MOVE_RETRY_MS, () => host.mover.whenMoved(() => this.#deleteStale()));
  }

  /**
   * Visits the messages that match, including all that were acknowledged before the call. A message that only the mover
   * has so far, as on a full disk, has the offset -1.
   */
  search(filter: string, visit: (entry: Retained) => void, done: (failure: Fault | null) => void): void {
    const match = (): void => this.#searches.enqueue(this.#visit(filter, visit, done));
    const { host } = this.#environment;
    const catchUp = (): void =>
      host.barrier((failure) => (failure === null ? this.#afterBacklog(match) : done(failure)));
    this.saveNow();
    if (this.#queue === undefined) done(null);
    else host.mover.whenMovedOrRefused(catchUp, this.#sources.retainedTopic);
  }

  *#visit(filter: string, visit: (entry: Retained) => void, done: (failure: null) => void): Generator<void> {
    const { now } = this.#environment;
    yield* this.#index.match(filter, (entry) => !this.#environment.hasExpired(entry.expiresAt, now) && visit(entry));
    done(null);
  }

  /** Deletes a message and its copy. The fault is retryable while too many moves are pending. */
  delete(name: string): Fault | null {
    const topic = this.#sources.retainedTopic;
    const tombstone = { key: Buffer.from(name), value: null, headers: [textHeader(HEADER.source, 'expiry')] };
    const failure = topic === undefined ? null : this.#environment.host.mover.move({ ...tombstone, topic });
    this.succession.noteDeleted(name);
    if (failure === null) this.#propose({ type: 'retainedDeleted', name });
    return failure;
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

  /** A value that changes between two steps may be left out, because the subscriber gets the change itself. */
  *#match(
    filters: readonly string[],
    ends: ReadonlyMap<PartitionId, number>,
    done: (found: Found) => void,
  ): Generator<void> {
    const { now, host } = this.#environment;
    const found: Found = { runs: [], unsaved: [], refused: [], isComplete: true };
    let room = Math.max(MATCHES_MAX, 2 * this.size);
    for (const [index, filter] of filters.entries()) {
      const builder = new RunBuilder();
      if (room <= 0) {
        found.refused.push(index);
        continue;
      }
      const unsaved = new Map(this.#unsaved.match(filter));
      yield* this.#index.match(filter, (entry) => {
        const { name, offset, expiresAt, sourceLog, sourceOffset } = entry;
        // An in-memory partition restarts at offset 0, so only offsets routed since the barrier count as newer.
        const isNewer = sourceOffset >= (ends.get(sourceLog) ?? 0) && sourceOffset < (host.routedTo(sourceLog) ?? 0);
        if (this.#environment.hasExpired(expiresAt, now) || isNewer || (unsaved.size > 0 && unsaved.has(name))) return;
        if (offset < 0) found.isComplete = false;
        else builder.add(entry);
      });
      for (const [name, { value, headers }] of unsaved) {
        if (value === null || this.#environment.hasExpired(expiryOf(headers), now)) continue;
        found.unsaved.push([index, name, value, headers]);
        room -= (UNSAVED_MATCH_BYTES + name.length + value.length) / MATCH_BYTES;
      }
      room -= builder.count;
      found.runs.push(...builder.finish(index, this.#sources.retainedTopic));
    }
    done(found);
  }

  #work(): void {
    let count = 0;
    for (const { delivery, message } of this.#pending) {
      if (!this.#process(message, delivery)) break;
      count++;
    }
    // A change of the queue between two records would put a checkpoint between them.
    for (const { delivery } of this.#pending.slice(0, count)) this.#queue?.remove(delivery.position);
    this.#processed += count;
    this.#pending = this.#pending.slice(count);
    this.credit.messages = this.#pending.length === 0 ? 1_000 : 0;
    this.credit.bytes = MIB;
    if (this.#pending.length > 0) this.#environment.host.after(MOVE_RETRY_MS, () => this.#work());
    else this.#queue?.wake();
    this.#withheld?.resume();
    this.drained();
  }

  /** Returns false if the message must wait, because too many moves are pending. */
  #process(message: StoredMessage, { tag: prefix }: Delivery): boolean {
    const { topic, log, logOffset: offset, headers } = message;
    const name = this.#sources.nameOf(prefix, message.key)?.text;
    const target = this.#sources.retainedTopic;
    if (name === undefined || target === undefined) return true;
    const current = this.#index.get(name);
    const source = topic === target ? headerText(headers, HEADER.source) : undefined;
    if (source !== undefined) {
      if (current !== undefined && source === this.#sourceText(current.sourceLog, current.sourceOffset))
        this.#environment.host.propose(recordOf({ ...current, topic, log, offset }), DEFERRED);
      return true;
    }
    if (!this.#retain(message, name, target)) return false;
    if (message.value?.length) this.#shares.arrived(name);
    return true;
  }

  #retain(message: StoredMessage, name: string, target: TopicId): boolean {
    const { host, security } = this.#environment;
    const { topic, log, logOffset: offset, headers } = message;
    const current = this.#index.get(name);
    // A record that has waited long may have been copied to the relocation log. Its topic still decides who may read it.
    const sourceLog = host.topics.get(topic)?.partitions[message.partition] ?? log;
    const sourceOffset = message.offset;
    this.#unsaved.delete(name);
    const value = message.value?.length ? message.value : null; // [MQTT-3.3.1-6]
    if (value === null) this.succession.noteDeleted(name);
    if (current === undefined && value === null) return true;
    // Other protocols claim no name. Their records count against the user who mapped the topic.
    const claimant = this.#shares.userOf(name);
    const mappedBy = claimant === undefined && current === undefined ? host.topics.get(topic)?.mappedBy : undefined;
    const refused =
      current === undefined
        ? (this.#shares.refusalOf(name) ?? this.#shares.checkRoom(name, true) ?? this.#checkMemory(name))
        : null;
    const exceeded = refused ?? (mappedBy && this.#shares.check(security.allowance(mappedBy), name));
    if (exceeded) {
      host.context.count('mqtt_retained_refused', 1);
      host.loseFromMqtt('retained', 1);
      if (exceeded !== TOO_MANY_RETAINED) noteRefusal(host.context, 'retained', name, exceeded);
      return true;
    }
    const user = claimant ?? mappedBy?.user;
    // A record that another protocol wrote to the retained topic needs no copy.
    const copy = {
      topic: target,
      key: Buffer.from(name),
      value,
      valueFrom: message,
      headers: [...headers, textHeader(HEADER.source, this.#sourceText(sourceLog, sourceOffset))],
    };
    const app = appOfTopic(this.#environment.metadata.documents, host.topics.get(topic)?.name ?? '');
    // A recovery finds a record on disk again, so its copy and its entry can share the writes of later ones.
    const isOnDisk = host.topics.get(topic)?.settings.engine === 'local';
    const propose = (record: RetainedRecord): void => host.propose(record, isOnDisk ? DEFERRED : 0);
    const failure = topic === target ? null : host.mover.move(copy, undefined, isOnDisk ? 'derived' : 'owed');
    if (failure?.retryable) return false;
    if (failure !== null) host.context.count('mqtt_retained_refused', 1);
    if (value === null || failure !== null) propose({ type: 'retainedDeleted', name });
    else {
      const entry = { name, qos: qosOf(headers), expiresAt: expiryOf(headers), topic, log, offset };
      propose(recordOf({ ...entry, sourceLog, sourceOffset, user, ...(app && { bytes: contentBytes(copy) }) }));
    }
    return true;
  }

  #sourceText(log: PartitionId, offset: number): string {
    return `${firstIdOf(this.#environment.host.topics, log)}:${offset}`;
  }

  #checkMemory(newName: string): Fault | null {
    if (this.#charge.mayGrow(2 * newName.length) || this.#shares.isGranted(newName)) return null;
    return this.#environment.host.refusal('another retained message');
  }

  #propose(record: RetainedRecord): void {
    this.#environment.host.propose(record);
  }
}
