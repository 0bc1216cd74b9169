/** Sends and reads a benchmark's messages. Each value starts with its due time, so one clock measures both latencies. */
import { randomBytes } from 'node:crypto';
import { setTimeout as sleep, setImmediate as turn } from 'node:timers/promises';
import type { Client } from '../../client/client.ts';
import type { Reader } from '../../client/consumer/reader.ts';
import type { Producer } from '../../client/producer/producer.ts';
import { MIB } from '../../model/limits.ts';
import { CommandError, EXIT } from '../exit.ts';
import { Latencies, type Percentiles } from './latencies.ts';
import { Schedule, type Timing } from './schedule.ts';

export const DUE_TIME_BYTES = 8;
/** The sender yields after this many messages, so that responses are timed when they arrive. */
const BURST_MAX = 500;
const POLL = { max: 5_000, waitMs: 100 };

export interface Workload extends Timing {
  readonly sizeBytes: number;
  readonly inFlight: number;
  readonly lingerMs: number;
  readonly acks: 'all' | 'leader';
  readonly consume: boolean;
  readonly timeoutMs: number;
}

export interface Stage {
  readonly messages: number;
  readonly messagesPerSecond: number;
  readonly mibPerSecond: number;
  readonly latencyMs: Percentiles | null;
}

export interface Measurement {
  readonly ack: Stage;
  /** Null without a consumer. */
  readonly endToEnd: Stage | null;
  /** Messages that were due, but still waited for room when the time was up. */
  readonly unsent: number;
  /** Acknowledged messages that retention deleted before the consumer read them. */
  readonly skipped: number;
  /** How busy this process's event loop was, from 0 to 1. */
  readonly clientUtilization: number;
}

/** Counts the messages that reach one stage after the warm-up. */
class Arrivals {
  readonly latencies = new Latencies();
  /** Includes the warm-up. */
  total = 0;
  #lastAt = 0;

  add(due: number, now: number): void {
    this.total += 1;
    if (now < 0) return;
    this.latencies.record(now - due);
    this.#lastAt = now;
  }

  summary({ durationMs, sizeBytes }: Workload): Stage {
    const messages = this.latencies.count;
    const perSecond = (messages * 1_000) / Math.max(durationMs, this.#lastAt);
    return {
      messages,
      messagesPerSecond: Number(perSecond.toFixed(1)),
      mibPerSecond: Number(((perSecond * sizeBytes) / MIB).toFixed(3)),
      latencyMs: this.latencies.percentiles(),
    };
  }
}

export class Load {
  readonly #topic: string;
  readonly #workload: Workload;
  readonly #producer: Producer;
  readonly #reader: Reader | null;
  readonly #schedule: Schedule;
  readonly #payload: Buffer;
  readonly #stop = new AbortController();
  readonly #signal: AbortSignal;
  readonly #acked = new Arrivals();
  readonly #received = new Arrivals();
  /** The offset after the last acknowledged message, by partition. */
  readonly #ends = new Map<number, number>();
  #origin = Number.POSITIVE_INFINITY;
  #inFlight = 0;
  #sending = true;
  #wakeSender = (): void => {};

  constructor(client: Client, topic: string, workload: Workload, signal: AbortSignal) {
    const { acks, lingerMs, timeoutMs } = workload;
    this.#topic = topic;
    this.#workload = workload;
    this.#producer = client.producer({ acks, lingerMs, deliveryTimeoutMs: timeoutMs, createTopics: false });
    this.#reader = workload.consume ? client.reader({ topic }) : null;
    this.#schedule = new Schedule(workload);
    this.#payload = randomBytes(workload.sizeBytes);
    this.#signal = AbortSignal.any([signal, this.#stop.signal]);
    this.#signal.addEventListener('abort', () => this.#wakeSender());
  }

  progress(): string {
    if (this.#now < 0) return 'Warming up';
    return `${Math.floor(this.#now / 1_000)} s, ${this.#acked.latencies.count} messages acknowledged`;
  }

  /** @throws the first error of a send or a read. */
  async run(): Promise<Measurement> {
    const signal = this.#signal;
    try {
      await this.#producer.topic(this.#topic, { signal });
      await this.#reader?.open({ signal });
      this.#origin = performance.now() + this.#workload.warmupMs;
      const before = performance.eventLoopUtilization();
      await Promise.all([this.#produce(), this.#reader && this.#consume(this.#reader)]);
      signal.throwIfAborted();
      return {
        ack: this.#acked.summary(this.#workload),
        endToEnd: this.#reader && this.#received.summary(this.#workload),
        unsent: this.#schedule.remaining,
        skipped: this.#reader === null ? 0 : this.#acked.total - this.#received.total,
        clientUtilization: Number(performance.eventLoopUtilization(before).utilization.toFixed(2)),
      };
    } catch (error) {
      throw signal.aborted ? signal.reason : error;
    } finally {
      this.#stop.abort();
      // The aborted signal drops the messages that are left after a failure.
      await Promise.allSettled([this.#producer.close({ signal }), this.#reader?.close()]);
    }
  }

  get #now(): number {
    return performance.now() - this.#origin;
  }

  async #produce(): Promise<void> {
    for (let isLast = false; !isLast; ) {
      this.#signal.throwIfAborted();
      isLast = this.#now >= this.#workload.durationMs;
      await this.#sendDue(isLast ? Number.POSITIVE_INFINITY : BURST_MAX);
    }
    await this.#producer.flush({ signal: this.#signal });
    this.#sending = false;
  }

  /** Sends up to `limit` due messages, and resolves when it may be possible to send more. */
  #sendDue(limit: number): Promise<void> {
    for (let sent = 0; sent < limit; sent++) {
      if (this.#inFlight >= this.#workload.inFlight || this.#producer.full)
        return new Promise((resolve) => {
          this.#wakeSender = resolve;
        });
      const due = this.#schedule.take(this.#now);
      if (due === null) return sleep(1);
      this.#send(due);
    }
    return turn();
  }

  #send(due: number): void {
    const value = Buffer.from(this.#payload);
    value.writeDoubleLE(due);
    this.#inFlight += 1;
    this.#producer.send({ topic: this.#topic, value }).then(
      ({ partition, offset }) => {
        this.#inFlight -= 1;
        this.#acked.add(due, this.#now);
        this.#ends.set(partition, offset + 1);
        this.#wakeSender();
      },
      (error) => this.#stop.abort(error),
    );
  }

  async #consume(reader: Reader): Promise<void> {
    const { timeoutMs } = this.#workload;
    for (let activeAt = this.#now; this.#sending || this.#isBehind(reader); ) {
      const messages = await reader.poll({ ...POLL, signal: this.#signal });
      const now = this.#now;
      for (const { value } of messages) if (value !== null) this.#received.add(value.readDoubleLE(), now);
      if (this.#sending || messages.length > 0) activeAt = now;
      else if (now - activeAt > timeoutMs)
        throw new CommandError(EXIT.unreachable, `acknowledged messages did not reach the consumer in ${timeoutMs} ms`);
    }
  }

  #isBehind(reader: Reader): boolean {
    return [...reader.positions()].some(([partition, position]) => position < (this.#ends.get(partition) ?? 0));
  }
}
