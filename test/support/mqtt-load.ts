/**
 * An MQTT 3.1.1 load generator. Its sockets share one read buffer and are written without Node's streams, and all its
 * packets have fixed sizes, so a message costs it little more than its system calls.
 */
import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { connect, type Socket } from 'node:net';
import { generate } from 'mqtt-packet';
import { owning, PlainSocket, readingInto } from '../../runtime/net/socket.ts';
import { KIB } from '../../src/model/limits.ts';

export interface Load {
  readonly publishers: number;
  /** Each has a topic name of its own. The publishers are dealt out among the names. */
  readonly subscribers: number;
  readonly qos: 0 | 1;
  /** Messages per publisher that are not yet both acknowledged and delivered. */
  readonly window: number;
  /** Gives a name several subscribers, one for each filter. By default one subscribes to the name itself. */
  readonly filtersOf?: (name: string, index: number) => readonly string[];
  /** How many of them get each message. Default: 1. */
  readonly copies?: number;
  /** Default: 100. */
  readonly payloadBytes?: number;
}

const [CONNACK, SUBACK, PUBACK] = [0x20, 0x90, 0x40];
const onread = readingInto(Buffer.allocUnsafe(256 * KIB));

/** A connection that expects packets of one type and size at a time. */
class Client {
  readonly #socket: PlainSocket;
  #rest: Uint8Array | null = null;
  #first = 0;
  #size = 1;
  #handle: (bytes: Uint8Array, count: number) => void = () => undefined;

  /** @param raw must be connected, so that it has a descriptor. */
  constructor(raw: Socket, failed: (error: Error) => void) {
    this.#socket = new PlainSocket(owning(raw));
    this.#socket.attach({
      data: (chunk) => this.#received(chunk, failed),
      closed: (reason) => failed(new Error(`the broker closed a connection: ${reason}`)),
    });
  }

  /** @param handle gets `count` whole packets, which are valid only during the call. */
  expect(first: number, size: number, handle: (bytes: Uint8Array, count: number) => void): void {
    this.#first = first;
    this.#size = size;
    this.#handle = handle;
  }

  /** Resolves to the last byte of the response, which is its return code. */
  ask(packet: Uint8Array, first: number, size: number): Promise<number | undefined> {
    this.send(packet);
    return new Promise((resolve) => this.expect(first, size, (bytes) => resolve(bytes[size - 1])));
  }

  /** The caller may reuse `bytes` afterwards. */
  send(bytes: Uint8Array): void {
    const written = this.#socket.tryWrite([bytes]);
    if (written < bytes.length) this.#socket.write([Buffer.from(bytes.subarray(written))], () => undefined);
  }

  close(): void {
    this.#socket.destroy();
  }

  #received(chunk: Uint8Array, failed: (error: Error) => void): void {
    const bytes = this.#rest === null ? chunk : Buffer.concat([this.#rest, chunk]);
    const count = Math.floor(bytes.length / this.#size);
    this.#rest = bytes.length % this.#size === 0 ? null : Buffer.from(bytes.subarray(count * this.#size));
    if (bytes[0] !== this.#first)
      failed(new Error(`expected a packet that starts with ${this.#first}, got ${bytes[0]}`));
    else if (count > 0) this.#handle(bytes, count);
  }
}

interface Publisher {
  readonly client: Client;
  /** A window's worth of PUBLISH packets. Each payload starts with the publisher's index. */
  readonly packets: Buffer;
  /** How many messages it may send beyond those that all may. */
  extra: number;
  sent: number;
  acknowledged: number;
  /** Counts each copy. */
  delivered: number;
}

export class LoadGenerator {
  readonly #load: Load;
  readonly #clients: Client[] = [];
  readonly #publishers: Publisher[] = [];
  readonly #prefix: string;
  readonly #payloadBytes: number;
  readonly #packetBytes: number;
  readonly #failure = Promise.withResolvers<never>();
  /** How many messages each publisher may have sent. */
  #allowed = 0;
  #finished: (() => void) | null = null;
  /** Messages that are both acknowledged and delivered. */
  completed = 0;

  private constructor(load: Load, name: string) {
    this.#prefix = `${name}/`;
    this.#load = load;
    this.#payloadBytes = load.payloadBytes ?? 100;
    this.#packetBytes = this.#packet(0).length;
    this.#failure.promise.catch(() => undefined);
  }

