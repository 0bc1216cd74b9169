/**
 * Open-loop latency load: message n is scheduled at n / rate seconds. Each tick sends the due messages as one batch,
 * round-robin over partitions. Latency counts from the scheduled time, which avoids coordinated omission.
 */
import { Worker } from 'node:worker_threads';
import { msgpack } from '../../src/client/network/wire.ts';
import { id, type Offset, type PartitionIndex, type TopicId } from '../../src/model/ids.ts';
import { MIB } from '../../src/model/limits.ts';
import { encodeRequest } from '../../src/protocols/native/codec.ts';
import type { Frame } from '../../src/protocols/native/frame.ts';
import { readBaseOffset, readBatchBytes, readRecordCount } from '../../src/records/batch.ts';
import { type Batch, batchOf } from './batches.ts';
import type { LatencyJob } from './job.ts';
import { assertDone, Link } from './link.ts';
import { type Meter, measured } from './meter.ts';
import { produceHead } from './produce.ts';
import { percentiles } from './stats.ts';

/** Maximum records per batch. */
const RECORDS_MAX = 64;
/** Byte offset of the correlation id in a frame. */
const CORRELATION_AT = 8;
/** Node's timers have 1 ms resolution, so a worker thread generates the ticks. */
const TICK_MS = 0.25;
const TICKER = `
const { parentPort, workerData } = require('node:worker_threads');
const words = new Int32Array(workerData.memory);
for (;;) {
  Atomics.wait(words, 1, 0, ${TICK_MS});
  if (Atomics.compareExchange(words, 0, 0, 1) === 0) parentPort.postMessage(0);
}`;

/** Calls `tick` about every {@link TICK_MS}, without queueing missed ticks. Returns a function that stops it. */
function ticks(tick: () => void): () => Promise<unknown> {
  const words = new Int32Array(new SharedArrayBuffer(8));
  const worker = new Worker(TICKER, { eval: true, workerData: { memory: words.buffer } });
  worker.on('message', () => {
    Atomics.store(words, 0, 0);
    tick();
  });
  return () => worker.terminate();
}

interface Sent {
  /** Number of the first message. */
  readonly first: number;
  readonly count: number;
}

export class OpenLoop {
  readonly #job: LatencyJob;
  readonly #topic: TopicId;
  readonly #links: readonly Link[];
  readonly #batches: readonly Batch[];
  /** Encoded request headers, by partition and record count. */
  readonly #heads: Buffer[] = [];
  readonly #inFlight = new Map<number, Sent>();
  /** Unconsumed batches of each partition in send order, for matching fetched batches to messages. */
  readonly #order: Sent[][];
  readonly #firstMeasured: number;
  readonly #end: number;
  /** Latency in ms of each measured message; NaN until known. */
  readonly acked: Float64Array;
  readonly received: Float64Array;
  readonly late: Float64Array;
  readonly #startedAt = performance.now();
  meter: Meter | null = null;
  #sent = 0;
  #turn = 0;

