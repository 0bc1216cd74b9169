/** An AMQP 0-9-1 client for the simulation. Each channel has a connection of its own, and any error closes both. */

import { decodeMethod, FRAME, FrameWriter, PROTOCOL_HEADER } from '../../../src/protocols/amqp/frames.ts';
import { type FieldType, METHODS, type Method, type MethodName } from '../../../src/protocols/amqp/methods.ts';
import { EMPTY, Reader } from '../../../src/protocols/amqp/wire.ts';
import { textHeader } from '../../../src/records/properties.ts';
import type { RecordHeader } from '../../../src/records/record.ts';
import type { Task } from '../../../src/testing/simulation/cluster.ts';
import { Connection } from '../cluster/connection.ts';
import type { Run } from '../cluster/run.ts';

export const AMQP_PORT = 5672;
/** Long enough for a connection to outlive the failover of its coordinator. */
const RESPONSE_MS_MAX = 5_000;
const ZERO = { bit: false, octet: 0, short: 0, long: 0, longlong: 0, shortstr: '', longstr: EMPTY, table: EMPTY };

export type Delivery = Method<'basic.deliver' | 'basic.get-ok'> & { readonly body: string };
/** Omitted fields are zero or empty. */
type Fields<Name extends MethodName> = Partial<Method<Name>>;

export class Channel {
  readonly connection: Connection;
  readonly deliveries: Delivery[] = [];
  readonly returned = new Set<string>();
  /** The reply code with which the broker closed the channel or connection; otherwise 0. */
  error = 0;
  /** The latest content header, whose short properties are readable as text. */
  properties = '';
  /** The channel on which the next methods are sent. A test that changes it opens the further channels itself. */
  number = 1;
  readonly #run: Run;
  readonly #name: string;
  readonly #replies: Method[] = [];
  /** The bodies of the published messages, by sequence number, until their confirms arrive. */
  readonly #unconfirmed = new Map<number, string>();
  readonly #confirmed: string[] = [];
  #published = 0;
  /** The method whose content comes next. Every body fits one frame. */
  #awaitsBody: Method | null = null;

  /** Connects through random nodes until a channel is open. */
  static *open(run: Run, name: string, mode?: 'confirm.select' | 'tx.select'): Task<Channel> {
    return yield* run.retry(function* () {
      const channel = new Channel(run, name);
      channel.connection.send(PROTOCOL_HEADER);
      channel.send('connection.start-ok', { mechanism: 'PLAIN', response: Buffer.from('\0user\0secret') });
      channel.send('connection.tune-ok', { channelMax: 100, frameMax: 4_096 });
      channel.send('connection.open', { vhost: '/' });
      return (yield* channel.call('channel.open')) && (!mode || (yield* channel.call(mode))) ? channel : null;
    });
  }

  private constructor(run: Run, name: string) {
    this.#run = run;
    this.#name = name;
    this.connection = new Connection(run, AMQP_PORT, (input) => {
      const end = input.length < 7 ? Number.POSITIVE_INFINITY : 7 + input.readUInt32BE(3);
      if (input.length <= end) return 0;
      if (input[0] === FRAME.method) this.#handle(decodeMethod(new Reader(input, 7, end)));
      else if (input[0] === FRAME.header) this.properties = input.toString('latin1', 7, end);
      else if (input[0] === FRAME.body) this.#handleBody(input.toString('utf8', 7, end));
      return end + 1;
    });
  }

  get open(): boolean {
    return this.connection.open;
  }

  close(): void {
    this.connection.close();
  }

  send<Name extends MethodName>(
    name: Name,
    fields: Fields<Name> = {},
    body?: string,
    headers: RecordHeader[] = [],
  ): void {
    const zeros = Object.entries<FieldType>(METHODS[name][2]).map(([key, type]) => [key, ZERO[type]]);
    const writer = new FrameWriter();
    writer.method(name.startsWith('connection.') ? 0 : this.number, { ...Object.fromEntries(zeros), ...fields, name });
    if (body !== undefined) writer.content(this.number, headers, Buffer.from(body));
    this.#run.cluster.trace(`${this.#name} sends ${name} ${body ?? JSON.stringify(fields)}`);
    this.connection.send(writer.take());
  }

  /** Null if the method was refused or its outcome is unknown. */
  *call<Name extends MethodName>(name: Name, fields: Fields<Name> = {}): Task<Method | null> {
    const reply = (): Method | undefined => this.#replies.find((method) => method.name === `${name}-ok`);
    this.#replies.length = 0;
    this.send(name, fields);
    yield* this.connection.expect(() => reply() !== undefined, RESPONSE_MS_MAX);
    return reply() ?? null;
  }

