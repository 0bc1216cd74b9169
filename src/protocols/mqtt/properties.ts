/** Decodes and encodes MQTT 5 properties (section 2.2.2). */
import { NO_PROPERTIES, type Properties, type UserProperty } from './packets.ts';
import { MqttError, malformed, protocolError, REASON } from './reasons.ts';
import { type WireReader, WireWriter } from './wire.ts';

/** Per packet. Each one becomes a record header, and is decoded again for delivery. */
export const USER_PROPERTIES_MAX = 1_024;

type Place = 'connect' | 'will' | 'publish' | 'ack' | 'subscribe' | 'unsubscribe' | 'disconnect' | 'auth';

interface Definition {
  readonly id: number;
  readonly type: 'flag' | 'uint16' | 'uint32' | 'varints' | 'string' | 'binary' | 'pairs';
  /** Where a client may send it. */
  readonly places: readonly Place[];
  readonly nonZero?: true;
}

const MESSAGE = ['publish', 'will'] as const;
const DEFINITIONS: Readonly<Record<keyof Properties, Definition>> = {
  payloadFormat: { id: 0x01, type: 'flag', places: MESSAGE },
  messageExpiry: { id: 0x02, type: 'uint32', places: MESSAGE },
  contentType: { id: 0x03, type: 'string', places: MESSAGE },
  responseTopic: { id: 0x08, type: 'string', places: MESSAGE },
  correlationData: { id: 0x09, type: 'binary', places: MESSAGE },
  subscriptionIds: { id: 0x0b, type: 'varints', places: ['subscribe', 'publish'], nonZero: true },
  sessionExpiry: { id: 0x11, type: 'uint32', places: ['connect', 'disconnect'] },
  assignedClientId: { id: 0x12, type: 'string', places: [] },
  serverKeepAlive: { id: 0x13, type: 'uint16', places: [] },
  authenticationMethod: { id: 0x15, type: 'string', places: ['connect', 'auth'] },
  authenticationData: { id: 0x16, type: 'binary', places: ['connect', 'auth'] },
  requestProblemInformation: { id: 0x17, type: 'flag', places: ['connect'] },
  willDelay: { id: 0x18, type: 'uint32', places: ['will'] },
  requestResponseInformation: { id: 0x19, type: 'flag', places: ['connect'] },
  serverReference: { id: 0x1c, type: 'string', places: ['disconnect'] },
  reasonString: { id: 0x1f, type: 'string', places: ['ack', 'disconnect', 'auth'] },
  receiveMaximum: { id: 0x21, type: 'uint16', places: ['connect'], nonZero: true },
  topicAliasMaximum: { id: 0x22, type: 'uint16', places: ['connect'] },
  topicAlias: { id: 0x23, type: 'uint16', places: ['publish'] },
  userProperties: {
    id: 0x26,
    type: 'pairs',
    places: [...MESSAGE, 'connect', 'ack', 'subscribe', 'unsubscribe', 'disconnect', 'auth'],
  },
  maximumPacketSize: { id: 0x27, type: 'uint32', places: ['connect'], nonZero: true },
};
const NAMES = new Map(Object.entries(DEFINITIONS).map(([name, { id }]) => [id, name as keyof Properties]));

export function readProperties(reader: WireReader, place: Place): Readonly<Properties> {
  const length = reader.varint();
  if (length === 0) return NO_PROPERTIES;
  if (length > reader.remaining) throw malformed('the properties extend beyond the end of the packet');
  const packetEnd = reader.end;
  reader.end = reader.at + length;
  const properties: Properties = {};
  while (reader.remaining > 0) {
    const id = reader.varint();
    const name = NAMES.get(id);
    if (name === undefined || !DEFINITIONS[name].places.includes(place))
      throw malformed(`property 0x${id.toString(16)} is not allowed in ${place}`);
    readProperty(reader, name, properties);
  }
  reader.end = packetEnd;
  return properties;
}

function readProperty(reader: WireReader, name: keyof Properties, into: Properties): void {
  const { type, nonZero } = DEFINITIONS[name];
  if (type === 'pairs') {
    into.userProperties ??= [];
    if (into.userProperties.push([reader.string(), reader.string()]) > USER_PROPERTIES_MAX)
      throw new MqttError(REASON.quotaExceeded, `a packet may have at most ${USER_PROPERTIES_MAX} user properties`);
    return;
  }
  const value = type === 'flag' ? reader.byte() : type === 'varints' ? reader.varint() : reader[type]();
  if (name in into) throw protocolError(`${name} appears more than once`);
  if (nonZero && value === 0) throw protocolError(`${name} must not be 0`);
  if (type === 'flag' && value !== 0 && value !== 1) throw protocolError(`${name} must be 0 or 1; it is ${value}`);
  Object.assign(into, { [name]: type === 'varints' ? [value] : value });
}

const NONE = new Uint8Array(0);

/** Encodes the properties without their length prefix. */
export function encodeProperties(properties: Readonly<Properties>): Uint8Array {
  if (properties === NO_PROPERTIES) return NONE;
  const writer = new WireWriter();
  for (const [name, given] of Object.entries(properties)) {
    const { id, type } = DEFINITIONS[name as keyof Properties];
    for (const value of Array.isArray(given) ? given : [given]) {
      writer.byte(id);
      writeValue(writer, type, value);
    }
  }
  return writer.take();
}

function writeValue(writer: WireWriter, type: Definition['type'], value: unknown): void {
  if (type === 'pairs') for (const text of value as UserProperty) writer.string(text);
  else if (type === 'string') writer.string(value as string);
  else if (type === 'binary') writer.binary(value as Uint8Array);
  else if (type === 'flag') writer.byte(value as number);
  else if (type === 'varints') writer.varint(value as number);
  else writer[type](value as number);
}
