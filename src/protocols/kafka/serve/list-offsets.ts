/**
 * ListOffsets: looks up earliest, latest and timestamp offsets. A repeated partition gets a single error entry, because
 * clients index the response by partition.
 */
import type { Fault } from '../../../model/faults.ts';
import type { Epoch, PartitionIndex, Timestamp } from '../../../model/ids.ts';
import type { OffsetsReply, OffsetsRequest } from '../../request.ts';
import { ask, type Serving } from '../asking.ts';
import { judgeEpoch } from '../broker-constants.ts';
import { type ListOffsetsRequest, type ListOffsetsResponse, listOffsets } from '../calls/list-offsets.ts';
import { type ErrorCode, errors } from '../faults.ts';
import { firsts, namedTwice } from '../repeated-names.ts';
import { type Peer, service } from '../service.ts';
import type { Led } from '../topic-names.ts';

const READ_COMMITTED = 1;

type Answer = ListOffsetsResponse['topics'][number]['partitions'][number];
type Asked = ListOffsetsRequest['topics'][number]['partitions'][number];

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
  const found = yield* peer.topics.locateLed(named, false);
  const lookUps = new LookUps(peer, request.isolationLevel !== READ_COMMITTED);
  const asked = request.topics.flatMap(({ name, partitions }, index) =>
    partitions.map((one) => ({ name, topic: found[index], one, key: `${name}/${one.partitionIndex}` })),
  );
  const twice = namedTwice(asked.map(({ key }) => key));
  const answers = new Map<string, Answer[]>(request.topics.map(({ name }) => [name, []]));
  for (const { name, topic, one, key } of firsts(asked, (each) => each.key)) {
    const partitions = answers.get(name) ?? [];
    if (twice.has(key)) partitions.push(failure(one, errors.INVALID_REQUEST));
    else if (topic?.ok === true) lookUps.add(name, topic.value, one, version, partitions);
    else if (topic === undefined) partitions.push(failure(one, errors.UNKNOWN_SERVER_ERROR));
    else partitions.push(failure(one, peer.topics.errorOf(topic.fault, { name, id: '' }, false)));
  }
  yield* lookUps.run();
  return { topics: [...answers].map(([name, partitions]) => ({ name, partitions })) };
});

type Part = OffsetsRequest['parts'][number];

interface Open {
  readonly name: string;
  readonly asked: Asked;
  readonly epoch: Epoch;
  readonly answers: Answer[];
  readonly at: number;
}

/** Collects offset lookups, runs them as one request, and fills in their response entries. */
class LookUps {
  readonly #peer: Peer;
  readonly #uncommitted: boolean;
  readonly #parts: Part[] = [];
  readonly #open: Open[] = [];

  constructor(peer: Peer, uncommitted: boolean) {
    this.#peer = peer;
    this.#uncommitted = uncommitted;
  }

  add(name: string, { id: topic, epoch }: Led, asked: Asked, version: number, answers: Answer[]): void {
    const at = atOf(asked.timestamp, version);
    const wrong = judge(asked, epoch, at);
    if (wrong !== null) answers.push(failure(asked, wrong));
    else if (at === 'tiered') answers.push(nowhere(asked));
    else if (at !== undefined) {
      this.#open.push({ name, asked, epoch, answers, at: answers.length });
      answers.push(failure(asked, errors.UNKNOWN_SERVER_ERROR));
      this.#parts.push({ topic, partition: asked.partitionIndex as PartitionIndex, at });
    }
  }

  *run(): Serving<void> {
    if (this.#parts.length === 0) return;
    const found = yield* ask<'offsets'>({ call: 'offsets', parts: this.#parts, uncommitted: this.#uncommitted });
    this.#open.forEach((open, index) => {
      const part = found.ok ? found.value.parts[index] : { fault: found.fault };
      if (part !== undefined) open.answers[open.at] = this.#answer(open, part);
    });
  }

  #answer({ name, asked, epoch }: Open, part: OffsetsReply['parts'][number] | { readonly fault: Fault }): Answer {
    if ('fault' in part) return failure(asked, this.#peer.topics.errorOf(part.fault, { name, id: '' }, false));
    // No record is at or after the timestamp, or the log is empty.
    if ((asked.timestamp >= 0 || asked.timestamp === NEWEST) && part.timestamp < 0) return nowhere(asked);
    const { timestamp, offset } = part;
    return {
      partitionIndex: asked.partitionIndex,
      errorCode: errors.NONE,
      timestamp,
      offset,
      leaderEpoch: epoch,
    };
  }
}

function atOf(timestamp: number, version: number): At | undefined {
  if (timestamp >= 0) return { timestamp: timestamp as Timestamp };
  const special = specials[timestamp];
  return special !== undefined && version >= special.since ? special.at : undefined;
}

function judge({ partitionIndex, currentLeaderEpoch }: Asked, epoch: Epoch, at: At | undefined): ErrorCode | null {
  if (partitionIndex < 0) return errors.UNKNOWN_TOPIC_OR_PARTITION;
  return judgeEpoch(currentLeaderEpoch, epoch) ?? (at === undefined ? errors.UNSUPPORTED_VERSION : null);
}

function failure({ partitionIndex }: Asked, errorCode: number): Answer {
  return { partitionIndex, errorCode, timestamp: -1, offset: -1 };
}

function nowhere(asked: Asked): Answer {
  return failure(asked, errors.NONE);
}
