/** The incoming half of an MQTT bridge: a persistent session at the other broker, acknowledged as it is stored here. */
import type { IPublishPacket, MqttClient, Packet } from 'mqtt';
import { DEFAULT_TOPIC_MARK, isPrefix } from '../../../model/mqtt/mapping.ts';
import { RETAINED_PARTITION } from '../../../model/mqtt/partitions.ts';
import type { TopicInfo } from '../../../plugins/index.ts';
import type { Properties, Qos } from '../../../protocols/mqtt/packets.ts';
import { headersOf } from '../../../protocols/mqtt/records.ts';
import { integer, time } from '../../../settings/parsers.ts';
import { defineSource, type InboundMessage, type OptionsOf, optional, type SourceContext } from '../../kind.ts';
import { Intake, messageBytesMax } from '../brokers/intake.ts';
import { checkConnection } from '../brokers/options.ts';
import { type Connection, connectBridge } from './connection.ts';
import { type Announcement, brokersPassed, digestOf, Echoes, shortId, withBroker } from './loops.ts';
import { BRIDGE_OPTIONS, checkMqttUrl, levelsOf, mapName } from './options.ts';
import { withoutOverlaps } from './overlaps.ts';
import { loopWarning } from './pairs.ts';
import { type PublishDetails, PublishReader } from './publish-reader.ts';
import { mqttSink } from './sink.ts';

const DAY_MS = 86_400_000;
/** The Session Expiry Interval of a session that does not expire (MQTT 5, section 3.1.2.11.2). */
const NEVER = 0xffff_ffff;
const OPTIONS = {
  ...BRIDGE_OPTIONS,
  qos: optional(integer(0, 2), 2),
  sessionExpiryMs: optional(time(1_000, 3_650 * DAY_MS)),
};
type Options = OptionsOf<typeof OPTIONS>;
type Receipt = Pick<IPublishPacket, 'qos' | 'messageId' | 'topic'>;

/** By the connector's options, because connectors share their process and each gets its own echo. */
const allEchoes = new WeakMap<Options, Echoes>();
const echoesOf = (options: Options): Echoes =>
  allEchoes.get(options) ?? (allEchoes.set(options, new Echoes()).get(options) as Echoes);

export const mqttSource = defineSource({
  options: OPTIONS,
  shorthand: 'url',
  check: (options, refuse) => checkConnection(options, refuse),
  checkUrl: (options) => checkMqttUrl(options),
  writes: (_options, settings) => [settings['mqtt.topic']],
  previewName: ({ remotePrefix, localPrefix, topics }, { key }) =>
    key === null ? undefined : mapName(key.toString(), remotePrefix, localPrefix, topics),
  warnOf: (options, sink) => (sink.kind === mqttSink ? loopWarning(sink.options, options) : undefined),
  receive: (options, message) =>
    echoesOf(options).expect((message as { mqttEchoes?: Announcement }).mqttEchoes ?? [], performance.now()),
  async run(options, context) {
    const topic = context.topic ?? context.settings['mqtt.topic'];
    const local = { ...(await context.findTopic(topic)), own: shortId(await context.clusterId()) };
    const bytesMax = await messageBytesMax(context, topic);
    let intake: Intake<Receipt> | undefined;
    const connection = await connectBridge(
      options,
      {
        own: local.own,
        clientId: options.clientId ?? `callboard-${local.own}-${context.name}`,
        expiry: options.sessionExpiryMs === undefined ? NEVER : Math.ceil(options.sessionExpiryMs / 1_000),
        prepare(opening) {
          const reader = new PublishReader(opening.version, bytesMax);
          opening.readThrough(reader);
          intake = receive(opening, context, (packet) =>
            inbound({ ...packet, ...(reader.details.shift() as PublishDetails) }, opening, options, context, local),
          );
        },
      },
      context,
    );
    try {
      await connection.lifetime.within(subscribe(connection, options, context));
      if (!intake?.isClosed) context.connected();
      await connection.lifetime.until(context.signal);
      await intake?.finish();
    } finally {
      await connection.close();
    }
  },
});

async function subscribe(connection: Connection, options: Options, context: SourceContext): Promise<void> {
  const given = options.topics.map((filter) => levelsOf(options.remotePrefix) + filter);
  const merged = withoutOverlaps(given);
  await subscribeTo(merged, connection, options, context).catch((error) => {
    if (merged.every((filter) => given.includes(filter)) || error.cause?.packet?.cmd !== 'suback') throw error;
    context.log.warn(`${error.message}; a message that matches several of the topics may arrive once for each`);
    return subscribeTo(given, connection, options, context);
  });
}

