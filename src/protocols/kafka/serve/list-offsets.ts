/**
 * ListOffsets: looks up earliest, latest and timestamp offsets. A repeated partition gets a single error entry, because
 * clients index the response by partition.
 */
import type { Fault } from '../../../model/faults.ts';
import type { Epoch, PartitionIndex, Timestamp } from '../../../model/ids.ts';
import type { OffsetsReply, OffsetsRequest } from '../../../requests/request.ts';
import { checkLeaderEpoch, namedEpoch } from '../broker-constants.ts';
import { type ListOffsetsRequest, type ListOffsetsResponse, listOffsets } from '../calls/list-offsets.ts';
import { type ErrorCode, errors } from '../faults.ts';
import { ask, type HandlerSteps } from '../handler-steps.ts';
import { findDuplicates, uniqueBy } from '../repeated-names.ts';
import { type Peer, service } from '../service.ts';
import type { TopicWithEpoch } from '../topic-names.ts';

const READ_COMMITTED = 1;
/** Older clients do not know OFFSET_NOT_AVAILABLE (KIP-207). */
const NOT_AVAILABLE_SINCE = 5;

type ResponseEntry = ListOffsetsResponse['topics'][number]['partitions'][number];
type RequestEntry = ListOffsetsRequest['topics'][number]['partitions'][number];

const NEWEST = -3;

type At = Part['at'] | 'tiered';

/** Kafka's sentinel timestamps. Those marked `tiered` refer to tiered storage and find no offset. */
const specials: Readonly<Record<number, { readonly at: At; readonly since: number }>> = {
  [-1]: { at: 'end', since: 0 },
  [-2]: { at: 'begin', since: 0 },
  [NEWEST]: { at: 'newest', since: 7 },
  // EARLIEST_LOCAL: equals the log start offset, because all data is local.
  [-4]: { at: 'begin', since: 8 },
  [-5]: { at: 'tiered', since: 9 },
  // EARLIEST_PENDING_UPLOAD.
  [-6]: { at: 'tiered', since: 11 },
};

export const serveListOffsets = service(listOffsets, function* (request, peer, version) {
  const named = request.topics.map(({ name }) => ({ name, id: '' }));
  const found = yield* peer.topics.locateWithEpoch(named, false);
  const lookUps = new LookUps(peer, request.isolationLevel !== READ_COMMITTED);
  const requested = request.topics.flatMap(({ name, partitions }, index) =>
    partitions.map((one) => ({ name, topic: found[index], one, key: `${name}/${one.partitionIndex}` })),
  );
  const duplicates = findDuplicates(requested.map(({ key }) => key));
  const responses = new Map<string, ResponseEntry[]>(request.topics.map(({ name }) => [name, []]));
  for (const { name, topic, one, key } of uniqueBy(requested, (each) => each.key)) {
    const partitions = responses.get(name) ?? [];
    if (duplicates.has(key)) partitions.push(failure(one, errors.INVALID_REQUEST));
    else if (topic?.ok === true) lookUps.add(name, topic.value, one, version, partitions);
    else if (topic === undefined) partitions.push(failure(one, errors.UNKNOWN_SERVER_ERROR));
    else partitions.push(failure(one, peer.topics.errorOf(topic.fault, { name, id: '' }, false)));
  }
  yield* lookUps.run(version);
  return { topics: [...responses].map(([name, partitions]) => ({ name, partitions })) };
});

type Part = OffsetsRequest['parts'][number];

interface Open {
  readonly name: string;
  readonly asked: RequestEntry;
  readonly epoch: Epoch;
  readonly answers: ResponseEntry[];
  readonly at: number;
}

/** Collects offset lookups, runs them as one request, and fills in their response entries. */
class LookUps {
  readonly #peer: Peer;
  readonly #uncommitted: boolean;
  readonly #parts: Part[] = [];
  readonly #pending: Open[] = [];

  constructor(peer: Peer, uncommitted: boolean) {
    this.#peer = peer;
    this.#uncommitted = uncommitted;
  }

  add(
    name: string,
    located: TopicWithEpoch,
    requested: RequestEntry,
    version: number,
    responses: ResponseEntry[],
  ): void {
    const epoch = this.#peer.topics.epochAt(located, requested.partitionIndex);
    if (epoch === undefined) {
      responses.push(failure(requested, errors.UNKNOWN_TOPIC_OR_PARTITION));
      return;
    }
    const at = atOf(requested.timestamp, version);
    const error = validate(requested, epoch, at);
    if (error !== null) responses.push(failure(requested, error));
    else if (at === 'tiered') responses.push(nowhere(requested));
    else if (at !== undefined) {
      this.#pending.push({ name, asked: requested, epoch, answers: responses, at: responses.length });
      responses.push(failure(requested, errors.UNKNOWN_SERVER_ERROR));
      const partition = requested.partitionIndex as PartitionIndex;
      this.#parts.push({ topic: located.id, partition, at, leaderEpoch: namedEpoch(requested.currentLeaderEpoch) });
    }
  }

  *run(version: number): HandlerSteps<void> {
    if (this.#parts.length === 0) return;
    const found = yield* ask<'offsets'>({ call: 'offsets', parts: this.#parts, uncommitted: this.#uncommitted });
    this.#pending.forEach((open, index) => {
      const part = found.ok ? found.value.parts[index] : { fault: found.fault };
      if (part === undefined) return;
      const entry = this.#answer(open, part);
      const isTooNew = entry.errorCode === errors.OFFSET_NOT_AVAILABLE && version < NOT_AVAILABLE_SINCE;
      open.answers[open.at] = isTooNew ? failure(open.asked, errors.LEADER_NOT_AVAILABLE) : entry;
    });
  }

  #answer(
    { name, asked: requested, epoch }: Open,
    part: OffsetsReply['parts'][number] | { readonly fault: Fault },
  ): ResponseEntry {
    if ('fault' in part) return failure(requested, this.#peer.topics.errorOf(part.fault, { name, id: '' }, false));
    // No record is at or after the timestamp, or the log is empty.
    if ((requested.timestamp >= 0 || requested.timestamp === NEWEST) && part.timestamp < 0) return nowhere(requested);
    const { timestamp, offset } = part;
    return {
      partitionIndex: requested.partitionIndex,
      errorCode: errors.NONE,
      timestamp,
      offset,
      leaderEpoch: part.epoch ?? epoch,
    };
  }
}

function atOf(timestamp: number, version: number): At | undefined {
  if (timestamp >= 0) return { timestamp: timestamp as Timestamp };
  const special = specials[timestamp];
  return special !== undefined && version >= special.since ? special.at : undefined;
}

function validate({ currentLeaderEpoch }: RequestEntry, epoch: Epoch, at: At | undefined): ErrorCode | null {
  return checkLeaderEpoch(currentLeaderEpoch, epoch) ?? (at === undefined ? errors.UNSUPPORTED_VERSION : null);
}

function failure({ partitionIndex }: RequestEntry, errorCode: number): ResponseEntry {
  return { partitionIndex, errorCode, timestamp: -1, offset: -1 };
}

function nowhere(requested: RequestEntry): ResponseEntry {
  return failure(requested, errors.NONE);
}
