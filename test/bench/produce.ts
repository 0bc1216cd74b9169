/** Closed-loop produce load. Requests are encoded in advance, so each send only writes two buffers. */
import { msgpack } from '../../src/client/network/wire.ts';
import { id, type PartitionIndex, type TopicId } from '../../src/model/ids.ts';
import { encodeRequest } from '../../src/protocols/native/codec.ts';
import type { Frame } from '../../src/protocols/native/frame.ts';
import { type Batch, batchOfSize } from './batches.ts';
import type { ProduceJob } from './job.ts';
import { assertDone, isOverloaded, Link } from './link.ts';
import { type Meter, measured } from './meter.ts';

/** Encodes a one-batch produce request without the batch bytes. */
export function produceHead(correlation: number, topic: TopicId, partition: number, batch: Uint8Array): Uint8Array {
  const parts = [{ topic, partition: id<PartitionIndex>(partition), batch }];
  const [head] = encodeRequest(msgpack, correlation, { call: 'produce', acks: 'all', timeoutMs: 60_000, parts });
  if (head === undefined) throw new Error('a request without a head');
  return head;
}

/** Delay before retrying after OVERLOADED. */
const AGAIN_MS = 5;

/** One connection with a window of in-flight requests. The slot in the window is the correlation id. */
export class Producer {
  readonly #link: Link;
  readonly #batch: Batch;
  readonly #meter: Meter;
  readonly #mayOverload: boolean;
  /** Encoded request headers, by slot and partition. */
  readonly #heads: readonly (readonly Uint8Array[])[];
  #turn = 0;
  #inFlight = 0;
  #stopped: (() => void) | null = null;

  /** Produces round-robin to `plan.partitions`. */
  constructor(
    link: Link,
    plan: {
      readonly topic: TopicId;
      readonly partitions: readonly number[];
      readonly window: number;
      readonly mayOverload?: boolean;
    },
    batch: Batch,
    meter: Meter,
  ) {
    this.#link = link;
    this.#batch = batch;
    this.#meter = meter;
    this.#mayOverload = plan.mayOverload === true;
    this.#heads = Array.from({ length: plan.window }, (_, slot) =>
      plan.partitions.map((partition) => produceHead(slot, plan.topic, partition, batch.bytes)),
    );
    link.taker = this;
  }

  start(): void {
    for (let slot = 0; slot < this.#heads.length; slot++) this.#send(slot);
  }

  /** Resolves once the in-flight requests have completed. */
  stop(): Promise<void> {
    return new Promise((resolve) => {
      this.#stopped = resolve;
      if (this.#inFlight === 0) resolve();
    });
  }

  answer(frame: Frame): void {
    this.#inFlight--;
    if (this.#mayOverload && isOverloaded(frame)) {
      const { correlation } = frame;
      setTimeout(() => this.#next(correlation), AGAIN_MS);
      return;
    }
    assertDone(frame);
    this.#meter.count(this.#batch.bytes.length, this.#batch.records);
    this.#next(frame.correlation);
  }

  #next(slot: number): void {
    if (this.#stopped === null) this.#send(slot);
    else if (this.#inFlight === 0) this.#stopped();
  }

  #send(slot: number): void {
    const heads = this.#heads[slot] ?? [];
    const head = heads[this.#turn++ % heads.length];
    if (head === undefined) throw new Error('no head for this slot');
    this.#inFlight++;
    this.#link.send(head, this.#batch.bytes);
  }
}

/** Staggers the connections over the partitions, or divides the partitions if they outnumber the connections. */
export function partitionsOf(connection: number, connections: number, partitions: number): number[] {
  const all = Array.from({ length: partitions }, (_, index) => (index + connection) % partitions);
  return partitions > connections ? all.filter((index) => index % connections === connection) : all;
}

export async function produce(job: ProduceJob): Promise<void> {
  const links = await Promise.all(Array.from({ length: job.connections }, () => Link.open(job.port)));
  const { topic } = await (links[0] as Link).ask({ call: 'createTopic', ...job.topic });
  const batch = batchOfSize(job.batchBytes, job.recordBytes);
  await measured(job, (meter) => {
    const producers = links.map((link, index) => {
      const partitions = partitionsOf(index, job.connections, job.topic.partitions);
      return new Producer(
        link,
        { topic: topic.id, partitions, window: job.window, mayOverload: job.mayOverload === true },
        batch,
        meter,
      );
    });
    for (const producer of producers) producer.start();
    return async () => {
      await Promise.all(producers.map((producer) => producer.stop()));
    };
  });
  if (job.keeps !== true) await (links[0] as Link).ask({ call: 'deleteTopic', name: job.topic.name });
  for (const link of links) link.close();
}
