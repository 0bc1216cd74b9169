/** A produce request on its way through the stage, with one slot for each of its batches. */

import type { Address, ArenaRef } from '../../runtime/actor.ts';
import type { RequestMemory } from '../../src/model/budgets/request-memory.ts';
import type { Fault } from '../../src/model/faults.ts';
import { id, type Offset, type PartitionId, type PartitionIndex, type Timestamp } from '../../src/model/ids.ts';
import { WAIT_MS_MAX } from '../../src/model/limits.ts';
import type { Topic } from '../../src/model/topics/topic.ts';
import { NO_PRODUCER } from '../../src/records/batch.ts';
import type { Acks, ProduceReply, ProduceRequest, TopicKey } from '../../src/requests/calls/produce.ts';
import type { Produce, Produced } from './contract.ts';
import type { Append, Route } from './dispatcher.ts';

type Part = ProduceRequest<TopicKey>['parts'][number];
type Outcome = ProduceReply['parts'][number];

export const NO_LOG = -1 as PartitionId;

const NO_SLOTS: readonly Slot[] = [];

export class Submission {
  readonly message: Produce;
  readonly from: Address;
  slots = NO_SLOTS;
  /** Monotonic ms. A client without acks hears of no timeout, so its batches wait as long as any may. */
  deadline = 0;
  /** What happens next, once nothing is awaited. */
  step: 'screen' | 'validate' | 'dispatch' = 'screen';
  /** Number of lookups, interceptor calls and pool calls that are running. */
  waits = 0;
  /** The version of the rules under which the rights were last checked. */
  rightsVersion: number | undefined = undefined;
  /** Set if the request fails as a whole. */
  refusal: Fault | null = null;
  /** Null for a request that its connection's fixed cost covers. */
  memory: RequestMemory | null = null;
  readonly #finished: (submission: Submission) => void;
  #unsettled = 0;

  constructor(message: Produce, from: Address, finished: (submission: Submission) => void) {
    this.message = message;
    this.from = from;
    this.#finished = finished;
  }

  /** Passes the message's arena reference to the slots. The request must have at least one part. */
  open(monotonic: number): void {
    const { ask, arenaRef } = this.message;
    const slots = new Array<Slot>(ask.parts.length);
    for (let index = 0; index < slots.length; index++)
      slots[index] = new Slot(this, ask.parts[index] as Part, index === 0 ? arenaRef : arenaRef?.retain());
    this.slots = slots;
    this.deadline = monotonic + (ask.acks === 'none' ? WAIT_MS_MAX : ask.timeoutMs);
    this.#unsettled = slots.length;
  }

  get reply(): Produced['reply'] {
    if (this.refusal !== null) return { call: 'refused', fault: this.refusal };
    const { acks, tellRefused } = this.message.ask;
    if (acks === 'none' && !(tellRefused && this.slots.some(({ fault }) => fault !== null))) return null;
    return { call: 'produce', parts: this.slots.map(outcomeOf) };
  }

  refuse(reason: Fault): void {
    this.refusal = reason;
    for (const slot of this.slots) slot.fault ??= reason;
  }

  settled(): void {
    if (--this.#unsettled === 0) this.#finished(this);
  }
}

export class Slot implements Append {
  readonly submission: Submission;
  readonly key: TopicKey;
  readonly partition: PartitionIndex;
  bytes: Uint8Array;
  arenaRef: ArenaRef | undefined;
  topic: Topic | undefined = undefined;
  log = NO_LOG;
  /** Once it is set, the remaining steps skip the slot. */
  fault: Fault | null = null;
  /** See `ProduceSource.sending`. */
  newProducer = NO_PRODUCER;
  follows = false;
  /** Read before the batch is sent, because its memory may be in other use afterwards. */
  records = 0;
  route: Route | null = null;
  baseOffset = id<Offset>(0);
  beginOffset = id<Offset>(0);
  appendedAt: Timestamp | null = null;

  constructor(submission: Submission, { topic, partition, batch }: Part, arenaRef: ArenaRef | undefined) {
    this.submission = submission;
    this.key = topic;
    this.partition = partition;
    this.bytes = batch;
    this.arenaRef = arenaRef;
  }

  /** Without acks, the outcome still frees the request's place in its connection, which is the back-pressure. */
  get acks(): Acks {
    return this.submission.message.ask.acks;
  }

  get transaction(): ProduceRequest['transaction'] {
    return this.submission.message.ask.transaction;
  }

  get deadline(): number {
    return this.submission.deadline;
  }

  appended(baseOffset: Offset, begin: Offset): void {
    if (this.newProducer !== NO_PRODUCER) this.submission.message.source.stored(this.log, this.newProducer);
    this.baseOffset = baseOffset;
    this.beginOffset = begin;
    this.submission.settled();
  }

  refused(reason: Fault): void {
    const { source } = this.submission.message;
    const { records } = reason;
    const named = records && this.topic ? { ...reason, records: { ...records, topic: this.topic.name } } : reason;
    this.fault = source.kind === 'broker' ? named : source.gaps.explain(placeOf(this), named);
    this.submission.settled();
  }
}

/** An unknown name is reported as topic 0, which does not exist. */
function placeOf({ key, topic, partition }: Slot): Pick<Outcome, 'topic' | 'partition'> {
  return { topic: topic?.id ?? (typeof key === 'number' ? key : id(0)), partition };
}

function outcomeOf(slot: Slot): Outcome {
  const { fault, baseOffset, beginOffset, appendedAt, partition } = slot;
  if (fault !== null) return { ...placeOf(slot), fault };
  const outcome = { topic: (slot.topic as Topic).id, partition, baseOffset, beginOffset };
  return appendedAt === null ? outcome : { ...outcome, appendedAt };
}
