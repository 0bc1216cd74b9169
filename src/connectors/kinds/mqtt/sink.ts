/** The outgoing half of an MQTT bridge. The local topic is its buffer while the other broker is away. */

import type { IClientPublishOptions } from 'mqtt';
import { utf8Bytes } from '../../../base/text.ts';
import { DEFAULT_TOPIC_MARK, isPrefix, RETAINED_TOPIC_MARK } from '../../../model/mqtt/mapping.ts';
import { isTopicName } from '../../../model/mqtt/topics.ts';
import { type Properties, type Qos, STRING_BYTES_MAX } from '../../../protocols/mqtt/packets.ts';
import {
  expiryOf,
  HEADER,
  isRetained,
  nameOf,
  propertiesOf,
  qosOf,
  RESERVED,
} from '../../../protocols/mqtt/records.ts';
import { headerText } from '../../../records/properties.ts';
import { integer } from '../../../settings/parsers.ts';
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
import type { Lifetime } from '../brokers/lifetime.ts';
import { checkConnection } from '../brokers/options.ts';
import { type Connection, connectBridge } from './connection.ts';
import { type Announcement, brokersPassed, digestOf, hasBeenAt, shortId, withBroker } from './loops.ts';
import { BRIDGE_OPTIONS, checkMqttUrl, mapName, topicName } from './options.ts';
import { pingReceipts } from './ping-receipts.ts';

const OPTIONS = { ...BRIDGE_OPTIONS, name: optional(topicName), qos: optional(integer(0, 2)), dropHeaders };
type Options = OptionsOf<typeof OPTIONS>;

const WINDOW_MAX = 256;
/** MQTT 3 has no Receive Maximum. This is Mosquitto's default limit. */
const MQTT_3_WINDOW = 20;
/** Not authorized, invalid name and invalid payload. After other reasons, such as a full quota, a retry can succeed. */
const FINAL_REASONS = new Set([0x87, 0x90, 0x99]);
const HEADER_LIMITS =
  'MQTT carries only UTF-8 text of up to 65,535 bytes without control characters, and a topic name in reply-to';
const EMPTY = Buffer.alloc(0);

export const mqttSink = defineSink({
  options: OPTIONS,
  shorthand: 'url',
  commits: 'writes',
  batchMax: 1_000,
  check: (options, refuse) => checkConnection(options, refuse),
  checkUrl: (options) => checkMqttUrl(options),
  reads: (_options, settings) => [settings['mqtt.topic']],
  previewName({ name, localPrefix, remotePrefix, topics }, { topic, key }, settings) {
    const local = topic === settings['mqtt.topic'] ? nameOf('', key) : null;
    const mapped = local === null ? undefined : mapName(local, localPrefix, remotePrefix, topics);
    return mapped === null ? null : (name ?? mapped);
  },
  async start(options, context) {
    const own = shortId(await context.clusterId());
    const { clientId = `callboard-${own}-${context.name}` } = options;
    const { node } = context.settings;
    const session = { own, clientId: node > 1 ? `${clientId}-${node}` : clientId, expiry: 0 };
    const names = new Names(options, context);
    const connect = async (): Promise<Link> =>
      new MqttLink(await connectBridge(options, session, context), options, context, own, names);
    const keyOf = async (record: ConnectorRecord): Promise<string | undefined> => {
      const found = await names.of(record);
      return found?.isRetained ? found.remote : undefined;
    };
    return Object.assign(new Forwarder(connect), {
      keysOf: (records: readonly ConnectorRecord[]) => Promise.all(records.map(keyOf)),
    });
  },
});

