/** The state of one transactional id: its producer and its current transaction. Changes only through `apply`. */
import { assert, unreachable } from '../../base/assert.ts';
import type { GroupOffsets } from '../../model/groups/group.ts';
import { contentBytes } from '../../model/message.ts';
import type { Effects, PackedPartition, TransactionRecord } from './record.ts';

/** In `committing` and `aborting`, the outcome is decided but markers are outstanding. */
export type TransactionState = 'empty' | 'ongoing' | 'committing' | 'aborting' | 'committed' | 'aborted';

/** An absent producer id, epoch or time. */
export const NONE = -1;
/** The highest epoch given to a producer. The next is reserved for the markers of its last transaction. */
export const EPOCH_LAST = 32_766;

/** Shared by all idle transactional ids to save memory. Never modified. */
const NO_PARTITIONS = new Map<number, PackedPartition>();
const NO_GROUPS = new Set<string>();

/** Heap of an open transaction, and of one of its partitions or groups with the marker that ends it. */
const OPEN_BYTES = 800;
const PARTICIPANT_BYTES = 400;

export const participantBytes = (places: number, groups: readonly string[]): number =>
  groups.reduce((sum, { length }) => sum + PARTICIPANT_BYTES + 2 * length, PARTICIPANT_BYTES * places);

export const effectsBytes = ({ batches, replies }: Effects): number =>
  batches.reduce((sum, [, { length }]) => sum + PARTICIPANT_BYTES + length, 0) +
  replies.reduce((sum, reply) => sum + PARTICIPANT_BYTES + contentBytes({ ...reply, key: null }), 0);

export class Transaction {
  readonly id: string;
  producer = NONE;
  epoch = NONE;
  /** The previous producer id and epoch, used to recognize a retry after a lost response. */
  lastProducer = NONE;
  lastEpoch = NONE;
  timeoutMs = 0;
  state: TransactionState = 'empty';
  /** Start of the current transaction, in Unix ms. */
  startedAt = NONE;
  /** Time of the latest record, in Unix ms. */
  usedAt = NONE;
  /** Set while a logged commit is ending. */
  effects: Effects | undefined;
  /** The offsets of its logged commits that the group does not have yet. */
  owed: GroupOffsets | undefined;
  #next = NONE;
  #places = NO_PARTITIONS;
  #groups = NO_GROUPS;

  constructor(id: string) {
    this.id = id;
  }

  get places(): ReadonlyMap<number, PackedPartition> {
    return this.#places;
  }

  get groups(): ReadonlySet<string> {
    return this.#groups;
  }

  /** Estimated heap of the current transaction. */
  get openBytes(): number {
    const joined = this.startedAt === NONE ? 0 : OPEN_BYTES + participantBytes(this.#places.size, [...this.#groups]);
    return joined + (this.effects ? effectsBytes(this.effects) : 0);
  }

  /** It has nothing left to write, so it may expire. */
  get isIdle(): boolean {
    return this.state !== 'ongoing' && !this.ending && this.owed === undefined;
  }

  /** The outcome is decided but markers are outstanding. */
  get ending(): boolean {
    return this.state === 'committing' || this.state === 'aborting';
  }

  /** True if the latest transaction is committing or committed. */
  get commit(): boolean {
    return this.state === 'committing' || this.state === 'committed';
  }

  apply(record: TransactionRecord): void {
    this.usedAt = record.at;
    switch (record.type) {
      case 'opened':
        assert(this.state !== 'ongoing' && !this.ending, `transaction ${this.id} is not over`);
        this.state = 'empty';
        this.producer = record.producer;
        this.epoch = record.epoch;
        this.lastProducer = record.lastProducer;
        this.lastEpoch = record.lastEpoch;
        this.timeoutMs = record.timeoutMs;
        break;
      case 'joined':
        assert(!this.ending, `transaction ${this.id} is being ended`);
        if (this.state !== 'ongoing') this.startedAt = record.at;
        this.state = 'ongoing';
        if (this.#places === NO_PARTITIONS && record.places.length > 0) this.#places = new Map();
        for (const place of record.places) this.#places.set(place[0], place);
        if (this.#groups === NO_GROUPS && record.groups.length > 0) this.#groups = new Set();
        for (const group of record.groups) this.#groups.add(group);
        break;
      case 'ending':
        assert(!this.ending, `transaction ${this.id} is ended twice`);
        this.state = record.commit ? 'committing' : 'aborting';
        this.epoch = record.epoch;
        this.lastEpoch = record.lastEpoch;
        this.#next = record.next;
        this.effects = record.effects;
        break;
      case 'owed':
        this.owed = record.offsets.length > 0 ? { group: record.group, offsets: record.offsets } : undefined;
        break;
      case 'ended':
        this.#end();
        break;
      case 'expired':
        assert(this.isIdle, `transaction ${this.id} is in use`);
        break;
      default:
        unreachable(record);
    }
  }

  #end(): void {
    assert(this.ending, `transaction ${this.id} was not being ended`);
    this.state = this.commit ? 'committed' : 'aborted';
    this.startedAt = NONE;
    this.#places = NO_PARTITIONS;
    this.#groups = NO_GROUPS;
    this.effects = undefined;
    if (this.#next === NONE) return;
    this.lastProducer = this.producer;
    this.producer = this.#next;
    this.epoch = 0;
    this.#next = NONE;
  }

  /** Records that rebuild this state. */
  *snapshot(): Generator<TransactionRecord> {
    const { id: transaction, producer, epoch, lastProducer, lastEpoch, timeoutMs, usedAt } = this;
    yield { transaction, type: 'opened', at: usedAt, producer, epoch, lastProducer, lastEpoch, timeoutMs };
    if (this.owed) yield { transaction, type: 'owed', at: usedAt, ...this.owed };
    if (this.state === 'empty') return;
    const places = [...this.#places.values()];
    if (this.startedAt !== NONE)
      yield { transaction, type: 'joined', at: this.startedAt, places, groups: [...this.#groups] };
    if (this.state === 'ongoing') return;
    const { commit, effects } = this;
    yield {
      transaction,
      type: 'ending',
      at: usedAt,
      commit,
      epoch,
      lastEpoch,
      next: this.#next,
      ...(effects && { effects }),
    };
    if (!this.ending) yield { transaction, type: 'ended', at: usedAt };
  }
}
