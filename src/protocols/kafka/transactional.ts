/** Helpers for the transaction APIs: version-dependent error codes and partition resolution. */
import type { Fault, Result } from '../../model/faults.ts';
import type { PartitionIndex, TopicId } from '../../model/ids.ts';
import type { TopicIdPartition } from '../../requests/topic-id-partition.ts';
import { coordinatorErrorOf, type ErrorCode, errors } from './faults.ts';
import type { HandlerSteps } from './handler-steps.ts';
import type { Peer } from './service.ts';
import type { TopicRef } from './topic-names.ts';

/** @param knowsFenced false for older clients, which know only INVALID_PRODUCER_EPOCH (KIP-588). */
export function transactionError({ code }: Fault, knowsFenced: boolean): ErrorCode {
  return code === 'PRODUCER_FENCED' && !knowsFenced ? errors.INVALID_PRODUCER_EPOCH : coordinatorErrorOf(code);
}

/** Collects the partitions of a request that could be resolved, and tracks their response entries. */
export class ResolvedPartitions {
  readonly places: TopicIdPartition[] = [];
  readonly #pending: { readonly topic: TopicRef; readonly answer: { errorCode: number } }[] = [];
  readonly #peer: Peer;

  constructor(peer: Peer) {
    this.#peer = peer;
  }

  /** Returns a topic's response entries, with lookup errors filled in. `at` is the index into {@link places}, or -1. */
  add(name: string, found: Result<TopicId> | undefined, partitions: readonly number[]) {
    const topic = { name, id: '' };
    return partitions.map((partition) => {
      const response = { partition, errorCode: errors.NONE as number, at: -1 };
      if (found?.ok !== true) response.errorCode = this.#errorOf(found?.fault, topic);
      else if (partition < 0) response.errorCode = errors.UNKNOWN_TOPIC_OR_PARTITION;
      else {
        response.at = this.places.length;
        this.places.push({ topic: found.value, partition: partition as PartitionIndex });
        this.#pending.push({ topic, answer: response });
      }
      return response;
    });
  }

  /**
   * Copies the outcome of each of {@link places} into its response entry.
   * @param fromPartitions the partitions were asked, and not a coordinator.
   */
  settle(
    outcome: (index: number) => { readonly code: Fault } | null,
    knowsFenced: boolean,
    fromPartitions = false,
  ): void {
    this.#pending.forEach(({ topic, answer: response }, index) => {
      const cause = outcome(index)?.code;
      if (cause === undefined) return;
      const ofTopic = fromPartitions || cause.code === 'UNKNOWN_TOPIC' || cause.code === 'UNKNOWN_PARTITION';
      response.errorCode = ofTopic ? this.#errorOf(cause, topic) : transactionError(cause, knowsFenced);
    });
  }

  #errorOf(cause: Fault | undefined, topic: TopicRef): number {
    return cause === undefined ? errors.UNKNOWN_SERVER_ERROR : this.#peer.topics.errorOf(cause, topic, false);
  }
}

type PartitionResponse = ReturnType<ResolvedPartitions['add']>[number];

/** Resolves a request's partitions and creates their response entries, in request order. */
export function* resolvePartitions(
  topics: readonly { readonly name: string; readonly partitions: readonly number[] }[],
  peer: Peer,
): HandlerSteps<{
  readonly named: ResolvedPartitions;
  readonly answers: { name: string; partitions: PartitionResponse[] }[];
}> {
  const found = yield* peer.topics.locate(
    topics.map(({ name }) => ({ name, id: '' })),
    false,
  );
  const named = new ResolvedPartitions(peer);
  const responses = topics.map(({ name, partitions }, index) => ({
    name,
    partitions: named.add(name, found[index], partitions),
  }));
  return { named, answers: responses };
}