  /** Sends methods without waiting in between, and returns their replies once that many have arrived. */
  *pipeline(replies: number, sendAll: () => void, timeoutMs = RESPONSE_MS_MAX): Task<Method[]> {
    this.#replies.length = 0;
    sendAll();
    yield* this.connection.expect(() => this.#replies.length >= replies, timeoutMs);
    return this.#replies.splice(0);
  }

  /** Publishes a mandatory message. */
  publish(exchange: string, routingKey: string, body: string, headers: Record<string, number> = {}): void {
    this.#unconfirmed.set(++this.#published, body);
    this.send(
      'basic.publish',
      { exchange, routingKey, mandatory: true },
      body,
      Object.entries(headers).map(([key, value]) => textHeader(key, value)),
    );
  }

  /** Waits for the outstanding confirms. Returns the bodies that were confirmed since the last call. */
  *confirms(): Task<string[]> {
    yield* this.connection.expect(() => this.#unconfirmed.size === 0, RESPONSE_MS_MAX);
    return this.#confirmed.splice(0);
  }

  /** Takes the deliveries that arrive within a second. Without any, it checks that the connection is alive. */
  *receive(): Task<Delivery[]> {
    if (!(yield* this.connection.wait(() => this.deliveries.length > 0, 1_000)))
      yield* this.call('channel.flow', { active: true });
    return this.deliveries.splice(0);
  }

  /** Takes one message, or none if the queue is empty. */
  *get(queue: string): Task<Delivery[]> {
    this.#replies.length = 0;
    this.send('basic.get', { queue });
    yield* this.connection.expect(() => this.#replies.length + this.deliveries.length > 0, RESPONSE_MS_MAX);
    return this.deliveries.splice(0);
  }

  #handle(method: Method): void {
    this.#run.cluster.trace(`${this.#name} receives ${'replyText' in method ? method.replyText : method.name}`);
    if (['basic.deliver', 'basic.get-ok', 'basic.return'].includes(method.name)) this.#awaitsBody = method;
    else if (method.name === 'basic.ack' || method.name === 'basic.nack') this.#confirm(method);
    else if (method.name === 'channel.close' || method.name === 'connection.close') {
      this.error = method.replyCode;
      this.close();
    } else this.#replies.push(method);
  }

  #handleBody(body: string): void {
    this.#run.cluster.trace(`${this.#name} receives the body ${body}`);
    if (this.#awaitsBody?.name === 'basic.deliver' || this.#awaitsBody?.name === 'basic.get-ok')
      this.deliveries.push({ ...this.#awaitsBody, body });
    else this.returned.add(body);
  }

  #confirm({ name, deliveryTag, multiple }: Method<'basic.ack' | 'basic.nack'>): void {
    this.#run.check(this.#unconfirmed.has(deliveryTag), `${this.#name} received a second confirm for ${deliveryTag}`);
    for (const [sequence, body] of this.#unconfirmed) {
      if (multiple ? sequence > deliveryTag : sequence !== deliveryTag) continue;
      this.#unconfirmed.delete(sequence);
      if (name === 'basic.ack') this.#confirmed.push(body);
    }
  }
}

/** The number of ready messages in a queue. */
export function* lengthOf(channel: Channel, queue: string): Task<number | null> {
  const reply = yield* channel.call('queue.declare', { queue, passive: true });
  return reply?.name === 'queue.declare-ok' ? reply.messageCount : null;
}

/** Reads a whole queue that has no other consumer, and leaves its messages there. Reports any that is there twice. */
export function* contentsOf(run: Run, queue: string): Task<string[]> {
  // A failover during the read delivers messages again. A message that is stored twice shows in every read.
  let rereads = 2;
  const bodies = yield* run.retry(function* () {
    const channel = yield* Channel.open(run, `reader of ${queue}`);
    const length = yield* lengthOf(channel, queue);
    run.check(channel.error !== 404, `queue ${queue} is lost`);
    const isComplete =
      length !== null &&
      (yield* channel.call('basic.consume', { queue })) !== null &&
      (yield* channel.connection.expect(() => channel.deliveries.length >= length));
    yield* channel.call('connection.close');
    const read = channel.deliveries.map(({ body }) => body);
    return isComplete && (new Set(read).size === read.length || rereads-- <= 0) ? read : null;
  });
  const twice = bodies.filter((body, index) => bodies.indexOf(body) < index);
  run.check(twice.length === 0, `queue ${queue} holds ${twice} twice`);
  return bodies;
}
