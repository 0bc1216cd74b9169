/**
 * Commits a consumer's offsets: periodically, on revocation, and on request. Unless the caller gives explicit offsets,
 * only those that {@link Progress} reports as processed are committed.
 */
import type { RequestOf } from '../../requests/request.ts';
import { CallboardError, toError } from '../errors.ts';
import type { CallOptions } from '../network/call.ts';
import type { ReconnectingConnection } from '../network/reconnecting-connection.ts';
import { wireOffset } from '../position.ts';
import { ignore, pause } from '../wait.ts';
import type { OwnedPartition } from './assignment.ts';
import type { Membership } from './membership.ts';

export interface CommitsOptions {
  readonly group: string;
  /** Auto-commit interval; 0 disables auto-commit. */
  readonly intervalMs: number;
}

export interface TransactionWriter {
  readonly transaction: string;
  readonly producer: number;
  readonly epoch: number;
}

type Entry = RequestOf<'commit'>['offsets'][number];

/** Attempts on STALE_MEMBER_EPOCH. A rebalance bumps the epoch, and the next heartbeat delivers the new one. */
const STALE_ATTEMPTS_MAX = 20;
const STALE_PAUSE_MS = 100;

export class Commits {
  readonly #connection: ReconnectingConnection;
  readonly #options: CommitsOptions;
  readonly #membership: Membership;
  readonly #ownedPartitions: () => readonly OwnedPartition[];
  readonly #onTransientError: (error: CallboardError) => void;
  #cancelTimer: () => void = ignore;
  #stopped = false;

  constructor(
    connection: ReconnectingConnection,
    membership: Membership,
    options: CommitsOptions,
    ownedPartitions: () => readonly OwnedPartition[],
    onTransientError: (error: CallboardError) => void,
  ) {
    this.#connection = connection;
    this.#options = options;
    this.#membership = membership;
    this.#ownedPartitions = ownedPartitions;
    this.#onTransientError = onTransientError;
  }

  get automatic(): boolean {
    return this.#options.intervalMs > 0;
  }

  start(): void {
    if (this.automatic && !this.#stopped) this.#schedule();
  }

  stop(): void {
    this.#stopped = true;
    this.#cancelTimer();
  }

  /** Commits where the partitions without a committed offset start. After a failure, the next commit makes up for it. */
  starts(ownedPartitions: readonly OwnedPartition[]): Promise<void> {
    const uncommitted = ownedPartitions.filter(({ progress }) => progress.committed < 0);
    return this.processed(uncommitted).catch((thrown: unknown) => this.#onTransientError(toError(thrown)));
  }

  /** Commits the processed offset of each given partition, if it has changed. */
  async processed(ownedPartitions: readonly OwnedPartition[], options: CallOptions = {}): Promise<void> {
    for (const { stream, progress } of ownedPartitions) progress.reached(stream.position);
    const dirty = ownedPartitions.filter(({ progress }) => progress.dirty);
    await this.commit(
      dirty.map((owned) => ({ holding: owned, offset: owned.progress.done, metadata: undefined })),
      options,
    );
  }

  /**
   * Commits explicit offsets, each that of the next message to process.
   * @throws CallboardError if the node rejects any of them.
   */
  async commit(
    entries: readonly {
      readonly holding: OwnedPartition;
      readonly offset: number;
      readonly metadata: string | undefined;
    }[],
    options: CallOptions = {},
  ): Promise<void> {
    if (entries.length === 0) return;
    const offsets = entries.map(({ holding: { stream }, offset, metadata }): Entry => {
      const entry = { topic: stream.topic, partition: stream.partition, offset: wireOffset(offset) };
      return metadata === undefined ? entry : { ...entry, metadata };
    });
    const { parts } = await this.#asMember(
      (member) =>
        this.#connection.call({ call: 'commit', ...member, offsets }, options, entries[0]?.holding.generation),
      options,
    );
    let refused: CallboardError | null = null;
    for (const [index, { holding: owned, offset }] of entries.entries()) {
      const part = parts[index];
      if (part?.fault === undefined) owned.progress.committed = offset;
      else refused ??= CallboardError.from(part.fault);
    }
    if (refused !== null) throw refused;
  }

  /** Stores offsets that take effect when the writer's transaction commits. */
  async stage(writer: TransactionWriter, next: ReadonlyMap<OwnedPartition, number>): Promise<void> {
    const offsets = [...next].map(([{ stream }, offset]) => ({
      topic: stream.topic,
      partition: stream.partition,
      offset: wireOffset(offset),
      leaderEpoch: -1,
      metadata: '',
    }));
    const { parts } = await this.#asMember(({ epoch: generation, ...member }) => {
      // The coordinator checks only the member's epoch, and a retry uses a newer one.
      const owned = new Set(this.#ownedPartitions());
      if (![...next.keys()].every((partition) => owned.has(partition)))
        throw new CallboardError('TRANSACTION_ABORTABLE', 'a consumed partition was revoked during the transaction');
      return this.#connection.call({
        call: 'commitInTransaction',
        ...writer,
        ...member,
        generation,
        joins: true,
        offsets,
      });
    }, {});
    for (const { fault } of parts) if (fault !== undefined) throw CallboardError.from(fault);
  }

  async #asMember<T>(
    send: (member: { group: string; member: string; epoch: number }) => Promise<T>,
    options: CallOptions,
  ): Promise<T> {
    const { group } = this.#options;
    for (let attempt = 1; ; attempt++) {
      const { member, epoch } = this.#membership;
      if (epoch === 0)
        throw new CallboardError('UNKNOWN_MEMBER', `the consumer is not currently a member of group ${group}`);
      try {
        return await send({ group, member, epoch });
      } catch (thrown) {
        const isStale = thrown instanceof CallboardError && thrown.code === 'STALE_MEMBER_EPOCH';
        if (!isStale || attempt === STALE_ATTEMPTS_MAX) throw thrown;
        await pause(this.#connection.options.world.clock, STALE_PAUSE_MS, options.signal);
      }
    }
  }

  #schedule(): void {
    this.#cancelTimer = this.#connection.options.world.clock.after(this.#options.intervalMs, () => {
      this.processed(this.#ownedPartitions())
        .catch((thrown: unknown) => this.#onTransientError(toError(thrown)))
        .finally(() => this.start());
    });
  }
}
