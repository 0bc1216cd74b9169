/** Lets a broker actor use topics and partitions as a client does, wherever their leaders are. */

import type { Address, Context, Message, Timer } from '../../runtime/actor.ts';
import type { Answer, Refused, Unnumbered } from '../../runtime/ask.ts';
import { copyBytes } from '../../src/base/copy.ts';
import type { RecordOrigin } from '../../src/model/components/plugins.ts';
import { fault, ok, type Result } from '../../src/model/faults.ts';
import { type Epoch, id, type PartitionId } from '../../src/model/ids.ts';
import type { NewMessage, PublishOutcome } from '../../src/model/message.ts';
import type { ShardMetadata } from '../../src/model/metadata/shared-metadata.ts';
import {
  type BatcherRequest,
  type BatcherResponse,
  batcherAddress,
  type Intercepted,
  type PublishGuard,
} from '../batcher/contract.ts';
import type { Continuation } from '../messaging/continuation.ts';
import { leaderAddress } from '../messaging/leaders.ts';
import { Pacer } from '../messaging/pacer.ts';
import { TopicDirectory } from '../messaging/topic-directory.ts';
import { type MetadataRequest, metadataCacheAddress, type ReplicaEpoch } from '../metadata-cache/contract.ts';
import { type PartitionRequest, type PartitionResponse, partitionAddress } from '../partition/contract.ts';
import type { ShardPlugins } from '../plugins/shard-plugins.ts';
import { type Confirmation, Confirmations } from './confirmations.ts';

export type PartitionReply<Type extends PartitionResponse['type']> =
  | Extract<PartitionResponse, { type: Type }>
  | Refused;

export type { Confirmation };

/** Delay before a failed request is repeated. */
export const RETRY_MS = 100;
const TIMEOUT_MS = 10_000;
/** Longer than the batcher keeps trying. */
const PUBLISH_TIMEOUT_MS = 60_000;

export class BrokerClient {
  readonly context: Context<Continuation>;
  readonly metadata: ShardMetadata;
  /** Empty until it is started. */
  readonly topics: TopicDirectory;
  /** For what the actor writes for a user later. */
  readonly writes: Pacer;
  readonly #plugins: ShardPlugins | undefined;
  readonly #confirmations = new Confirmations(this);

  constructor(context: Context, init: { metadata: ShardMetadata; requests: { plugins?: ShardPlugins } }) {
    this.#plugins = init.requests.plugins;
    this.context = context;
    this.metadata = init.metadata;
    this.topics = new TopicDirectory(context);
    this.writes = new Pacer(context, init.metadata, 'produce');
  }

  /** Takes every message that is not a request to the actor. */
  receive(message: Message): void {
    if (message.type === 'resume') (message as Continuation).run();
    else this.topics.receive(message);
  }

  afterTurn(): void {
    this.#confirmations.flush();
  }

  after(ms: number, run: () => void): Timer {
    return this.context.after(ms, run);
  }

  ask<To extends Message, Reply extends Answer>(
    to: Address<To>,
    message: Unnumbered<To>,
    then: (response: Reply | Refused) => void,
    timeoutMs = TIMEOUT_MS,
  ): void {
    this.context.ask(to, message, then, this.context.monotonic() + timeoutMs);
  }

  leaderOf(log: PartitionId): Address<PartitionRequest> {
    return leaderAddress(this.metadata, log, partitionAddress);
  }

  partition<Type extends PartitionResponse['type']>(
    log: PartitionId,
    message: Unnumbered<PartitionRequest>,
    then: (response: PartitionReply<Type>) => void,
  ): void {
    this.ask(this.leaderOf(log), message, then);
  }

  /** Reads the batch that contains the offset, unless it is only in the remote store. The caller releases the arena reference. */
  readBatch(log: PartitionId, offset: number, then: (response: PartitionReply<'records'>) => void): void {
    this.partition<'records'>(log, { type: 'read', offset: id(offset), bytesMax: 1, localOnly: true }, then);
  }

