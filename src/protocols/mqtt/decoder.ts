/** Decodes and validates the packets that one client sends. Every violation throws an `MqttError`. */

import { quoteShort } from '../../base/text.ts';
import { hasWildcard, OPTION } from '../../model/mqtt/topics.ts';
import {
  type Ack,
  type ApplicationMessage,
  type ClientPacket,
  type Connect,
  NO_PROPERTIES,
  type Notice,
  PACKET,
  type Properties,
  type Publish,
  type Qos,
  type Subscribe,
  type Unsubscribe,
  type Version,
} from './packets.ts';
import { readProperties } from './properties.ts';
import { MqttError, malformed, protocolError, REASON } from './reasons.ts';
import { WireReader } from './wire.ts';

/** Fits a client id, will topic, will payload, user name and password of 64 KiB each, with properties. */
const CONNECT_BYTES_MAX = 384 * 1024;
export const FILTERS_PER_PACKET_MAX = 10_000;

const DUP = 0x08;
/** Mosquitto's bridges set this bit of the protocol level. */
const BRIDGE = 0x80;
const CONNECT_FLAG = {
  reserved: 0x01,
  clean: 0x02,
  will: 0x04,
  willOptions: 0x38,
  willRetain: 0x20,
  password: 0x40,
  username: 0x80,
};
const PUBLISH_REASONS = [0x00, 0x10, 0x80, 0x83, 0x87, 0x90, 0x91, 0x97, 0x99];
/** The reason codes that a client may send. */
const REASONS = {
  puback: PUBLISH_REASONS,
  pubrec: PUBLISH_REASONS,
  pubrel: [0x00, 0x92],
  pubcomp: [0x00, 0x92],
  disconnect: [0x00, 0x04, 0x80, 0x81, 0x82, 0x83, 0x90, 0x93, 0x94, 0x95, 0x96, 0x97, 0x98, 0x99],
  auth: [0x18, 0x19],
};

const sharedReader = new WireReader();

export class Decoder {
  /** Set as soon as CONNECT names it, so that an error later in that packet is reported in the right format. */
  version: Version | null = null;
  /** While set, packets have the size limit of CONNECT. */
  awaitsLogin = false;
  readonly #packetBytesMax: number;
  readonly #connectBytesMax: number;
  #lastTopic = '';

  constructor(packetBytesMax: number, connectBytesMax = CONNECT_BYTES_MAX) {
    this.#connectBytesMax = Math.min(connectBytesMax, packetBytesMax);
    this.#packetBytesMax = packetBytesMax;
  }

  /** Returns the size of the packet at `at`, or 0 if its fixed header is incomplete. */
  measure(bytes: Uint8Array, at: number): number {
    const isFirst = this.version === null;
    if (isFirst && (bytes[at] as number) >> 4 !== PACKET.connect)
      throw protocolError('the first packet must be CONNECT');
    let length = 0;
    for (let index = 1; index <= 4; index++) {
      if (at + index >= bytes.length) return 0;
      const byte = bytes[at + index] as number;
      length |= (byte & 0x7f) << (7 * (index - 1));
      if (byte >= 0x80) continue;
      const size = 1 + index + length;
      const limit = isFirst || this.awaitsLogin ? this.#connectBytesMax : this.#packetBytesMax;
      if (size > limit)
        throw new MqttError(REASON.packetTooLarge, `a packet of ${size} bytes exceeds the limit of ${limit}`);
      return size;
    }
    throw malformed('Remaining Length is longer than 4 bytes');
  }

  /** Binary fields of the result are views of `bytes`. */
  decode(bytes: Uint8Array, start: number, end: number): ClientPacket {
    sharedReader.reset(bytes, start, end);
    const packet = this.#packet(sharedReader);
    // The reader must not keep a large packet in memory.
    sharedReader.reset();
    return packet;
  }