function publishProperties(properties: Properties): NonNullable<IClientPublishOptions['properties']> {
  const { payloadFormat, messageExpiry, contentType, responseTopic, correlationData, userProperties = [] } = properties;
  return {
    ...(payloadFormat !== undefined && { payloadFormatIndicator: payloadFormat === 1 }),
    ...(messageExpiry !== undefined && { messageExpiryInterval: messageExpiry }),
    ...(contentType !== undefined && { contentType }),
    ...(responseTopic !== undefined && { responseTopic }),
    ...(correlationData !== undefined && { correlationData: Buffer.from(correlationData) }),
    // One object would reorder the names. The library's encoder also takes a list of objects.
    userProperties: userProperties.map(([name, value]) => ({ [name]: value })) as never,
  };
}

/** Carries a key that cannot be part of a name, unless it is too long for a property. */
function keyProperties(key: Buffer): Properties['userProperties'] {
  const carry = (name: string, value: Buffer) => propertiesOf([{ key: name, value }], 0, () => {}).userProperties;
  return carry('callboard-key', key) ?? carry('callboard-key-base64', Buffer.from(key.toString('base64')));
}

class Names {
  readonly #options: Options;
  readonly #context: ConnectorContext;
  readonly #prefixes = new Map<string, Promise<string>>();

  constructor(options: Options, context: ConnectorContext) {
    this.#options = options;
    this.#context = context;
  }

  /** A record's names on both sides, or null if the bridge does not cover it. */
  async of({
    topic,
    message,
  }: ConnectorRecord): Promise<{ local: string; remote: string; isRetained: boolean; lacksKey: boolean } | null> {
    const { localPrefix, remotePrefix, topics, name } = this.#options;
    const prefix = await this.#prefixOf(topic);
    const isStore = prefix === RETAINED_TOPIC_MARK;
    const local = nameOf(isStore ? '' : prefix, message.key);
    const mapped = local === null ? null : mapName(local, localPrefix, remotePrefix, topics);
    if (local === null || mapped === null) return null;
    const lacksKey = name === undefined && message.key !== null && local === prefix;
    return { local, lacksKey, remote: name ?? mapped, isRetained: isStore || isRetained(message.headers) };
  }

  forget(): void {
    this.#prefixes.clear();
  }

  /** A topic that MQTT does not know is its own prefix. */
  #prefixOf(topic: string): Promise<string> {
    const lookUp = async (): Promise<string> => {
      const { mqttPrefix } = await this.#context.findTopic(topic).finally(() => this.#prefixes.delete(topic));
      this.#prefixes.set(topic, found);
      if (mqttPrefix === DEFAULT_TOPIC_MARK) return '';
      return isPrefix(mqttPrefix) || mqttPrefix === RETAINED_TOPIC_MARK ? mqttPrefix : topic;
    };
    const found: Promise<string> = this.#prefixes.get(topic) ?? lookUp();
    this.#prefixes.set(topic, found);
    return found;
  }
}

class MqttLink implements Link {
  readonly lifetime: Lifetime;
  readonly window: number;
  readonly #connection: Connection;
  readonly #options: Options;
  readonly #context: ConnectorContext;
  readonly #own: string;
  readonly #names: Names;
  /** Each message is published after the one before it. */
  #lastTurn: Promise<unknown> = Promise.resolve();
  #announcing: { readonly entries: Announcement[number][]; readonly done: Promise<unknown> } | undefined;
  readonly #receiptFor: (bytes: number) => Promise<void>;

  constructor(connection: Connection, options: Options, context: ConnectorContext, own: string, names: Names) {
    names.forget();
    this.#names = names;
    this.lifetime = connection.lifetime;
    this.#connection = connection;
    this.#options = options;
    this.#context = context;
    this.#own = own;
    const { receiveMaximum = WINDOW_MAX } = connection.connack?.properties ?? {};
    this.window = connection.version === 5 ? Math.min(WINDOW_MAX, receiveMaximum) : MQTT_3_WINDOW;
    this.#receiptFor = pingReceipts(connection.client);
  }

  close(): void {
    void this.#connection.close();
  }