  /** Looks up a read_committed offset, and keeps trying during a failover. */
  find(
    log: PartitionId,
    at: (PartitionRequest & { type: 'find' })['at'],
    then: (response: PartitionReply<'found'>) => void,
    deadline = this.context.monotonic() + TIMEOUT_MS,
  ): void {
    const answered = (response: PartitionReply<'found'>): void => {
      if (response.type === 'found' || !response.fault.retryable || this.context.monotonic() >= deadline)
        then(response);
      else this.after(RETRY_MS, () => this.find(log, at, then, deadline));
    };
    const send = (replicaEpoch?: Epoch): void =>
      this.partition<'found'>(log, { type: 'find', at, replicaEpoch }, answered);
    if (at === 'end' && this.#hasFollowerOf(log)) this.#readReplicaEpoch(log, send);
    else send();
  }

  #hasFollowerOf(log: PartitionId): boolean {
    const { clustered, cluster, node } = this.metadata;
    const group = clustered ? cluster.placementOf(log)?.group : undefined;
    return group !== undefined && group.leader !== node && group.members.includes(node);
  }

  /** Asks the replica's shard, whose metadata may be newer than this shard's. */
  #readReplicaEpoch(partition: PartitionId, then: (epoch?: Epoch) => void): void {
    this.ask<MetadataRequest, ReplicaEpoch>(
      metadataCacheAddress(this.context.node, partition % this.context.shards),
      { type: 'readEpoch', partition },
      (response) => then(response.type === 'refused' ? undefined : response.epoch),
      RETRY_MS,
    );
  }

  /** Asks a partition of an ordered topic for its high watermark, at the end of the turn and until it responds. */
  confirm(log: PartitionId, confirmation: Confirmation): void {
    this.#confirmations.add(log, confirmation);
  }

  /** One attempt to commit a copy of the batch. */
  append(
    log: PartitionId,
    batch: Uint8Array,
    then: (response: PartitionReply<'appended'>) => void,
    isBackground = false,
  ): void {
    const arenaRef = this.context.allocate(batch.length);
    if (arenaRef === null) {
      this.after(0, () =>
        then({ type: 'refused', request: 0, fault: fault('OVERLOADED', 'no memory is free for a batch') }),
      );
      return;
    }
    copyBytes(arenaRef.bytes, 0, batch);
    this.partition<'appended'>(
      log,
      { type: 'append', acks: 'all', bytes: arenaRef.bytes, arenaRef, isBackground },
      then,
    );
  }

  /** Applies interceptors and schemas without publishing. Calls back at once if the node has none. */
  intercept(
    messages: readonly NewMessage[],
    then: (results: readonly Result<NewMessage>[]) => void,
    origin?: RecordOrigin,
  ): void {
    if (messages.length === 0 || !this.#plugins?.mayIntercept) then(messages.map(ok));
    else
      this.ask<BatcherRequest, Intercepted>(
        batcherAddress(this.context.node, this.context.shard),
        { type: 'publish', messages, origin, interceptOnly: true },
        (response) =>
          then(
            response.type === 'intercepted'
              ? response.results
              : messages.map(() => ({ ok: false, fault: response.fault })),
          ),
        PUBLISH_TIMEOUT_MS + this.#plugins.interceptMs,
      );
  }

  publish(
    messages: readonly NewMessage[],
    then: (outcomes: readonly PublishOutcome[]) => void,
    guard?: PublishGuard,
    isGathered = false,
  ): void {
    this.ask<BatcherRequest, BatcherResponse>(
      batcherAddress(this.context.node, this.context.shard),
      { type: 'publish', messages, guard, isGathered },
      (response) =>
        then(response.type === 'published' ? response.outcomes : messages.map(() => ({ fault: response.fault }))),
      PUBLISH_TIMEOUT_MS + (this.#plugins?.interceptMs ?? 0),
    );
  }
}
