/**
 * Recognizes the records that this cluster's schedulers appended although the promoted side had adopted their messages,
 * and so delivers them too. A batch is traced to its move by its producer sequence. Where compaction has removed the
 * move, the promoted side's summary decides. A record in doubt is not recognized.
 */
import type { Target } from '../../../src/core/delivery/schedule/schedule.ts';
import { id, type PartitionId, SCHEDULER_PARTITIONS, type TopicId } from '../../../src/model/ids.ts';
import { REPEAT_HEADER } from '../../../src/model/queues/repeat.ts';
import { brokerProducerId } from '../../../src/model/topics/broker-producer.ts';
import {
  BATCH_HEADER_BYTES,
  isCompressed,
  readBaseOffset,
  readBaseSequence,
  readProducerEpoch,
  readProducerId,
} from '../../../src/records/batch.ts';
import { headerText } from '../../../src/records/properties.ts';
import { Records } from '../../../src/records/record.ts';
import type { Task } from '../../messaging/task.ts';
import { SCHEDULERS } from '../../scheduler/contract.ts';
import { attempt, MirrorError, type MirrorHost } from '../host.ts';
import type { Replaced } from './losses.ts';
import { Side } from './side.ts';

/** One scheduler's part in the topic. */
interface History {
  /** The names of the repeating messages at the cut. */
  readonly repeats: Set<string | undefined>;
  /** For each move that was unfinished at the cut or began later: which of its messages the cut has. */
  readonly moves: Map<string, readonly boolean[]>;
}

export class AdoptedDeliveries {
  readonly #host: MirrorHost;
  readonly #topic: TopicId;
  readonly #ends: ReadonlyMap<PartitionId, number>;
  readonly #histories = new Map<PartitionId, History>();
  readonly #adopted: Replaced['adopted'];
  #scheduled: number | undefined;

  constructor(host: MirrorHost, { topic, adoptedTo, adopted }: Replaced) {
    this.#adopted = adopted;
    this.#host = host;
    this.#topic = topic.id;
    this.#ends = new Map(adoptedTo);
  }

  /** @param stored batches that still have their producers. */
  *offsetsIn(partition: number, stored: readonly Uint8Array[]): Task<Set<number>> {
    const offsets = new Set<number>();
    for (const batch of stored) {
      const log = SCHEDULERS.find((one) => brokerProducerId(one) === readProducerId(batch));
      if (log === undefined || !this.#ends.has(log) || isCompressed(batch)) continue;
      const history = this.#histories.get(log) ?? (yield* this.#historyOf(log));
      this.#histories.set(log, history);
      const move = history.moves.get([partition, readProducerEpoch(batch), readBaseSequence(batch)].join());
      for (const record = new Records(batch, batch.subarray(BATCH_HEADER_BYTES)); record.next(); ) {
        const repeat = headerText(record.headers, REPEAT_HEADER.name);
        const isTraced = move && (history.repeats.has(repeat) || move[record.offset - readBaseOffset(batch)]);
        if (isTraced || (yield* this.#isInSummary(repeat))) offsets.add(record.offset);
      }
    }
    return offsets;
  }

  /** If no client has scheduled a message for the topic since the cut, the promoted side has all its delayed messages. */
  *#isInSummary(repeat: string | undefined): Task<boolean> {
    if (this.#adopted === undefined) return false;
    if (repeat !== undefined) return this.#adopted.repeats.includes(repeat);
    this.#scheduled ??= yield* this.#countScheduled();
    return this.#scheduled === this.#adopted.scheduled;
  }

  *#countScheduled(): Task<number> {
    const topic = this.#topic;
    const side = yield* Side.own(this.#host);
    let count = 0;
    for (const log of side.schedulerLogs) {
      // biome-ignore lint/correctness/useYield: the visitor has nothing to wait for.
      yield* side.withSchedule(log, function* (schedule) {
        for (const target of schedule.targets()) if (target.id.topic === topic) count += target.nextId;
        for (const repeat of schedule.repeats.all()) if (repeat.topic === topic) count -= repeat.ticks;
      });
    }
    return count;
  }

  *#historyOf(log: PartitionId): Task<History> {
    const topic = this.#topic;
    const history: History = { repeats: new Set(), moves: new Map() };
    const atCut = new Map<number, Pick<Target, 'nextId' | 'epoch' | 'sequence'>>();
    const past = yield* Side.own(this.#host, new Map([[log, this.#ends.get(log) ?? 0]]));
    // If the log no longer reaches back to the cut, all its moves are later, and only their payloads tell their age.
    const failure = yield* attempt(
      // biome-ignore lint/correctness/useYield: the visitor has nothing to wait for.
      past.withSchedule(log, function* (schedule) {
        for (const repeat of schedule.repeats.all()) if (repeat.topic === topic) history.repeats.add(repeat.name);
        for (const { id: topicPartition, nextId, epoch, sequence } of schedule.targets())
          if (topicPartition.topic === topic) atCut.set(topicPartition.partition, { nextId, epoch, sequence });
      }),
    );
    if (failure instanceof MirrorError && failure.fault.retryable) throw failure;
    const copiedTo = failure instanceof MirrorError ? (this.#ends.get(id(log + SCHEDULER_PARTITIONS)) ?? 0) : 0;
    yield* (yield* Side.own(this.#host)).withSchedule(
      log,
      function* () {},
      (record, schedule) => {
        if ((record.type !== 'moveStarted' && record.type !== 'sequenceReset') || record.topic !== topic) return;
        const { epoch, sequence, moving } = schedule.target(record) as Target;
        const cut = atCut.get(record.partition) ?? { nextId: 0, epoch: 0, sequence: 0 };
        if ((epoch - cut.epoch || sequence - cut.sequence) < 0) return;
        const adopted = moving.map((entry) => entry.id < cut.nextId || entry.offset < copiedTo);
        history.moves.set([record.partition, epoch, sequence].join(), adopted);
      },
    );
    return history;
  }
}
