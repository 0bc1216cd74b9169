/**
 * A connection with one channel to an AMQP 0-9-1 broker. amqplib rounds 64-bit header values and forgets their types,
 * so content headers pass through it as bytes, and the broker's own codec maps them to record headers.
 */
import type { Duplex } from 'node:stream';
import type { ChannelModel, ConfirmChannel, Message } from 'amqplib';
import { writeProperties } from '../../../protocols/amqp/properties.ts';
import { Writer } from '../../../protocols/amqp/wire.ts';
import type { RecordHeader } from '../../../records/record.ts';
import { type Parser, text } from '../../../settings/parsers.ts';
import { Refusal } from '../../kind.ts';
import { Disconnection } from '../brokers/forwarder.ts';
import { Lifetime } from '../brokers/lifetime.ts';
import {
  type AtOneUrl,
  type ConnectionOptions,
  checkQuery,
  connectToAny,
  eachUrl,
  loginOf,
  tlsOptions,
} from '../brokers/options.ts';

const HEARTBEAT_SECONDS = 10;
const CONNECT_MS_MAX = 10_000;
const CLOSE_MS_MAX = 1_000;
const BASIC = 60;
const BASIC_PUBLISH = (BASIC << 16) | 40;
const PRECONDITION_FAILED = 406;
/** The frame's type, channel and size, then the class, weight and body size. */
const PROPERTIES_AT = 19;
/** RabbitMQ's names of URL parameters, and amqplib's. */
const SPELLINGS = { frame_max: 'frameMax', channel_max: 'channelMax' };

export const shortName: Parser<string> = {
  allowed: 'a name of 1 to 255 bytes',
  parse: (given) => (Buffer.byteLength(text.parse(given) ?? '') <= 255 ? text.parse(given) : undefined),
};

/** The parts of amqplib that it does not declare. */
interface Internals {
  readonly ch: number;
  pushConfirmCallback(then: (error: Error | null) => void): void;
  readonly connection: {
    readonly stream: Duplex;
    readonly frameMax: number;
    readonly unparsed: { readonly bytes: Buffer };
    readonly channels: readonly { readonly buffer: Duplex }[];
    recvFrame(): { size?: number; readonly fields: object; readonly content?: Buffer } | false;
    sendMethod(channel: number, method: number, fields: object): void;
    sendContent(channel: number, body: Buffer): void;
  };
}

export interface ContentHeader {
  /** Of the body, as it was sent. */
  readonly size: number;
  readonly properties: Buffer;
}

export interface Publish {
  readonly exchange: string;
  readonly routingKey: string;
  readonly body: Buffer;
  readonly properties: Uint8Array;
}

export function encodeProperties(headers: readonly RecordHeader[], omit: (name: string) => void): Uint8Array {
  const writer = new Writer();
  writeProperties(writer, headers, omit);
  return writer.take();
}

export class AmqpConnection {
  readonly lifetime: Lifetime;
  readonly model: ChannelModel;
  readonly channel: ConfirmChannel;
  /** Empty without a login. */
  readonly user: string;
  readonly #internals: Internals;
  readonly #headers = new WeakMap<object, ContentHeader>();
  #bytesToSkip = 0;
  #isPaused = false;

