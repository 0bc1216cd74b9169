/** Publishes records to a queue or an exchange of another AMQP broker. The offset passes a record once it is confirmed. */
import { isUtf8 } from 'node:buffer';
import type { Message } from 'amqplib';
import { HEADER, RESERVED, readProperties, withExpiration } from '../../../protocols/amqp/properties.ts';
import { Reader } from '../../../protocols/amqp/wire.ts';
import { headerText, PROPERTY, textHeader } from '../../../records/properties.ts';
import type { RecordHeader } from '../../../records/record.ts';
import { boolean } from '../../../settings/parsers.ts';
import {
  type ConnectorContext,
  type ConnectorRecord,
  defineSink,
  type OptionsOf,
  optional,
  Refusal,
} from '../../kind.ts';
import { Forwarder, type Link } from '../brokers/forwarder.ts';
import { checkFields, dropHeaders, headersWithout, refuseHeader } from '../brokers/headers.ts';
import { Lifetime } from '../brokers/lifetime.ts';
import { checkConnection, connectionOptions } from '../brokers/options.ts';
import {
  type AmqpConnection,
  checkAmqpUrl,
  connectAmqp,
  encodeProperties,
  type Publish,
  shortName,
} from './connection.ts';

const OPTIONS = {
  ...connectionOptions('amqp', 'amqps'),
  queue: optional(shortName),
  exchange: optional(shortName),
  routingKey: optional(shortName),
  keepUserId: optional(boolean, false),
  dropHeaders,
};
type Options = OptionsOf<typeof OPTIONS>;

const PERSISTENT = textHeader(PROPERTY.deliveryMode, 2);
const PROPERTY_LIMITS =
  'an AMQP property has up to 255 bytes; timestamp is a whole number, and priority and delivery-mode are 0 to 255';
const TABLE_LIMITS = 'AMQP carries names of up to 255 bytes, and 127 KiB of headers together';
const EMPTY = Buffer.alloc(0);

export const amqpSink = defineSink({
  options: OPTIONS,
  commits: 'writes',
  batchMax: 1_000,
  checkUrl: (options) => checkAmqpUrl(options),
  async check(options, refuse) {
    await checkConnection(options, refuse);
    if ((options.queue === undefined) === (options.exchange === undefined))
      refuse(options.queue === undefined ? 'url' : 'exchange', 'needs either queue or exchange');
    else if (options.queue !== undefined && options.routingKey !== undefined) refuse('routingKey', 'needs exchange');
  },
  start: (options, context) =>
    new Forwarder(async () => {
      const connection = await connectAmqp(options, context.name);
      const { channel, lifetime } = connection;
      const { queue, exchange = '' } = options;
      await lifetime.within<unknown>(queue === undefined ? channel.checkExchange(exchange) : channel.checkQueue(queue));
      return new AmqpLink(connection, options, context);
    }),
});

/** Brokers may reorder a returned message's headers. */
const contentOf = (properties: Uint8Array): string =>
  readProperties(new Reader(properties))
    .flatMap(({ key, value }) => (key === HEADER.types ? [] : `${key}=${Buffer.from(value ?? EMPTY).toString('hex')}`))
    .sort()
    .join();

class AmqpLink implements Link {
  readonly lifetime: Lifetime;
  readonly window = 500;
  readonly #connection: AmqpConnection;
  readonly #options: Options;
  readonly #context: ConnectorContext;
  readonly #user: string;
  /** The unconfirmed messages, and whether each has come back. */
  readonly #unconfirmed = new Map<Publish, boolean>();
  /** Ends when the broker blocks the connection. */
  #unblocked = new Lifetime();

  constructor(connection: AmqpConnection, options: Options, context: ConnectorContext) {
    this.lifetime = connection.lifetime;
    this.#connection = connection;
    this.#options = options;
    this.#context = context;
    this.#user = connection.user;
    connection.channel.on('return', (message) => this.#returned(message));
    connection.model.on('blocked', (reason) =>
      this.#unblocked.end(new Error(`the broker blocks publishers: ${reason}`)),
    );
    connection.model.on('unblocked', () => {
      this.#unblocked = new Lifetime();
    });
  }

  unlessBlocked<T>(work: Promise<T>): Promise<T> {
    return this.#unblocked.within(work);
  }

  close(): void {
    void this.#connection.close();
  }

  async send({ message, value }: ConnectorRecord): Promise<boolean> {
    const { queue, exchange = '', routingKey = queue } = this.#options;
    const key = message.key ?? EMPTY;
    if (this.lifetime.failure !== undefined) throw this.lifetime.failure;
    if (routingKey === undefined && (key.length > 255 || !isUtf8(key)))
      throw new Refusal('the key cannot be a routing key, which is UTF-8 text of at most 255 bytes');
    const now = this.#context.now() - this.#context.expiryGraceMs(message);
    const headers = withExpiration(this.#renamed(headersWithout(this.#options.dropHeaders, message.headers)), now);
    const properties = encodeProperties(headers, (name) =>
      refuseHeader(name, RESERVED.has(name) ? PROPERTY_LIMITS : TABLE_LIMITS),
    );
    checkFields(headers, RESERVED);
    const publish = { exchange, routingKey: routingKey ?? key.toString(), body: value ?? EMPTY, properties };
    const confirmed = new Promise<Error | null>((resolve) => this.#connection.publish(publish, resolve));
    this.#unconfirmed.set(publish, false);
    try {
      const failure = await this.lifetime.within(confirmed);
      if (failure !== null)
        throw this.lifetime.failure ?? new Error('the broker nacked a message; the queue may be full');
      if (!this.#unconfirmed.get(publish)) return true;
      if (queue !== undefined) throw new Error(`queue ${queue} does not exist`);
      throw new Refusal(`exchange ${exchange} has no route for the message`);
    } finally {
      this.#unconfirmed.delete(publish);
    }
  }

  /** Renames the headers that would make the broker refuse the message, or route it to further queues. */
  #renamed(headers: readonly RecordHeader[]): readonly RecordHeader[] {
    const { keepUserId, queue, routingKey = queue } = this.#options;
    const isForeign = !keepUserId && headerText(headers, PROPERTY.userId) !== this.#user;
    const renamed = headers.map(({ key, value }) => {
      const isRenamed = key === PROPERTY.userId ? isForeign : key === 'CC' && routingKey !== undefined;
      return { key: isRenamed ? `x-original-${key}` : key, value };
    });
    const types = renamed.findIndex(({ key }) => key === HEADER.types);
    if (types >= 0 && routingKey !== undefined)
      renamed[types] = {
        key: HEADER.types,
        value: Buffer.from(String(renamed[types]?.value).replace('"CC":', '"x-original-CC":')),
      };
    return headers.some(({ key }) => key === PROPERTY.deliveryMode) ? renamed : [...renamed, PERSISTENT];
  }

  /** A return precedes its confirmation, but has no tag. If several messages could be meant, all count as returned. */
  #returned(message: Message): void {
    const similar = [...this.#unconfirmed].flatMap(([publish, isReturned]) =>
      !isReturned && publish.routingKey === message.fields.routingKey && publish.body.equals(message.content)
        ? publish
        : [],
    );
    const returned = similar.length > 1 && contentOf(this.#connection.headerOf(message).properties);
    const same = returned && similar.find(({ properties }) => contentOf(properties) === returned);
    for (const publish of same ? [same] : similar) this.#unconfirmed.set(publish, true);
  }
}
