/**
 * Handles requests that fan out to partitions: offset lookups, record deletion, descriptions and transaction markers.
 * Each partition succeeds or fails independently.
 */
import type { Fault, Result } from '../../src/model/faults.ts';
import { CATALOG_PARTITION, id, type PartitionId, type PartitionIndex } from '../../src/model/ids.ts';
import type { Topic } from '../../src/model/topic.ts';
import type { CatalogLogRequest } from '../../src/protocols/administration.ts';
import type {
  DeleteRecordsRequest,
  DescribeTopicReply,
  DescribeTopicRequest,
  OffsetsRequest,
  PartitionReport,
} from '../../src/protocols/request.ts';
import type { TopicIdPartition } from '../../src/protocols/topic-id-partition.ts';
import type { DescribeProducersRequest, MarkTransactionRequest } from '../../src/protocols/transactions.ts';
import type { PartitionAnswer, PartitionRequest } from '../partition/contract.ts';
import { tooManyQuestions } from './question-room.ts';
import { ANSWER_MS_MAX, type Done, gather, NO_HOLDS, type RequestContext, refuse } from './request-context.ts';
import type { Numbered, Refused } from './request-tracker.ts';

type Success = Exclude<PartitionAnswer, Refused>;
type Found = Extract<PartitionAnswer, { readonly type: 'found' }>;
type Trimmed = Extract<PartitionAnswer, { readonly type: 'trimmed' }>;
type Appended = Extract<PartitionAnswer, { readonly type: 'appended' }>;
type Producers = Extract<PartitionAnswer, { readonly type: 'producers' }>;
type Described = Extract<PartitionAnswer, { readonly type: 'described' }>;

type PartitionCall =
  | OffsetsRequest
  | DeleteRecordsRequest
  | DescribeTopicRequest
  | CatalogLogRequest
  | MarkTransactionRequest
  | DescribeProducersRequest;

export function partitionCall(desk: RequestContext, request: PartitionCall, done: Done): void {
  switch (request.call) {
    case 'offsets':
      offsets(desk, request, done);
      break;
    case 'deleteRecords':
      deleteRecords(desk, request, done);
      break;
    case 'describeTopic':
      describeTopic(desk, request.name, done);
      break;
    case 'catalogLog':
      catalogLog(desk, done);
      break;
    case 'markTransaction':
      markTransaction(desk, request, done);
      break;
    case 'describeProducers':
      describeProducers(desk, request, done);
      break;
  }
}

/** One partition's result or error. */
type Part<Fields> = TopicIdPartition & (Fields | { readonly fault: Fault });

/**
 * Sends a request to each partition.
 * @param extract selects the result fields from a reply.
 * @param then called once, with the results in request order.
 */
function askEach<P extends TopicIdPartition, A extends Success, Fields extends object>(
  desk: RequestContext,
  places: readonly P[],
  make: (request: number, place: P) => PartitionRequest & Numbered,
  extract: (answer: A) => Fields,
  then: (parts: readonly Part<Fields>[]) => void,
): void {
  const settle = gather<Part<Fields>>(places.length, then);
  places.forEach((place, index) => {
    const { topic, partition } = place;
    desk.topics.locate(place, (where) => {
      if (!where.ok) {
        settle(index, { topic, partition, fault: where.fault });
        return;
      }
      desk.asker.ask<PartitionRequest, A>(
        desk.topics.addressOf(where.value),
        (request) => make(request, place),
        (answer) => {
          if (answer.type === 'refused') settle(index, { topic, partition, fault: answer.fault });
          else settle(index, { topic, partition, ...extract(answer) });
        },
        desk.monotonic() + ANSWER_MS_MAX,
      );
    });
  });
}

function offsets(desk: RequestContext, { parts: asked, uncommitted = false }: OffsetsRequest, done: Done): void {
  askEach(
    desk,
    asked,
    (request, { at }) => ({ type: 'find', request, at: typeof at === 'string' ? at : at.timestamp, uncommitted }),
    ({ offset, timestamp }: Found) => ({ offset, timestamp }),
    (parts) => done({ call: 'offsets', parts }, NO_HOLDS),
  );
}

function deleteRecords(desk: RequestContext, { parts: asked }: DeleteRecordsRequest, done: Done): void {
  askEach(
    desk,
    asked,
    (request, { before }) => ({ type: 'trim', request, offset: before }),
    ({ begin }: Trimmed) => ({ begin }),
    (parts) => done({ call: 'deleteRecords', parts }, NO_HOLDS),
  );
}

/** Writes markers for an administrator, bypassing the transaction coordinator. */
function markTransaction(desk: RequestContext, asked: MarkTransactionRequest, done: Done): void {
  const { places, producer, epoch, commit, coordinatorEpoch, protocol } = asked;
  const anew = protocol === 2;
  askEach(
    desk,
    places,
    (request) => ({ type: 'mark', request, producer, epoch, commit, coordinatorEpoch, anew }),
    (_: Appended) => ({}),
    (parts) => done({ call: 'markTransaction', parts }, NO_HOLDS),
  );
}

function describeProducers(desk: RequestContext, { places }: DescribeProducersRequest, done: Done): void {
  askEach(
    desk,
    places,
    (request) => ({ type: 'producers', request }),
    ({ producers }: Producers) => ({ producers }),
    (parts) => done({ call: 'describeProducers', parts }, NO_HOLDS),
  );
}

/** Queries the catalog's partition directly, which works even while the catalog is replaying it. */
function catalogLog(desk: RequestContext, done: Done): void {
  desk.asker.ask<PartitionRequest, Described>(
    desk.topics.addressOf(CATALOG_PARTITION),
    (request) => ({ type: 'describe', request }),
    (answer) => {
      if (answer.type === 'refused') refuse(done, answer.fault);
      else done({ call: 'catalogLog', end: answer.end, appended: answer.appended, at: id(desk.now()) }, NO_HOLDS);
    },
    desk.monotonic() + ANSWER_MS_MAX,
  );
}

function describeTopic(desk: RequestContext, name: string, done: Done): void {
  desk.topics.byName(name, false, (topic: Result<Topic>) => {
    if (topic.ok) describePartitions(desk, topic.value, done);
    else refuse(done, topic.fault);
  });
}

function describePartitions(desk: RequestContext, topic: Topic, then: Done): void {
  const done = desk.questionRoom.take(topic.partitions.length, then);
  if (done === null) {
    refuse(then, tooManyQuestions(topic.partitions.length));
    return;
  }
  const settle = gather<DescribeTopicReply['partitions'][number]>(topic.partitions.length, (partitions) =>
    done({ call: 'describeTopic', topic, partitions }, NO_HOLDS),
  );
  topic.partitions.forEach((id, index) => {
    const partition = index as PartitionIndex;
    desk.asker.ask<PartitionRequest, Described>(
      desk.topics.addressOf(id),
      (request) => ({ type: 'describe', request }),
      (answer) => {
        settle(
          index,
          answer.type === 'described' ? reportOf(partition, id, answer) : { partition, fault: answer.fault },
        );
      },
      desk.monotonic() + ANSWER_MS_MAX,
    );
  });
}

function reportOf(partition: PartitionIndex, id: PartitionId, described: Described): PartitionReport {
  const { begin, end, durable, appended, sizeBytes, segments, damaged } = described;
  return { partition, id, begin, end, durable, appended, bytes: sizeBytes, segments, damaged };
}