  /**
   * Connects and subscribes, but publishes nothing yet.
   * @param ports the clients take these in turn.
   * @param name starts the client ids and topic names.
   */
  static async connect(
    ports: number | readonly number[],
    load: Load,
    name = randomUUID().slice(0, 8),
  ): Promise<LoadGenerator> {
    const generator = new LoadGenerator(load, name);
    const all = [ports].flat();
    const portOf = (index: number): number => all[index % all.length] as number;
    for (let index = 0; index < load.subscribers; index++)
      for (const filter of load.filtersOf?.(generator.#topic(index), index) ?? [generator.#topic(index)])
        await generator.orFail(generator.#subscribe(portOf(index), filter));
    for (let index = 0; index < load.publishers; index++)
      await generator.orFail(generator.#addPublisher(portOf(index + 1), index));
    return generator;
  }

  /** Lets each publisher send this many more messages, as fast as its window allows. May be infinite. */
  allow(messages: number): void {
    this.#allowed += messages;
    for (const publisher of this.#publishers) this.#fill(publisher);
  }

  /** Lets one publisher send one more message. */
  allowOne(index: number): void {
    const publisher = this.#publishers[index] as Publisher;
    publisher.extra++;
    this.#fill(publisher);
  }

  /** Like {@link LoadGenerator.allow}, and resolves once the messages are completed. */
  run(messages: number): Promise<void> {
    const { promise, resolve } = Promise.withResolvers<void>();
    this.#finished = resolve;
    this.allow(messages);
    return this.orFail(promise);
  }

  /** Rejects as soon as a connection closes or gets an unexpected packet. */
  orFail<T>(promise: Promise<T>): Promise<T> {
    return Promise.race([promise, this.#failure.promise]);
  }

  close(): void {
    for (const client of this.#clients) client.close();
  }

  #topic(index: number): string {
    return this.#prefix + String(index % this.#load.subscribers).padStart(4, '0');
  }

  #packet(publisher: number): Buffer {
    const payload = Buffer.alloc(this.#payloadBytes, 'x');
    payload.writeUInt16BE(publisher);
    const { qos } = this.#load;
    return generate({
      cmd: 'publish',
      topic: this.#topic(publisher),
      payload,
      qos,
      messageId: 1,
      dup: false,
      retain: false,
    });
  }

  async #open(port: number): Promise<Client> {
    const raw = connect({ host: '127.0.0.1', port, noDelay: true, onread });
    await once(raw, 'connect');
    const client = new Client(raw, this.#failure.reject);
    const hello = generate({ cmd: 'connect', clientId: this.#prefix + this.#clients.push(client), keepalive: 0 });
    const code = await client.ask(hello, CONNACK, 4);
    if (code !== 0) throw new Error(`the broker refused a connection with the code ${code}`);
    return client;
  }

  async #subscribe(port: number, topic: string): Promise<void> {
    const client = await this.#open(port);
    const { qos } = this.#load;
    const subscriptions = [{ topic, qos }];
    const granted = await client.ask(generate({ cmd: 'subscribe', messageId: 1, subscriptions }), SUBACK, 5);
    if (granted !== qos) throw new Error(`the broker answered a subscription of QoS ${qos} with ${granted}`);
    client.expect(this.#packet(0)[0] as number, this.#packetBytes, (bytes, count) =>
      this.#delivered(client, bytes, count),
    );
  }

  async #addPublisher(port: number, index: number): Promise<void> {
    const client = await this.#open(port);
    const packets = Buffer.alloc(this.#load.window * this.#packetBytes, this.#packet(index));
    const publisher = { client, packets, extra: 0, sent: 0, acknowledged: 0, delivered: 0 };
    this.#publishers.push(publisher);
    client.expect(PUBACK, 4, (_bytes, count) => {
      this.#count(publisher, count, 0);
      this.#fill(publisher);
    });
  }

  #delivered(client: Client, bytes: Uint8Array, count: number): void {
    const size = this.#packetBytes;
    const publisherAt = (payload: number): Publisher =>
      this.#publishers[((bytes[payload] as number) << 8) | (bytes[payload + 1] as number)] as Publisher;
    const acks = Buffer.allocUnsafe(4 * count * this.#load.qos);
    for (let index = 0, payload = size - this.#payloadBytes; index < count; index++, payload += size) {
      this.#count(publisherAt(payload), 1 - this.#load.qos, 1);
      if (acks.length > 0)
        acks.writeUInt32BE(
          0x4002_0000 | ((bytes[payload - 2] as number) << 8) | (bytes[payload - 1] as number),
          4 * index,
        );
    }
    if (acks.length > 0) client.send(acks);
    for (let index = 0, payload = size - this.#payloadBytes; index < count; index++, payload += size)
      this.#fill(publisherAt(payload));
  }

  #count(publisher: Publisher, acknowledged: number, delivered: number): void {
    const before = this.#completedBy(publisher);
    publisher.acknowledged += acknowledged;
    publisher.delivered += delivered;
    this.completed += this.#completedBy(publisher) - before;
    if (this.completed === this.#allowed * this.#load.publishers) this.#finished?.();
  }

  #fill(publisher: Publisher): void {
    const { client, packets, sent } = publisher;
    const count = Math.min(this.#allowed + publisher.extra, this.#completedBy(publisher) + this.#load.window) - sent;
    if (count <= 0) return;
    const size = this.#packetBytes;
    for (let index = 0; index < count * this.#load.qos; index++)
      packets.writeUInt16BE(1 + ((sent + index) % 0xffff), (index + 1) * size - this.#payloadBytes - 2);
    publisher.sent += count;
    client.send(count * size === packets.length ? packets : packets.subarray(0, count * size));
  }

  #completedBy({ acknowledged, delivered }: Publisher): number {
    return Math.min(acknowledged, Math.floor(delivered / (this.#load.copies ?? 1)));
  }
}