  constructor(job: LatencyJob, topic: TopicId, links: readonly Link[]) {
    this.#job = job;
    this.#topic = topic;
    this.#links = links;
    this.#batches = Array.from({ length: RECORDS_MAX }, (_, index) => batchOf(job.recordBytes, index + 1));
    this.#order = Array.from({ length: job.topic.partitions }, () => []);
    this.#firstMeasured = Math.ceil(job.warmSeconds * job.rate);
    this.#end = this.#firstMeasured + Math.floor(job.seconds * job.rate);
    this.acked = new Float64Array(this.#end - this.#firstMeasured).fill(Number.NaN);
    this.received = this.acked.slice();
    this.late = this.acked.slice();
    for (const link of links) link.taker = { answer: (frame) => this.#acked(frame) };
  }

  /** Sends the messages that are due. */
  readonly tick = (): void => {
    const elapsed = performance.now() - this.#startedAt;
    const due = Math.min(this.#end, Math.floor((elapsed * this.#job.rate) / 1000) + 1);
    while (this.#sent < due) this.#send(Math.min(RECORDS_MAX, due - this.#sent));
  };

  /** Everything that was sent was acked and received. */
  get over(): boolean {
    return this.#sent === this.#end && this.#inFlight.size === 0 && this.#order.every((sent) => sent.length === 0);
  }

  #send(count: number): void {
    const batch = this.#batches[count - 1];
    const turn = this.#turn++;
    const partition = turn % this.#order.length;
    // Each partition uses one connection, to preserve order.
    const link = this.#links[partition % this.#links.length];
    if (batch === undefined || link === undefined) throw new Error('no batch or connection available');
    const sent: Sent = { first: this.#sent, count };
    this.#inFlight.set(turn, sent);
    this.#order[partition]?.push(sent);
    this.#sent += count;
    link.send(this.#head(turn, partition, count, batch), batch.bytes);
    this.#note(this.late, sent);
  }

  /** Caches the encoding, because GC pauses in the generator would show up as latency. */
  #head(correlation: number, partition: number, count: number, batch: Batch): Uint8Array {
    const key = partition * (RECORDS_MAX + 1) + count;
    const known = this.#heads[key] ?? Buffer.from(produceHead(0, this.#topic, partition, batch.bytes));
    this.#heads[key] = known;
    const head = Buffer.from(known);
    head.writeUInt32BE(correlation, CORRELATION_AT);
    return head;
  }

  #acked(frame: Frame): void {
    assertDone(frame);
    const sent = this.#inFlight.get(frame.correlation);
    if (sent === undefined) throw new Error('response with an unknown correlation id');
    this.#inFlight.delete(frame.correlation);
    this.meter?.count(sent.count * this.#job.recordBytes, sent.count);
    this.#note(this.acked, sent);
  }

  /** Records that the consumer received the partition's next batch. */
  arrived(partition: number, records: number): void {
    const sent = this.#order[partition]?.shift();
    if (sent?.count !== records) throw new Error(`${records} records where ${sent?.count ?? 0} were sent`);
    this.#note(this.received, sent);
  }

  #note(into: Float64Array, { first, count }: Sent): void {
    const now = performance.now() - this.#startedAt;
    for (let number = first; number < first + count; number++)
      if (number >= this.#firstMeasured) into[number - this.#firstMeasured] = now - (1000 * number) / this.#job.rate;
  }
}

/** A consumer that long-polls all partitions in one fetch session. */
class Follower {
  readonly #link: Link;
  readonly #topic: TopicId;
  readonly #partitions: number;
  readonly #arrived: (partition: number, records: number) => void;
  #session = 0;

  constructor(link: Link, topic: TopicId, partitions: number, arrived: (partition: number, records: number) => void) {
    this.#link = link;
    this.#topic = topic;
    this.#partitions = partitions;
    this.#arrived = arrived;
    link.taker = this;
  }

  fetch(): void {
    const add = Array.from({ length: this.#session === 0 ? this.#partitions : 0 }, (_, partition) => ({
      topic: this.#topic,
      partition: id<PartitionIndex>(partition),
      offset: id<Offset>(0),
      bytesMax: MIB,
    }));
    const limits = { bytesMin: 1, bytesMax: 8 * MIB, waitMs: 500 };
    const request = { call: 'fetch' as const, session: this.#session, add, drop: [], ...limits };
    for (const view of encodeRequest(msgpack, 1, request)) this.#link.socket.write(view);
  }

  answer(frame: Frame): void {
    assertDone(frame);
    const { session, parts } = msgpack.decode(frame.fields) as {
      session: number;
      parts: { partition: number; length: number }[];
    };
    this.#session = session;
    this.fetch();
    let at = 0;
    for (const { partition, length } of parts) {
      for (const end = at + length; at < end; at += readBatchBytes(frame.raw, at)) {
        if (readBaseOffset(frame.raw, at) < 0) throw new Error('a batch without its offset');
        this.#arrived(partition, readRecordCount(frame.raw, at));
      }
    }
  }
}

export async function latency(job: LatencyJob): Promise<void> {
  const links = await Promise.all(Array.from({ length: job.connections + 1 }, () => Link.open(job.port)));
  const reader = links.pop() as Link;
  const { topic } = await (links[0] as Link).ask({ call: 'createTopic', ...job.topic });
  const loop = new OpenLoop(job, topic.id, links);
  const follower = new Follower(reader, topic.id, job.topic.partitions, (partition, records) =>
    loop.arrived(partition, records),
  );
  follower.fetch();
  await measured(
    job,
    (meter) => {
      loop.meter = meter;
      const end = ticks(loop.tick);
      return async () => {
        while (!loop.over) await new Promise((resolve) => setTimeout(resolve, 10));
        await end();
      };
    },
    () => ({ ack: percentiles(loop.acked), endToEnd: percentiles(loop.received), late: percentiles(loop.late) }),
  );
  await (links[0] as Link).ask({ call: 'deleteTopic', name: job.topic.name });
  for (const link of [...links, reader]) link.close();
}
