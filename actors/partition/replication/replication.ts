/** Adds replication to a partition actor: loads the replica's state, and holds its messages until the log is open. */
import type { Actor, Address, Context, Down, Message } from '../../../runtime/actor.ts';
import { assert } from '../../../src/base/assert.ts';
import { CHECKPOINT_NUMBER_MAX } from '../../../src/core/log/format/checkpoint.ts';
import { isAheadOf, NO_MARK } from '../../../src/core/log/format/marks.ts';
import { checkpointPath } from '../../../src/core/log/format/paths.ts';
import type { PartitionLog } from '../../../src/core/log/partition/partition-log.ts';
import type { TailBatch } from '../../../src/core/log/partition/replay.ts';
import { Producers } from '../../../src/core/log/producers/producers.ts';
import { CATALOG_PARTITION, id, type PartitionId } from '../../../src/model/ids.ts';
import type { StorageInit } from '../../journal/contract.ts';
import type { Continuation } from '../../messaging/continuation.ts';
import type { PartitionIdentity } from '../contract.ts';
import { makePartition } from '../partition.ts';
import type { Parts, Replication, RequestHandler } from '../parts.ts';
import { loadCheckpoint } from './checkpoint-loader.ts';
import { type PeerMessage, type ReplicaNotice, ShardReplicas } from './contract.ts';
import { readMark } from './marks.ts';
import { PartitionReplica } from './replica.ts';

type Inbox = PeerMessage | ReplicaNotice;

const TYPES: ReadonlySet<string> = new Set<Inbox['type']>([
  'fence',
  'fenced',
  'fetch',
  'replicate',
  'replicated',
  'mismatch',
  'reset',
  'repair',
  'repairData',
  'placementChanged',
  'catchUp',
  'peerWritable',
  'peerLost',
]);
/** Only the newest messages are kept while the log opens. Their senders retry. */
const EARLY_MAX = 16;

/** The catalog's partition stays local: a cluster node only reads it to migrate a standalone folder. */
export function makeReplicatedPartition(context: Context, key: string, init: StorageInit): Actor<never> {
  const partition = id<PartitionId>(Number(key));
  const replication = partition === CATALOG_PARTITION ? null : new PartitionReplication(context, partition, init);
  return makePartition(context, key, init, replication);
}

class PartitionReplication implements Replication {
  readonly #context: Context<Continuation>;
  readonly #partition: PartitionId;
  readonly #init: StorageInit;
  readonly #shard: ShardReplicas;
  readonly #early: (readonly [Inbox, Address])[] = [];
  #replica: PartitionReplica | null = null;
  #mark = NO_MARK;
  #hasLostData = false;

  constructor(context: Context<Continuation>, partition: PartitionId, init: StorageInit) {
    this.#context = context;
    this.#partition = partition;
    this.#init = init;
    this.#shard = ShardReplicas.of(init);
  }

  load(log: PartitionLog, done: (batches: readonly TailBatch[]) => void): void {
    readMark(this.#context, log.partition, log.tools.crc32c, (mark) =>
      loadCheckpoint(this.#context, log, (checkpoint) => {
        if (typeof checkpoint === 'string' || isAheadOf(mark, checkpoint.number)) {
          const reason = typeof checkpoint === 'string' ? checkpoint : 'it is missing or out of date';
          this.#context.log.error(
            { file: checkpointPath(log.partition), reason },
            'the checkpoint is damaged; keeping only the indexed records',
          );
          this.#abandonJournal(log);
          done([]);
          return;
        }
        if (mark.checkpoint === checkpoint.number) this.#mark = mark;
        log.checkpoint = checkpoint.number;
        log.checkpointEnd = checkpoint.batches.at(-1)?.entry.next ?? id(0);
        done(checkpoint.batches);
      }),
    );
  }

  /** Replaying past a gap would leave the log without the epochs of the missing batches, which no repair can supply. */
  checkFlushed(log: PartitionLog, hasLostEpochs: boolean): boolean {
    const { flushed } = this.#mark;
    if ((log.logEndOffset >= flushed && !hasLostEpochs) || this.#isOnlyCopy) return true;
    this.#context.log.error(
      { partition: log.partition, end: log.logEndOffset, expected: flushed, hasLostEpochs },
      'the replica has lost stored records of its segments; rebuilding it',
    );
    this.#mark = NO_MARK;
    log.checkpointEnd = id(0);
    this.#abandonJournal(log);
    return false;
  }

  /** No journal entry has a number above the maximum, and the next one wraps around to a random value. */
  #abandonJournal(log: PartitionLog): void {
    log.checkpoint = CHECKPOINT_NUMBER_MAX + 1 + this.#context.random.below(CHECKPOINT_NUMBER_MAX);
    this.#hasLostData = true;
  }

  /** No other node has anything to rebuild the replica from. */
  get #isOnlyCopy(): boolean {
    return this.#init.metadata.cluster.placementOf(this.#partition)?.assigned.length === 1;
  }

  #compareWithMark(log: PartitionLog): void {
    const { durable, committed } = this.#mark;
    if (log.logEndOffset < durable) {
      this.#context.log.error(
        { partition: log.partition, from: log.logEndOffset, to: durable - 1 },
        this.#isOnlyCopy
          ? 'the only replica has lost stored records'
          : 'the replica has lost stored records; rebuilding it',
      );
      this.#hasLostData ||= !this.#isOnlyCopy;
    }
    if (this.#hasLostData && !log.inMemory) this.#context.count('replication_losses', 1);
    // The journal knows the high watermark only as of the last batch.
    log.commit(Math.min(committed, log.logEndOffset));
  }

  loadInMemory(log: PartitionLog): Producers {
    const origin = this.#shard.memoryOrigins.get(this.#partition);
    this.#hasLostData = origin === 'lost';
    if (origin === undefined || origin === 'lost') return new Producers();
    log.logStartOffset = origin.start;
    log.epochs = origin.epochs;
    const producers = Producers.restore(origin.producers);
    assert(producers.ok, "the leader's producer state must be valid");
    return producers.value;
  }

  receive(message: Message, from: Address): boolean {
    this.#replica?.refresh();
    if (message.type === 'down') return this.#replica?.down((message as Down).address) ?? false;
    if (!TYPES.has(message.type)) return false;
    if (this.#replica !== null) this.#replica.receive(message as Inbox, from);
    else if (this.#early.push([message as Inbox, from]) > EARLY_MAX) this.#early.shift();
    return true;
  }

  start(parts: Parts, handler: RequestHandler, identity: PartitionIdentity | null): PartitionReplica {
    this.#compareWithMark(parts.log);
    const replica = new PartitionReplica(this.#context, parts, handler, this.#init, identity, this.#hasLostData);
    this.#replica = replica;
    this.#shard.open.add(this.#partition);
    for (const [message, from] of this.#early.splice(0)) replica.receive(message, from);
    return replica;
  }

  stopped(isDeleted: boolean): void {
    this.#shard.open.delete(this.#partition);
    this.#replica?.stopped();
    if (isDeleted) this.#shard.forget(this.#partition);
    else this.#shard.forgetDeleted();
  }
}
