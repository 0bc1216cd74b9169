/**
 * The group coordinator: membership, assignment, committed offsets and lag. Kind `coordinator`, keyed
 * 1..GROUP_PARTITIONS, started on demand. Each owns the groups that hash to its key and stores them in the internal
 * partition of that number.
 * Lives on: shard `key % shards`. View: its groups.
 */

import type { Actor, Address, Context, Drain } from '../../runtime/actor.ts';
import { unreachable } from '../../src/base/assert.ts';
import { decodeGroupRecord, type GroupRecord } from '../../src/core/group/record.ts';
import { type Fault, fault } from '../../src/model/faults.ts';
import { id, type PartitionId } from '../../src/model/ids.ts';
import type { ShardMetadata } from '../../src/model/metadata/shared-metadata.ts';
import { type MetadataRequest, type MetadataResponse, metadataCacheAddress } from '../metadata-cache/contract.ts';
import type { PartitionRequest } from '../partition/contract.ts';
import type { RetentionAnswer, RetentionQuery } from '../queue-coordinator/contract.ts';
import { StateLog, type StateLogMessage, type StateLogWake, type StateMachine } from '../state/log.ts';
import type { StateCodec } from '../state/record.ts';
import type { TransactionsResponse } from '../transactions/contract.ts';
import type { CoordinatorRequest, CoordinatorResponse, OffsetsTopicRequest } from './contract.ts';
import { GroupCalls, type GroupRules } from './group-calls.ts';
import { OffsetsTopic } from './offsets-topic.ts';
import { retentionNeeds } from './retention.ts';
import { GroupTopics } from './topics.ts';

/** Messages to self. `tick`: check deadlines. `expire`: expire offsets. */
type Wake = { readonly type: 'wake'; readonly what: 'tick' | 'expire' };
type Asked = CoordinatorRequest | OffsetsTopicRequest;
type Inbox =
  | TransactionsResponse
  | Asked
  | Extract<PartitionRequest, { readonly type: 'unwatch' | 'taken' }>
  | RetentionQuery
  | Extract<MetadataResponse, { readonly type: 'topicChanged' | 'topicGone' }>
  | StateLogMessage
  | Drain
  | Wake;

export interface CoordinatorInit extends GroupRules {
  readonly codec: StateCodec;
}

/** Longest interval between deadline checks, which run only while there are members or pending requests. */
const TICK_MS = 250;
/** Shortest interval. Each check visits every member, so deadlines that are close together share one. */
const TICK_MS_MIN = 10;
/** Delay before resubscribing after the metadata cache terminates. */
const RESUBSCRIBE_MS = 200;
const EXPIRE_MS_MAX = 600_000;
/** Maximum number of requests queued while the log is replayed. */
const QUEUED_MAX = 10_000;

export function makeCoordinator(context: Context<Inbox>, key: string, init: CoordinatorInit): Actor<Inbox> {
  return new Coordinator(context, id<PartitionId>(Number(key)), init);
}

class Coordinator implements Actor<Inbox>, StateMachine<GroupRecord> {
  readonly owner = 'groups';
  readonly #context: Context<Inbox>;
  readonly #partition: PartitionId;
  readonly #log: StateLog<GroupRecord>;
  readonly #calls: GroupCalls;
  readonly #offsetsTopic: OffsetsTopic;
  readonly #metadata: ShardMetadata;
  /** The highest epoch seen in a marker, by transaction log. */
  readonly #markerEpochs = new Map<PartitionId, number>();
  /** False until the topic list arrives. Serving earlier would treat every topic as deleted. */
  #topicsKnown = false;
  #queued: { readonly message: Asked; readonly from: Address }[] = [];
  /** The latest query of each partition that asked during the replay. */
  readonly #retentionQueries = new Map<string, [RetentionQuery, Address]>();
  #ticking = false;
  #draining = false;
  readonly #init: CoordinatorInit;