/** Subscribing again would bring the retained messages again, so the session's subscriptions are remembered. */
async function subscribeTo(
  filters: readonly string[],
  { client, connack, version }: Connection,
  options: Options,
  { state, log }: SourceContext,
): Promise<void> {
  const qos = Math.min(options.qos, connack?.properties?.maximumQoS ?? 2) as Qos;
  const saved = await state.get<{ filters: string[]; qos: Qos }>('mqttSubscriptions');
  const before = connack?.sessionPresent ? saved : undefined;
  const stale = before?.filters.filter((filter) => !filters.includes(filter)) ?? [];
  const added = filters.filter((filter) => version === 5 || before?.qos !== qos || !before.filters.includes(filter));
  // A crash before the SUBACK must not leave a new session that counts as subscribed.
  if (before === undefined && saved !== undefined) {
    log.warn("the other broker has lost the bridge's session, and with it the messages that were queued for it");
    await state.set('mqttSubscriptions', undefined);
  }
  if (added.length > 0)
    await client.subscribeAsync(added, { qos, ...(version === 5 && { rap: true, rh: 1 }) }).catch((error) => {
      throw new Error(`the broker refused a subscription to ${added.join(', ')}: ${error.message}`, { cause: error });
    });
  if (stale.length > 0) await client.unsubscribeAsync(stale);
  if (JSON.stringify(before) !== JSON.stringify({ filters, qos }))
    await state.set('mqttSubscriptions', { filters, qos });
}

/**
 * MQTT.js acknowledges a message before it reads the next, and QoS 2 before the application sees it. Its
 * acknowledgements are therefore withheld, and sent once the messages are committed.
 *
 * MQTT cannot hand a message back, and acknowledges in order [MQTT-4.6.0-2]. The bridge therefore stops at a message that it
 * cannot store. It stays connected, because each new connection would bring that message again.
 */
function receive(
  connection: Connection,
  context: SourceContext,
  convert: (packet: IPublishPacket) => InboundMessage | null,
) {
  const client = connection.client as unknown as Pick<MqttClient, 'on' | 'handleMessage'> & {
    _sendPacket?(packet: Packet, done?: () => void): void;
  };
  const send = (client._sendPacket as NonNullable<typeof client._sendPacket>).bind(client);
  client._sendPacket = (packet, done, ...rest) =>
    packet.cmd === 'puback' || packet.cmd === 'pubrec' ? intake.whenRoom(() => done?.()) : send(packet, done, ...rest);
  const intake = new Intake<Receipt>(context, connection.lifetime, (receipts, unstored) => {
    const [obstacle] = unstored;
    for (const { qos, messageId = 0 } of obstacle ? receipts.slice(0, receipts.indexOf(obstacle)) : receipts)
      if (qos > 0) send({ cmd: qos === 1 ? 'puback' : 'pubrec', messageId, reasonCode: 0 });
    if (obstacle === undefined) return;
    intake.close();
    context.direct.stall(
      `a message with the name ${obstacle.topic} is too large for its topic and for a dead letter, and waits at the other broker; raise the topic's batchBytesMax, and pause and resume the connector, or take that name out of topics to skip it`,
    );
  });
  client.handleMessage = (_packet, done) => intake.whenRoom(() => done());
  client.on('packetreceive', (packet) => {
    if (packet.cmd !== 'publish') return;
    intake.add(convert(packet), { qos: packet.qos, messageId: packet.messageId ?? 0, topic: packet.topic });
    // The library keeps a QoS 2 packet until its PUBREL.
    packet.payload = '';
  });
  return intake;
}

function propertiesOf({ properties = {}, userProperties }: IPublishPacket & PublishDetails): Properties {
  const { payloadFormatIndicator, messageExpiryInterval, contentType, responseTopic, correlationData } = properties;
  return {
    ...(payloadFormatIndicator !== undefined && { payloadFormat: Number(payloadFormatIndicator) }),
    ...(messageExpiryInterval !== undefined && { messageExpiry: messageExpiryInterval }),
    ...(contentType !== undefined && { contentType }),
    ...(responseTopic !== undefined && { responseTopic }),
    ...(correlationData !== undefined && { correlationData }),
    userProperties,
  };
}

/** Returns null for a message that came from here, or that the bridge no longer covers. */
function inbound(
  packet: IPublishPacket & PublishDetails,
  { remote }: Connection,
  options: Options,
  context: SourceContext,
  { name: topic, mqttPrefix, own }: TopicInfo & { readonly own: string },
): InboundMessage | null {
  const { remotePrefix, localPrefix, topics } = options;
  const { qos, retain, excess } = packet;
  const echoes = echoesOf(options);
  const payload = packet.payload as Buffer;
  const name = mapName(packet.topic, remotePrefix, localPrefix, topics);
  const properties = propertiesOf(packet);
  if (name === null || brokersPassed(properties.userProperties).includes(own)) return null;
  if (!echoes.isEmpty && echoes.take(digestOf(remote, packet.topic, payload), performance.now())) return null;
  properties.userProperties = withBroker(remote, packet.topic, properties.userProperties);
  const isUnderPrefix = isPrefix(mqttPrefix) && `${name}/`.startsWith(`${mqttPrefix}/`);
  return {
    topic,
    key: isUnderPrefix ? name.slice(mqttPrefix.length + 1) || null : name,
    value: payload,
    excess,
    canWait: qos > 0,
    headers: headersOf({ topic: name, payload, qos, retain, properties }, context.now(), null),
    // Retained messages must be in that partition, and the others keep their order with them.
    ...(mqttPrefix === DEFAULT_TOPIC_MARK && { partition: RETAINED_PARTITION }),
  };
}