  async send(record: ConnectorRecord): Promise<boolean> {
    const prepared = this.#prepare(record);
    const turn = Promise.allSettled([prepared, this.#lastTurn]);
    this.#lastTurn = turn.then(() => null);
    await turn;
    const publish = await prepared;
    await publish?.();
    return publish !== null;
  }

  /** Returns the function that publishes the record, or null if the bridge does not cover it. */
  async #prepare(record: ConnectorRecord): Promise<(() => Promise<void>) | null> {
    const { remote, formerId, version, connack } = this.#connection;
    const { headers, offset, partition, topic, key } = record.message;
    const names = await this.#names.of(record);
    if (names === null) return null;
    const { local, remote: name } = names;
    const now = this.#context.now() - this.#context.expiryGraceMs(record.message);
    const sent = headersWithout(this.#options.dropHeaders, headers);
    const omitted: string[] = [];
    const properties = propertiesOf(sent, now, (header) => omitted.push(header));
    const passed = brokersPassed(properties.userProperties);
    const isLoop = passed.includes(this.#own) || hasBeenAt(passed, remote, name) || passed.at(-1) === formerId;
    if (isLoop || expiryOf(headers) < now) return null;
    if (!isTopicName(name) || utf8Bytes(name) > STRING_BYTES_MAX)
      throw new Refusal('with its prefix replaced, the name is not a valid MQTT topic name');
    // MQTT 3.1.1 has no headers, so choosing it drops them all.
    if (this.#options.version === '5') {
      for (const header of omitted) refuseHeader(header, HEADER_LIMITS);
      checkFields(sent, RESERVED);
    }
    if (names.isRetained && names.lacksKey)
      throw new Refusal(
        'the key cannot be part of an MQTT name, so the message would replace the retained value of other keys',
      );
    const payload = record.value ?? EMPTY;
    const { maximumQoS = 2, retainAvailable = true } = connack?.properties ?? {};
    const published = headerText(headers, HEADER.qos) === undefined ? 1 : qosOf(headers);
    const qos = Math.min(maximumQoS, this.#options.qos ?? published) as Qos;
    const retain = retainAvailable && names.isRetained;
    const ofKey = (names.lacksKey && key && keyProperties(key)) || [];
    properties.userProperties = withBroker(this.#own, local, [...(properties.userProperties ?? []), ...ofKey]);
    if (version === 4)
      await this.#announce(
        `${this.#context.name} ${topic} ${partition} ${offset} ${record.index}`,
        digestOf(remote, name, payload),
      );
    return () =>
      this.#publish(name, payload, {
        qos,
        retain,
        ...(version === 5 && { properties: publishProperties(properties) }),
      });
  }

  #announce(id: string, digest: string): Promise<unknown> {
    if (this.#announcing === undefined) {
      const entries: Announcement[number][] = [];
      const done = new Promise(setImmediate).then(() => {
        this.#announcing = undefined;
        return this.#context.tellSources({ mqttEchoes: entries });
      });
      this.#announcing = { entries, done };
    }
    this.#announcing.entries.push([id, digest]);
    return this.#announcing.done;
  }

  #publish(name: string, payload: Buffer, options: IClientPublishOptions): Promise<void> {
    const { client } = this.#connection;
    if (this.lifetime.failure !== undefined) return Promise.reject(this.lifetime.failure);
    const confirmed = new Promise<void>((resolve, reject) =>
      client.publish(name, payload, options, (error) => {
        if (!error) return resolve();
        const { code } = error as { code?: number };
        // The library refuses a message that exceeds the limits in the CONNACK.
        if (FINAL_REASONS.has(code ?? 0) || error.message.startsWith('Publish refused'))
          reject(new Refusal(error.message));
        else if (code !== undefined) reject(error);
        else client.stream.destroy();
      }),
    );
    const arrived = options.qos === 0 ? this.#receiptFor(payload.length) : undefined;
    return this.lifetime.within(confirmed.then(() => arrived));
  }
}
