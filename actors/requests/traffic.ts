/** Counts a shard's client traffic by protocol and topic. It reads only the headers of batches. */

import type { ClientTraffic, Target } from '../../src/model/activity/client-traffic.ts';
import { type EmitMetric, LATENCY_BOUNDS_MS } from '../../src/model/activity/metrics.ts';
import type { Fault } from '../../src/model/faults.ts';
import type { TopicId } from '../../src/model/ids.ts';
import { batchEnd, CONTROL_FLAG, readAttributes, readRecordCount } from '../../src/records/batch.ts';
import type { ReceivedPart } from '../../src/requests/calls/named-queues.ts';
import type { ProduceReply, ProduceRequest, TopicKey } from '../../src/requests/calls/produce.ts';
import type { Reply, ReplyOf, Request } from '../../src/requests/request.ts';

export class Volume {
  messages = 0;
  bytes = 0;

  add(messages: number, bytes: number): void {
    this.messages += messages;
    this.bytes += bytes;
  }
}

/** The number of records in complete batches, without transaction markers. */
export function recordsIn(bytes: Uint8Array): number {
  let records = 0;
  for (let at = 0, end = batchEnd(bytes, 0); end > 0; at = end, end = batchEnd(bytes, at))
    if ((readAttributes(bytes, at) & CONTROL_FLAG) === 0) records += readRecordCount(bytes, at);
  return records;
}

class Histogram {
  readonly counts = new Float64Array(LATENCY_BOUNDS_MS.length + 1);
  sumMs = 0;

  record(ms: number): void {
    let bucket = 0;
    while (bucket < LATENCY_BOUNDS_MS.length && ms > (LATENCY_BOUNDS_MS[bucket] as number)) bucket++;
    this.counts[bucket] = (this.counts[bucket] as number) + 1;
    this.sumMs += ms;
  }
}

/** Deleted topics are only removed when metrics are read, so the table needs a limit of its own. */
const TOPICS_MAX = 100_000;

export class ProtocolMeter {
  readonly protocol: string;
  /** Only AMQP counts them. */
  readonly unroutable = { returned: 0, dropped: 0 };
  readonly #received = new Volume();
  readonly #sent = new Volume();
  readonly #sentByTopic: Map<TopicId, Volume>;
  readonly #errors = new Map<string, number>([['INTERNAL', 0]]);
  readonly #latency = { produce: new Histogram(), fetch: new Histogram(), other: new Histogram() };

  constructor(protocol: string, sentByTopic: Map<TopicId, Volume>) {
    this.protocol = protocol;
    this.#sentByTopic = sentByTopic;
  }

  received(client: ClientTraffic, messages: number, bytes: number, topic?: Target): void {
    client.produced.add(messages, bytes, topic);
    this.#received.add(messages, bytes);
  }