  constructor(context: Context<Inbox>, partition: PartitionId, init: CoordinatorInit) {
    this.#context = context;
    this.#partition = partition;
    this.#log = new StateLog(context, partition, this, init.codec, init.metadata);
    this.#metadata = init.metadata;
    this.#calls = new GroupCalls(context, this.#log, init);
    this.#offsetsTopic = new OffsetsTopic(context, this.#log, this.#calls, init.codec.crc32c);
    this.#init = init;
    this.#log.start();
    this.#follow();
    this.#wakeAfter(this.#expireMs, 'expire');
  }

  /** Interval of the expiry scan. The first scan waits as long, so that consumers can reconnect after a restart. */
  get #expireMs(): number {
    return Math.min(EXPIRE_MS_MAX, Math.ceil(this.#init.offsetRetentionMs / 10));
  }

  receive(message: Inbox, from: Address): void {
    this.#calls.groups.configure(this.#init);
    if (!this.#log.receive(message, from)) this.#handle(message as Exclude<Inbox, StateLogWake>, from);
    this.#log.flush();
    if (this.#calls.waits && !this.#ticking) {
      this.#ticking = true;
      this.#wakeAfter(Math.max(TICK_MS_MIN, Math.min(TICK_MS, this.#calls.msUntilDeadline())), 'tick');
    }
    if (this.#draining && this.#log.idle) this.#context.stop();
  }

  checkInvariants(): void {
    this.#calls.groups.classicGroups.checkInvariants();
  }

  inspect(): unknown {
    return this.#calls.counts();
  }

  stopped(): void {
    this.#calls.groups.dispose();
  }

  // ---- StateMachine

  reset(): void {
    this.#offsetsTopic.reset();
    this.#calls.reset();
  }

  apply(record: GroupRecord): void {
    this.#offsetsTopic.follow(record);
    this.#calls.groups.apply(record);
  }

  decode(value: unknown): GroupRecord | null {
    return decodeGroupRecord(value);
  }

  snapshot(): Iterable<GroupRecord> {
    return this.#calls.groups.snapshot();
  }

  loaded(): void {
    if (!this.#servable) return;
    this.#calls.restore();
    if (this.#log.refusal === null) this.#calls.settleAll();
    for (const { message, from } of this.#queued.splice(0)) this.#serve(message, from);
    for (const [query, from] of this.#retentionQueries.values()) this.#answerRetention(query, from);
    this.#retentionQueries.clear();
  }

  // ---- inbox

  #handle(message: Exclude<Inbox, StateLogWake>, from: Address): void {
    switch (message.type) {
      case 'ask':
      case 'read':
      case 'watch':
      case 'find':
      case 'epochEnd':
        this.#admit(message, from);
        break;
      case 'unwatch':
        this.#offsetsTopic.unwatch(message.request, from);
        break;
      case 'retentionQuery':
        this.#answerRetention(message, from);
        break;
      case 'resume':
        message.run();
        break;
      case 'topicChanged':
        this.#calls.topicChanged(message.topic);
        break;
      case 'transacted':
        this.#calls.transactions.transacted(message);
        break;
      case 'topicGone':
        this.#calls.topicGone(message.topic);
        break;
      case 'down':
        if (message.address.name === this.#metadataCache.name)
          this.#context.alarm(this.#context.monotonic() + RESUBSCRIBE_MS, () => this.#follow());
        break;
      case 'metadataChanged':
      case 'taken':
        break;
      case 'wake':
        this.#woken(message.what);
        break;
      case 'drain':
        this.#drain();
        break;
      default:
        unreachable(message);
    }
  }

  /** Also true if the log has failed, because requests can then be rejected with that failure. */
  get #servable(): boolean {
    return this.#log.failure !== null || (this.#log.loaded && this.#topicsKnown);
  }

  #admit(message: Asked, from: Address): void {
    if (this.#draining) this.#refuse(message, from, fault('SHUTTING_DOWN', 'the node is stopping'));
    else if (this.#servable && !this.#log.overloaded) this.#serve(message, from);
    else if (!this.#servable && this.#queued.length < QUEUED_MAX) this.#queued.push({ message, from });
    else this.#refuse(message, from, fault('OVERLOADED', 'too many group coordinator requests are pending'));
  }

  #serve(message: Asked, from: Address): void {
    const failure = this.#log.failure ?? (message.type === 'ask' ? this.#fenceSender(message) : null);
    if (failure !== null) this.#refuse(message, from, failure);
    else if (message.type === 'ask') this.#calls.serve(message, from);
    else this.#offsetsTopic.serve(message, from);
  }

  /** A delayed marker from a replaced transaction coordinator could otherwise end the producer's next transaction. */
  #fenceSender({ sender }: CoordinatorRequest): Fault | null {
    if (sender === undefined) return null;
    const { log, epoch } = sender;
    const newest = Math.max(this.#markerEpochs.get(log) ?? 0, this.#metadata.cluster.placementOf(log)?.epoch ?? 0);
    if (epoch < newest)
      return fault('COORDINATOR_FENCED', `the marker has coordinator epoch ${epoch}; expected ${newest}`);
    this.#markerEpochs.set(log, epoch);
    return null;
  }

  /** Reports the lowest offset of the partition that a group needs. */
  #answerRetention(query: RetentionQuery, from: Address): void {
    const { request, identity } = query;
    if (identity === null || this.#log.failure !== null) return;
    if (!this.#servable) {
      this.#retentionQueries.set(from.name, [query, from]);
      return;
    }
    const { offsetRetentionMs: keptMs } = this.#init;
    const expiredAt = this.#context.time.expiryTime(keptMs) - keptMs;
    const needs = retentionNeeds(this.#calls, this.#partition, { ...query, identity }, expiredAt);
    this.#log.whenConfirmed((failure) => {
      if (failure === null)
        this.#context.reply(from, { type: 'retentionAnswer', request, ...needs } satisfies RetentionAnswer);
    });
  }

  // ---- metadata, timers and shutdown

  get #metadataCache(): Address<MetadataRequest> {
    return metadataCacheAddress(this.#context.node, this.#context.shard);
  }

  #follow(): void {
    this.#context.watch(this.#metadataCache);
    const listed = (response: Extract<MetadataResponse, { readonly type: 'topics' | 'refused' }>): void => {
      if (response.type === 'refused') return;
      this.#calls.topics = new GroupTopics(response.topics, this.#calls.security);
      this.#topicsKnown = true;
      this.loaded();
    };
    this.#context.ask(this.#metadataCache, { type: 'follow' }, listed, Number.POSITIVE_INFINITY);
  }

  #wakeAfter(ms: number, what: Wake['what']): void {
    this.#context.after(ms, { type: 'wake', what });
  }

  #woken(what: Wake['what']): void {
    if (what === 'expire') {
      const continues = this.#servable && this.#calls.expire();
      this.#offsetsTopic.expire();
      this.#wakeAfter(continues ? TICK_MS_MIN : this.#expireMs, 'expire');
      return;
    }
    this.#ticking = false;
    if (this.#servable && this.#log.failure === null) this.#calls.tick();
  }

  /** Rejects held requests immediately. The actor stops once its pending writes are committed. */
  #drain(): void {
    this.#draining = true;
    const reason = fault('SHUTTING_DOWN', 'the node is stopping');
    this.#calls.refuseHeld(reason);
    this.#offsetsTopic.reset();
    for (const { message, from } of this.#queued.splice(0)) this.#refuse(message, from, reason);
  }

  #refuse(message: Asked, to: Address, reason: Fault): void {
    const response: CoordinatorResponse = { type: 'refused', request: message.request, fault: reason };
    this.#context.reply(to, response);
  }
}
