/** The components of an open partition, and the interface through which a cluster node adds replication to them. */
import type { Address, Message } from '../../runtime/actor.ts';
import type { Flushing } from '../../src/core/log/partition/flushing.ts';
import type { PartitionLog } from '../../src/core/log/partition/partition-log.ts';
import type { TailBatch } from '../../src/core/log/partition/replay.ts';
import type { Producers } from '../../src/core/log/producers/producers.ts';
import type { Fault } from '../../src/model/faults.ts';
import type { TopicSettings } from '../../src/model/topics/topic.ts';
import type { PartitionIdentity, PartitionRequest } from './contract.ts';
import type { PartitionMaintenance } from './maintenance/maintenance.ts';
import type { ReadHandler } from './read/read-handler.ts';
import type { PartitionAppends } from './write/appends.ts';
import type { JournalClaim } from './write/journal-claim.ts';
import type { PartitionWriter } from './write/writer.ts';

export interface Parts {
  readonly log: PartitionLog;
  readonly producers: Producers;
  readonly flushing: Flushing;
  readonly appends: PartitionAppends;
  readonly writer: PartitionWriter;
  readonly reads: ReadHandler;
  readonly maintenance: PartitionMaintenance;
  readonly claim: JournalClaim;
}

export interface RequestHandler {
  serve(message: PartitionRequest, from: Address): void;
  refuse(message: PartitionRequest, from: Address, reason: Fault): void;
}

/** Implemented in replication/, which a standalone node does not load. */
export interface Replication {
  /** Prepares a log on disk for recovery, and yields the batches to replay before the journal's. */
  load(log: PartitionLog, done: (batches: readonly TailBatch[]) => void): void;
  /** Called once recovery has read the manifest and the index. False if later batches must not be replayed onto them. */
  checkFlushed(log: PartitionLog, hasLostEpochs: boolean): boolean;
  /** Prepares a log in memory. */
  loadInMemory(log: PartitionLog): Producers;
  /** Returns true if the message belongs to replication. Called for every message, also before {@link start}. */
  receive(message: Message, from: Address): boolean;
  start(parts: Parts, handler: RequestHandler, identity: PartitionIdentity | null): RunningReplica;
  stopped(isDeleted: boolean): void;
}

export interface RunningReplica {
  /** No write to the partition's directory is in flight. */
  readonly idle: boolean;
  /** This replica is the leader, and has recovered its log. */
  readonly isServing: boolean;
  configure(settings: TopicSettings): void;
  /** Serves, refuses or holds a request, depending on the replica's role. */
  admit(message: PartitionRequest, from: Address): void;
  advance(): void;
  /** Stops replicating and refuses all requests. */
  close(reason: Fault): void;
  /** Returns true once the uncommitted batches no longer depend on the journal. */
  saveTail(): boolean;
  inspect(): object;
  checkInvariants(): void;
}
