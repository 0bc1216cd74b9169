/** Sends the messages of a chaos run, and reads them back from the log at its end. */
import { randomInt } from 'node:crypto';
import type { Client, Message, Producer } from '../../../client/index.ts';
import { MIB } from '../../../model/limits.ts';
import { type History, unquoted } from '../history.ts';
import type { Options } from '../options.ts';
import { readToEnd, textOfRecord } from '../verdict/records.ts';
import type { Destination } from './destination.ts';
import type { Messages } from './messages.ts';

export interface Place {
  readonly topic: string;
  readonly partition: number;
  readonly offset: number;
  /** When the broker acknowledged the message. */
  readonly atMs: number;
}

const TICK_MS = 10;
/** A load that falls behind leaves time for faults, responses and signals. */
const SENDING_MS_MAX = 20;
/** Messages that are later than this are not made up for. */
const LAG_MS_MAX = 5_000;
const PENDING_BYTES_MAX = 64 * MIB;

export class Load {
  readonly destination: Destination;
  readonly #client: Client;
  readonly #producer: Producer;
  readonly #messages: Messages;
  readonly #history: History;
  readonly #options: Options;
  /** By sequence number. */
  readonly #places: Place[] = [];
  /** In an application run: what tells each message from a copy that the program has published, and the order to which it belongs. */
  readonly #marks: { readonly mark: string; readonly stream: string }[] = [];
  readonly #pending = new Set<Promise<void>>();
  #timer: NodeJS.Timeout | undefined;

  constructor(client: Client, destination: Destination, messages: Messages, history: History, options: Options) {
    this.destination = destination;
    this.#client = client;
    this.#producer = client.producer();
    this.#messages = messages;
    this.#history = history;
    this.#options = options;
    if (options.isApplication)
      history.orderOf = (id) => [this.#marks[messages.sequenceOf(id)]?.stream ?? '', messages.sequenceOf(id)];
  }

  start(): void {
    const startedAt = performance.now();
    const pendingMax = PENDING_BYTES_MAX / this.#messages.bytesMax;
    let skipped = 0;
    this.#timer = setInterval(() => {
      const now = performance.now();
      const lag = (): number => ((now - startedAt) * this.#options.rate) / 1_000 - skipped - this.#messages.count;
      while (lag() > 0 && this.#pending.size < pendingMax && performance.now() - now < SENDING_MS_MAX) this.#send();
      const excess = lag() - (this.#options.rate * LAG_MS_MAX) / 1_000;
      if (excess < 1) return;
      skipped += excess;
      this.#history.notes.add(
        `the run could not always send ${this.#options.rate} messages per second, and sent fewer`,
      );
    }, TICK_MS);
  }

  stop(): void {
    clearInterval(this.#timer);
  }

  /** Sends one more message for each partition. Returns their ids once all messages are acknowledged. */
  async finish(): Promise<string[]> {
    this.stop();
    const ids = this.destination.topic.partitions.map(() => this.#send());
    await Promise.all(this.#pending);
    return ids;
  }

  placeOf(id: string): Place | undefined {
    return this.#places[this.#messages.sequenceOf(id)];
  }

  /** The record's id, if the run itself has sent it. */
  ownIdOf(record: Message): string | undefined {
    if (record.topic !== this.destination.topic.name) return undefined;
    return this.#messages.idsIn(textOfRecord(record)).find((id) => {
      const place = this.placeOf(id);
      const mark = markOf(record.timestamp, record.key?.toString(), record.value?.length ?? 0, record.headers.length);
      return (
        (place?.partition === record.partition && place.offset === record.offset) ||
        mark === this.#marks[this.#messages.sequenceOf(id)]?.mark
      );
    });
  }

  async readLog(): Promise<void> {
    const { name: topic, partitions } = this.destination.topic;
    const { log } = this.#history;
    if (this.#options.isApplication) {
      for await (const record of readToEnd(this.#client, topic, this.#options)) {
        const id = this.ownIdOf(record);
        if (id !== undefined) log.add(id);
      }
      return;
    }
    const value = `end of run ${randomInt(1e9)}`;
    // An interceptor may change the marker, so its offset identifies it.
    const markers = await this.#producer.sendBatch(
      partitions.map((_, partition) => ({ topic, partition, key: value, value })),
    );
    let open = markers.length;
    for await (const message of this.#client.reader({ topic, from: 'begin' })) {
      if (message.offset !== markers[message.partition]?.offset) log.add(unquoted(message.text() ?? ''));
      else if (--open === 0) return;
    }
  }

  #send(): string {
    const history = this.#history;
    const { isApplication } = this.#options;
    const { name: topic, partitions } = this.destination.topic;
    const sequence = this.#messages.count;
    const id = this.#messages.idOf(sequence);
    const { value, key = this.destination.key, ...sample } = this.#messages.next();
    const headers = { ...sample.headers, ...this.destination.headers };
    const partition = isApplication && key !== undefined ? undefined : sequence % partitions.length;
    const [timestamp, sentAtMs, isRequired] = [Date.now(), history.elapsedMs, !history.isWarmingUp];
    if (isApplication) {
      const mark = markOf(timestamp, key, Buffer.byteLength(value), Object.keys(headers).length);
      this.#marks.push({ mark, stream: key === undefined ? `partition ${partition}` : `key ${key}` });
    }
    history.timeDelivery(id);
    const sending = this.#producer
      .send({ topic, partition, key: key ?? null, value, headers, timestamp })
      .then(({ partition, offset }) => {
        this.#places[sequence] = { topic, partition, offset, atMs: history.elapsedMs };
        history.recordAcknowledged(id, sentAtMs, isRequired);
      }, history.failed('a send'))
      .finally(() => this.#pending.delete(sending));
    this.#pending.add(sending);
    return id;
  }
}

const markOf = (timestamp: number, key: string | undefined, bytes: number, headers: number): string =>
  `${timestamp} ${bytes} ${headers} ${key ?? ''}`;
