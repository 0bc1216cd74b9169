/** A frame-level AMQP client, for the methods and mistakes that amqplib does not send. */
import { EventEmitter, once } from 'node:events';
import { connect, type Socket } from 'node:net';
import { decodeMethod, FRAME, FRAME_END, FrameWriter, PROTOCOL_HEADER } from '../../src/protocols/amqp/frames.ts';
import { type FieldType, METHODS, type Method, type MethodName } from '../../src/protocols/amqp/methods.ts';
import { booleanField, integerField, tableField, textField } from '../../src/protocols/amqp/table.ts';
import { EMPTY, Reader } from '../../src/protocols/amqp/wire.ts';
import { textHeader } from '../../src/records/properties.ts';

/** Omitted fields are zero or empty. A `basic.publish` gets a body and the given `properties`. */
export type Step = readonly [name: MethodName, fields?: Readonly<Record<string, unknown>>] | Uint8Array;

const ZERO = { bit: false, octet: 0, short: 0, long: 0, longlong: 0, shortstr: '', longstr: EMPTY, table: EMPTY };

export const table = (values: Record<string, string | number>): Uint8Array =>
  tableField(
    Object.entries(values).map(([name, value]) => [
      name,
      typeof value === 'string' ? textField(value) : integerField(value),
    ]),
  ).bytes;

export function frame(type: number, channel: number, payload: Uint8Array, end = FRAME_END): Uint8Array {
  const writer = new FrameWriter();
  writer.octet(type);
  writer.short(channel);
  writer.longstr(payload);
  writer.octet(end);
  return writer.take();
}

export function encode(step: Step): Uint8Array {
  if (step instanceof Uint8Array) return step;
  const [name, { channel = name.startsWith('connection.') ? 0 : 1, properties = {}, ...fields } = {}] = step;
  const zeros = Object.entries<FieldType>(METHODS[name][2]).map(([key, type]) => [key, ZERO[type]]);
  const writer = new FrameWriter();
  writer.method(channel as number, { ...Object.fromEntries(zeros), ...fields, name });
  if (name === 'basic.publish' && properties !== null)
    writer.content(
      channel as number,
      Object.entries(properties as object).map(([key, value]) => textHeader(key, value)),
      Buffer.from('x'),
    );
  return writer.take();
}

const CLIENT_PROPERTIES = tableField([
  [
    'capabilities',
    tableField(['authentication_failure_close', 'consumer_cancel_notify'].map((name) => [name, booleanField(true)])),
  ],
]).bytes;

export const login = (user = 'guest', password = 'guest'): Step => [
  'connection.start-ok',
  {
    clientProperties: CLIENT_PROPERTIES,
    mechanism: 'PLAIN',
    response: Buffer.from(`\0${user}\0${password}`),
    locale: 'en_US',
  },
];

export const tune = (fields = {}): Step => ['connection.tune-ok', { channelMax: 10, frameMax: 131_072, ...fields }];

export const OPEN: readonly Step[] = [['connection.open', { vhost: '/' }], ['channel.open']];

export class Wire {
  readonly socket: Socket;
  heartbeats = 0;
  onMethod = (method: Method): void => void this.#methods.push(method);
  readonly #events = new EventEmitter();
  readonly #methods: Method[] = [];
  #input = Buffer.alloc(0);

  constructor(port: number) {
    this.socket = connect({ host: '127.0.0.1', port, noDelay: true })
      .on('data', (chunk: Buffer) => this.#parse(chunk))
      .on('close', () => this.#events.emit('change'))
      .on('error', () => {});
    this.socket.write(PROTOCOL_HEADER);
  }

  static async open(port: number, first = login(), tuning = {}): Promise<Wire> {
    const wire = new Wire(port);
    const reply = await wire.send(first, tune(tuning), ...OPEN).next('channel.open-ok');
    if (reply?.name !== 'channel.open-ok') throw new Error(`failed to connect: ${JSON.stringify(reply)}`);
    return wire;
  }

  send(...steps: readonly Step[]): this {
    this.socket.write(Buffer.concat(steps.map(encode)));
    return this;
  }

  /** Skips to the named method or to a close. Undefined if the socket closes first. */
  async next(name?: MethodName): Promise<Method | undefined> {
    for (;;) {
      const method = this.#methods.shift();
      if (method === undefined ? this.socket.closed : method.name === name || method.name.endsWith('.close'))
        return method;
      if (method === undefined) await once(this.#events, 'change', { signal: AbortSignal.timeout(60_000) });
    }
  }

  /** Sends the steps and ends the connection. Returns `ok`, or the first error, such as `channel 404`. */
  async outcome(...steps: readonly Step[]): Promise<string> {
    const reply = await this.send(...steps, ['channel.close']).next('channel.close-ok');
    this.socket.destroy();
    if (reply === undefined) return 'closed';
    return 'replyCode' in reply ? `${reply.name.split('.')[0]} ${reply.replyCode}` : 'ok';
  }

  #parse(chunk: Buffer): void {
    let input = Buffer.concat([this.#input, chunk]);
    while (input.length >= 8 && input.length >= 8 + input.readUInt32BE(3)) {
      const end = 7 + input.readUInt32BE(3);
      if (input[0] === FRAME.method) this.onMethod(decodeMethod(new Reader(input, 7, end)));
      if (input[0] === FRAME.heartbeat) this.heartbeats++;
      input = input.subarray(end + 1);
    }
    this.#input = input;
    this.#events.emit('change');
  }
}