  #packet(reader: WireReader): ClientPacket {
    const first = reader.byte();
    reader.varint(this.version === 5);
    const type = first >> 4;
    if (type === PACKET.publish) return this.#publish(reader, first);
    const isFlagged = type === PACKET.pubrel || type === PACKET.subscribe || type === PACKET.unsubscribe;
    // MQTT 3.1 clients set DUP when they repeat one of these packets.
    const flags = first & (isFlagged && this.version === 3 ? 0x07 : 0x0f);
    if (flags !== (isFlagged ? 2 : 0)) throw malformed(`packet type ${type} has the invalid flags ${flags}`);
    const packet = this.#body(reader, type);
    if (reader.remaining > 0) throw malformed(`${packet.type} has ${reader.remaining} trailing bytes`);
    return packet;
  }

  #body(reader: WireReader, type: number): ClientPacket {
    switch (type) {
      case PACKET.connect:
        return this.#connect(reader);
      case PACKET.puback:
        return this.#ack(reader, 'puback');
      case PACKET.pubrec:
        return this.#ack(reader, 'pubrec');
      case PACKET.pubrel:
        return this.#ack(reader, 'pubrel');
      case PACKET.pubcomp:
        return this.#ack(reader, 'pubcomp');
      case PACKET.subscribe:
        return this.#subscribe(reader);
      case PACKET.unsubscribe:
        return this.#unsubscribe(reader);
      case PACKET.pingreq:
        return { type: 'pingreq' };
      case PACKET.disconnect:
        return this.#notice(reader, 'disconnect');
      default:
        if (type === PACKET.auth && this.version === 5) return this.#notice(reader, 'auth');
        throw (type === 0 ? malformed : protocolError)(`a client may not send packet type ${type}`);
    }
  }

  #properties(reader: WireReader, place: Parameters<typeof readProperties>[1]): Readonly<Properties> {
    return this.version === 5 ? readProperties(reader, place) : NO_PROPERTIES;
  }

  #connect(reader: WireReader): Connect {
    if (this.version !== null) throw protocolError('CONNECT was sent twice');
    const level = readLevel(reader);
    this.version = (level & ~BRIDGE) as Version;
    const flags = reader.byte();
    const has = (mask: number): boolean => (flags & mask) !== 0;
    if (has(CONNECT_FLAG.reserved)) throw malformed('the reserved connect flag is set');
    if (!has(CONNECT_FLAG.will) && has(CONNECT_FLAG.willOptions))
      throw malformed('Will QoS or Will Retain is set without a will');
    if (this.version < 5 && has(CONNECT_FLAG.password) && !has(CONNECT_FLAG.username))
      throw malformed('a password requires a user name');
    const keepAlive = reader.uint16();
    const properties = this.#properties(reader, 'connect');
    if (properties.authenticationData !== undefined && properties.authenticationMethod === undefined)
      throw protocolError('Authentication Data requires an Authentication Method');
    const clientId = reader.string();
    const will = has(CONNECT_FLAG.will) ? this.#will(reader, flags) : null;
    // MQTT 3.1 lets the packet end before credentials that its flags announce.
    const follows = (mask: number): boolean => has(mask) && (this.version !== 3 || reader.remaining > 0);
    const username = follows(CONNECT_FLAG.username) ? reader.string() : null;
    const password = follows(CONNECT_FLAG.password) ? reader.binary() : null;
    return {
      type: 'connect',
      isBridge: level !== this.version && this.version < 5,
      cleanStart: has(CONNECT_FLAG.clean),
      keepAlive,
      clientId,
      will,
      username,
      password,
      properties,
    };
  }

  #will(reader: WireReader, flags: number): ApplicationMessage {
    const qos = qosOf(flags >> 3);
    const properties = this.#properties(reader, 'will');
    const topic = reader.string();
    checkTopicName(topic);
    checkMessageProperties(properties);
    return { topic, payload: reader.binary(), qos, retain: (flags & CONNECT_FLAG.willRetain) !== 0, properties };
  }

  #publish(reader: WireReader, flags: number): Publish {
    const qos = qosOf(flags >> 1);
    const dup = (flags & DUP) !== 0;
    if (dup && qos === 0) throw malformed('DUP is set on a QoS 0 message');
    const topic = reader.string(this.#lastTopic);
    const packetId = qos === 0 ? 0 : readPacketId(reader);
    const properties = this.#properties(reader, 'publish');
    if (topic === '') {
      if (properties.topicAlias === undefined) throw protocolError('an empty topic name requires a Topic Alias');
    } else if (topic !== this.#lastTopic) {
      checkTopicName(topic);
      if (topic.length <= 256) this.#lastTopic = topic;
    }
    if (properties !== NO_PROPERTIES) checkMessageProperties(properties);
    const payload = reader.take(reader.remaining);
    return { type: 'publish', topic, payload, qos, retain: (flags & 1) !== 0, properties, dup, packetId };
  }

  #ack(reader: WireReader, type: Ack['type']): Ack {
    const packetId = readPacketId(reader);
    const reason = this.#reason(reader, type);
    if (reader.remaining > 0) this.#properties(reader, 'ack');
    return { type, packetId, reason };
  }

  #notice(reader: WireReader, type: Notice['type']): Notice {
    const reason = this.#reason(reader, type);
    return { type, reason, properties: reader.remaining > 0 ? this.#properties(reader, type) : NO_PROPERTIES };
  }

  #reason(reader: WireReader, type: keyof typeof REASONS): number {
    if (this.version !== 5 || reader.remaining === 0) return REASON.success;
    const reason = reader.byte();
    if (!REASONS[type].includes(reason))
      throw protocolError(`0x${reason.toString(16)} is not a reason code of ${type}`);
    return reason;
  }

  #subscribe(reader: WireReader): Subscribe {
    const packetId = readPacketId(reader);
    const subscriptionId = this.#properties(reader, 'subscribe').subscriptionIds?.[0] ?? 0;
    const filters = readFilters(reader, (filter) => {
      const options = reader.byte();
      if (options > (this.version === 5 ? 0x3f : OPTION.qos)) throw malformed('reserved subscription options are set');
      if ((options & OPTION.qos) === 3) throw protocolError('the QoS of a subscription must be 0, 1 or 2; it is 3');
      if (options >> 4 === 3) throw protocolError('Retain Handling must be 0, 1 or 2; it is 3');
      return { filter, options };
    });
    return { type: 'subscribe', packetId, subscriptionId, filters };
  }

  #unsubscribe(reader: WireReader): Unsubscribe {
    const packetId = readPacketId(reader);
    this.#properties(reader, 'unsubscribe');
    return { type: 'unsubscribe', packetId, filters: readFilters(reader, (filter) => filter) };
  }
}