  sent(client: ClientTraffic, messages: number, bytes: number, topic?: TopicId): void {
    client.consumed.add(messages, bytes, topic);
    this.#sent.add(messages, bytes);
    if (topic === undefined) return;
    if (!this.#sentByTopic.has(topic) && this.#sentByTopic.size < TOPICS_MAX)
      this.#sentByTopic.set(topic, new Volume());
    this.#sentByTopic.get(topic)?.add(messages, bytes);
  }

  failed({ code }: Fault): void {
    this.#errors.set(code, (this.#errors.get(code) ?? 0) + 1);
  }

  /** Call before a request is executed: afterwards the memory of its batches may be in other use. */
  started(client: ClientTraffic, request: Request | ProduceRequest<TopicKey>): void {
    if (request.call === 'produce') this.#producing(client, request);
    else if (request.call === 'schedule')
      this.received(client, request.times.length, request.batch.length, request.topic);
    else if (request.call === 'enqueue')
      for (const { value, topic } of request.messages) this.received(client, 1, value?.length ?? 0, topic);
    else if (request.call === 'addJobs')
      for (const { value } of request.messages) this.received(client, 1, value?.length ?? 0, request.topic);
    else if (request.call === 'acquire') client.consumed.noteName(request.queue.name);
    else if (request.call === 'receive') client.consumed.noteName(request.name);
  }

  /** @param client needed for the requests whose reply has messages. */
  completed(call: Request['call'], reply: Reply | null, ms: number, client?: ClientTraffic): void {
    if (call === 'produce' || call === 'enqueue') this.#latency.produce.record(ms);
    else if (call === 'fetch' || call === 'acquire') this.#latency.fetch.record(ms);
    else this.#latency.other.record(ms);
    if (reply?.call === 'produce') this.#produced(reply);
    else if (reply?.call === 'refused') this.failed(reply.fault);
    else if (client === undefined) return;
    else if (reply?.call === 'fetch') this.#fetched(client, reply);
    else if (reply?.call === 'acquire') this.#acquired(client, reply);
    else if (reply?.call === 'receive') for (const part of reply.parts) this.#acquired(client, part);
  }

  #producing(client: ClientTraffic, { parts }: ProduceRequest<TopicKey>): void {
    for (const { batch, topic } of parts)
      if (batchEnd(batch, 0) > 0) this.received(client, Math.max(0, readRecordCount(batch)), batch.length, topic);
  }

  #produced({ parts }: ProduceReply): void {
    for (const part of parts) if ('fault' in part) this.failed(part.fault);
  }

  #acquired(client: ClientTraffic, { messages, batches = [], leases = [] }: Omit<ReceivedPart, 'queue'>): void {
    for (const { value, topic } of messages) this.sent(client, 1, value?.length ?? 0, topic);
    if (batches.length === 0) return;
    for (const { first, last } of leases) this.sent(client, last - first + 1, 0);
    for (const batch of batches) this.sent(client, 0, batch.length);
  }

  #fetched(client: ClientTraffic, { parts }: ReplyOf<'fetch'>): void {
    for (const { topic, bytes, fault } of parts) {
      if (fault !== undefined) this.failed(fault);
      const messages = recordsIn(bytes);
      if (messages > 0) this.sent(client, messages, bytes.length, topic);
    }
  }

  metrics(emit: EmitMetric): void {
    const { protocol } = this;
    emit('protocol_enqueued_messages', [protocol], this.#received.messages);
    emit('protocol_enqueued_bytes', [protocol], this.#received.bytes);
    emit('protocol_dequeued_messages', [protocol], this.#sent.messages);
    emit('protocol_dequeued_bytes', [protocol], this.#sent.bytes);
    for (const [outcome, count] of Object.entries(this.unroutable))
      if (count > 0) emit('protocol_unroutable_messages', [protocol, outcome], count);
    for (const [code, count] of this.#errors) emit('request_errors', [protocol, code], count);
    for (const [request, { counts, sumMs }] of Object.entries(this.#latency)) {
      for (const [bucket, count] of counts.entries())
        emit('request_duration_seconds', [protocol, request, String(bucket)], count);
      emit('request_duration_seconds', [protocol, request, 'sum'], sumMs / 1_000);
    }
  }
}

export class ShardTraffic {
  readonly #meters = new Map<string, ProtocolMeter>();
  readonly #sentByTopic = new Map<TopicId, Volume>();

  meter(protocol: string): ProtocolMeter {
    const meter = this.#meters.get(protocol) ?? new ProtocolMeter(protocol, this.#sentByTopic);
    this.#meters.set(protocol, meter);
    return meter;
  }

  metrics(emit: EmitMetric, exists: (topic: TopicId) => boolean): void {
    for (const meter of this.#meters.values()) meter.metrics(emit);
    for (const [topic, { messages, bytes }] of this.#sentByTopic) {
      if (!exists(topic)) this.#sentByTopic.delete(topic);
      emit('topic_dequeued_messages', [topic], messages);
      emit('topic_dequeued_bytes', [topic], bytes);
    }
  }
}
