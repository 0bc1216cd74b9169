/**
 * Turns a backed-up state log into a snapshot for another cluster. Records pass unchanged, whatever their type, except
 * those that refer to the old cluster's epochs or clients.
 */
import { packSnapshot, Replay, type StateCodec } from '../../actors/state/record.ts';
import { decodeValue, encodeValue } from '../../runtime/transport/envelope.ts';
import { crc32c } from '../client/checksum.ts';
import type { QueueRecord } from '../core/delivery/queue-state.ts';
import type { CommittedEntry, GroupRecord } from '../core/group/record.ts';
import type { TransactionRecord } from '../core/transaction/record.ts';
import {
  FIRST_SCHEDULER_PARTITION,
  GROUP_PARTITIONS,
  id,
  isTransactionLog,
  SCHEDULER_PARTITIONS,
} from '../model/ids.ts';
import { FIRST_QUEUE_PARTITION, QUEUE_PARTITIONS } from '../model/queues/queue.ts';
import { readNextOffset, stampBatch } from '../records/batch.ts';
import { BackupDamaged } from './manifest.ts';

/**
 * A restored state log starts here, beyond whatever an empty cluster has logged. Nothing refers to the offsets of a
 * state log, and a fixed start lets a repeated restore continue.
 */
export const STATE_BEGIN = 1_000_000_000;

const codec: StateCodec = { encode: encodeValue, decode: decodeValue, crc32c };

const among = (first: number, count: number) => (log: number) => log >= first && log < first + count;
export const isGroupLog = among(1, GROUP_PARTITIONS);
export const isQueueLog = among(FIRST_QUEUE_PARTITION, QUEUE_PARTITIONS);
export const isSchedulerLog = among(FIRST_SCHEDULER_PARTITION, SCHEDULER_PARTITIONS);

/** Collects the records that rebuild a log's state: its last snapshot and all that follows. */
export class StateRecords {
  #records: unknown[] = [];
  readonly #log: number;
  readonly #begin: number;
  readonly #replay: Replay<unknown>;

  constructor({ log, begin }: { readonly log: number; readonly begin: number }) {
    this.#log = log;
    this.#begin = begin;
    const machine = {
      reset: () => {
        this.#records = [];
      },
      apply: (record: unknown) => void this.#records.push(record),
      decode: (value: unknown) => value,
    };
    this.#replay = new Replay(codec, machine, begin > 0);
  }

  /** @throws BackupDamaged */
  add(batches: Uint8Array): void {
    const problem = this.#replay.add(batches, this.#begin);
    if (problem !== null) throw new BackupDamaged(`log ${this.#log}: ${problem.message}`);
  }

  /** @throws BackupDamaged */
  finish(): unknown[] {
    if (!this.#replay.complete) throw new BackupDamaged(`log ${this.#log} has no complete snapshot`);
    return this.#records;
  }
}

/** The same arguments give the same batches. */
export function restoredState(log: number, records: readonly unknown[], now: number): Uint8Array[] {
  const adapted = records.flatMap((record) => adapt(log, record, now));
  let next = STATE_BEGIN;
  return packSnapshot(adapted, codec, now).map(({ bytes }) => {
    stampBatch(bytes, 0, id(next), id(0));
    next = readNextOffset(bytes);
    return bytes;
  });
}

function adapt(log: number, record: unknown, now: number): unknown[] {
  if (isGroupLog(log)) return adaptGroup(record as GroupRecord, now);
  if (isTransactionLog(log)) return [adaptTransaction(record as TransactionRecord)];
  return [isQueueLog(log) ? adaptQueue(record as QueueRecord) : record];
}

/**
 * Groups lose their members, who have read further than the backup and must not commit that. A Kafka client would wait
 * for the old leader epoch of an offset. The offsets' retention starts again.
 */
function adaptGroup(record: GroupRecord, now: number): GroupRecord[] {
  switch (record.type) {
    case 'member':
    case 'gone':
    case 'away':
    case 'target':
    case 'step':
    case 'generation':
    case 'assigned':
    case 'epoch':
      return [];
    case 'offsets':
    case 'pending':
      return [
        {
          ...record,
          offsets: record.offsets.map((entry) => entry.with(4, -1).with(5, now) as never as CommittedEntry),
        },
      ];
    case 'emptied':
      return [{ ...record, at: now }];
    default:
      return [record];
  }
}

/** A transaction that was open has timed out, so its coordinator aborts it at once. */
const adaptTransaction = (record: TransactionRecord): TransactionRecord =>
  record.type === 'joined' ? { ...record, at: 0 } : record;

/** A queue would take the new cluster's epochs for a loss of records. */
const adaptQueue = (record: QueueRecord): QueueRecord => (record.type === 'epoch' ? { ...record, epoch: -1 } : record);