function readLevel(reader: WireReader): number {
  const name = reader.string();
  if (name !== 'MQTT' && name !== 'MQIsdp')
    throw malformed(`the protocol name must be MQTT; it is ${quoteShort(name)}`);
  const level = reader.byte();
  const version = level & ~BRIDGE;
  if (name === 'MQTT' ? version === 4 || version === 5 : version === 3) return level;
  throw new MqttError(REASON.unsupportedVersion, `${name} level ${level} is not supported; use MQTT 3.1, 3.1.1 or 5`);
}

function qosOf(bits: number): Qos {
  if ((bits & 3) === 3) throw malformed('QoS must be 0, 1 or 2; it is 3');
  return (bits & 3) as Qos;
}

function readPacketId(reader: WireReader): number {
  const packetId = reader.uint16();
  if (packetId === 0) throw protocolError('the packet identifier must not be 0');
  return packetId;
}

function readFilters<T>(reader: WireReader, readEntry: (filter: string) => T): T[] {
  const entries: T[] = [];
  if (reader.remaining === 0) throw protocolError('at least one topic filter is required');
  while (reader.remaining > 0)
    if (entries.push(readEntry(reader.string())) > FILTERS_PER_PACKET_MAX)
      throw new MqttError(REASON.quotaExceeded, `a packet may have at most ${FILTERS_PER_PACKET_MAX} topic filters`);
  return entries;
}

function checkTopicName(topic: string): void {
  if (topic === '' || hasWildcard(topic))
    throw new MqttError(
      REASON.topicNameInvalid,
      `a topic name must not be empty or contain + or #; it is ${quoteShort(topic)}`,
    );
}

function checkMessageProperties({ responseTopic, subscriptionIds }: Readonly<Properties>): void {
  if (subscriptionIds !== undefined) throw protocolError('a client may not publish with a Subscription Identifier');
  if (responseTopic !== undefined && (responseTopic === '' || hasWildcard(responseTopic)))
    throw protocolError('Response Topic must not be empty or contain + or #');
}