  /** @param bodyBytesMax a larger body is dropped as it arrives, and its message is delivered without one. */
  constructor(model: ChannelModel, channel: ConfirmChannel, lifetime: Lifetime, bodyBytesMax: number, user: string) {
    this.user = user;
    this.lifetime = lifetime;
    this.model = model;
    this.channel = channel;
    this.#internals = channel as unknown as Internals;
    channel.on('error', (error) => {
      const isCaused = Object(error).code === PRECONDITION_FAILED;
      lifetime.end(isCaused ? new Disconnection(error.message, 1) : error);
      void this.close();
    });
    const { connection } = this.#internals;
    const recvFrame = connection.recvFrame.bind(connection);
    // The method calls itself until the unparsed bytes start with a whole frame.
    connection.recvFrame = () => {
      while (!this.#isPaused) {
        const { bytes } = connection.unparsed;
        const frame = recvFrame();
        if (!frame) break;
        const { size, fields, content } = frame;
        if (size !== undefined && !this.#headers.has(fields)) {
          const properties = Buffer.from(bytes.subarray(PROPERTIES_AT, 7 + bytes.readUInt32BE(3)));
          this.#headers.set(fields, { size, properties });
          if (size > bodyBytesMax) [this.#bytesToSkip, frame.size] = [size, 0];
        }
        if (content === undefined || this.#bytesToSkip === 0) return frame;
        this.#bytesToSkip -= content.length;
      }
      return false;
    };
  }

  /** Stops reading, because a prefetch limit counts messages and not bytes. Returns the function that resumes. */
  pause(): () => void {
    this.#isPaused = true;
    return () => {
      this.#isPaused = false;
      setImmediate(() => this.#internals.connection.stream.emit('readable'));
    };
  }

  headerOf({ properties }: Message): ContentHeader {
    return this.#headers.get(properties) as ContentHeader;
  }

  /** Publishes a mandatory message. `then` gets an error if the broker nacks it or the channel closes. */
  publish({ exchange, routingKey, body, properties }: Publish, then: (error: Error | null) => void): void {
    const { ch, connection } = this.#internals;
    const frame = Buffer.concat([Buffer.alloc(PROPERTIES_AT), properties, Buffer.of(0xce)]);
    if (frame.length > connection.frameMax)
      throw new Refusal(
        `the properties have ${properties.length} bytes; the broker's frames have ${connection.frameMax}`,
      );
    frame.writeUInt8(2, 0);
    frame.writeUInt16BE(ch, 1);
    frame.writeUInt32BE(frame.length - 8, 3);
    frame.writeUInt16BE(BASIC, 7);
    frame.writeUInt32BE(body.length, 15);
    connection.sendMethod(ch, BASIC_PUBLISH, { exchange, routingKey, mandatory: true, immediate: false });
    connection.channels[ch]?.buffer.write(frame);
    connection.sendContent(ch, body);
    this.#internals.pushConfirmCallback(then);
  }

  /** Closing the channel first lets its acknowledgements out. */
  async close(): Promise<void> {
    const { stream } = this.#internals.connection;
    const timer = setTimeout(() => stream.destroy(new Error('the connection is closed')), CLOSE_MS_MAX);
    this.lifetime.end(new Error('the connection is closed'));
    const resume = this.pause();
    resume();
    await Promise.allSettled([this.channel.close()]);
    await Promise.allSettled([this.model.close()]);
    clearTimeout(timer);
  }
}

function mechanismOf(options: AtOneUrl): 'plain' | 'external' {
  const { username, password } = loginOf(options);
  return options.certFile && !username && !password ? 'external' : 'plain';
}

/** Takes amqplib's parameters, and those of RabbitMQ's URIs that are passed on or ask for what happens anyway. */
function checkUrl(options: AtOneUrl): string | undefined {
  const { protocol, hostname } = new URL(options.url);
  const numbers = ['heartbeat', 'maxFrameSize', 'connection_timeout', ...Object.entries(SPELLINGS).flat()];
  return checkQuery(options.url, {
    ...Object.fromEntries(numbers.map((name) => [name, /^\d{1,9}$/])),
    locale: /./,
    auth_mechanism: mechanismOf(options),
    ...(protocol === 'amqps:' && { verify: 'verify_peer', server_name_indication: hostname.toLowerCase() }),
  });
}

export const checkAmqpUrl = (options: ConnectionOptions): string | undefined =>
  eachUrl(options).map(checkUrl).find(Boolean);

export const connectAmqp = (
  options: ConnectionOptions,
  name: string,
  bodyBytesMax = Infinity,
): Promise<AmqpConnection> => connectToAny(options, (node) => dial(node, name, bodyBytesMax));

async function dial(options: AtOneUrl, name: string, bodyBytesMax: number): Promise<AmqpConnection> {
  const { connect, credentials } = await import('amqplib');
  const url = new URL(options.url);
  if (!url.searchParams.has('heartbeat')) url.searchParams.set('heartbeat', String(HEARTBEAT_SECONDS));
  for (const [theirs, own] of Object.entries(SPELLINGS))
    for (const value of url.searchParams.getAll(theirs)) url.searchParams.set(own, value);
  const { username, password } = loginOf(options);
  // Without a login, amqplib uses the guest account. An OAuth token is a password without a user name.
  const login =
    mechanismOf(options) === 'external'
      ? credentials.external()
      : (username || password) && credentials.plain(username, password);
  const model = await connect(url.href, {
    ...(await tlsOptions(options)),
    ...(login && { credentials: login }),
    timeout: Number(url.searchParams.get('connection_timeout')) || CONNECT_MS_MAX,
    noDelay: true,
    clientProperties: { connection_name: `callboard connector ${name}` },
  }).catch((error) => {
    throw error.message ? error : new Error(`failed to connect: ${error.code}`);
  });
  const lifetime = new Lifetime();
  model.on('error', (error) => lifetime.end(error));
  model.on('close', (error) => lifetime.end(error ?? new Error('the broker closed the connection')));
  return new AmqpConnection(
    model,
    await lifetime.within(model.createConfirmChannel()),
    lifetime,
    bodyBytesMax,
    username,
  );
}
