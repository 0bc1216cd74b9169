/** What the connection suite needs from each protocol: a handshake, and a request of any size. */

import { generate } from 'mqtt-packet';
import { fieldsCodec } from '../../../runtime/transport/envelope.ts';
import type { ListenerName } from '../../../src/model/listeners.ts';
import { FrameWriter, PROTOCOL_HEADER } from '../../../src/protocols/amqp/frames.ts';
import { apiVersions } from '../../../src/protocols/kafka/calls/api-versions.ts';
import { metadata } from '../../../src/protocols/kafka/calls/metadata.ts';
import { NO_UUID } from '../../../src/protocols/kafka/codec/reader.ts';
import { encodeHello, encodeRequest } from '../../../src/protocols/native/codec.ts';
import { encodeFrame } from '../../../src/protocols/rocketmq/frame.ts';
import { METHODS } from '../../../src/protocols/rocketmq/grpc/schema.ts';
import { encode, login, OPEN, tune } from '../amqp-wire.ts';
import { requestFrame } from '../kafka/frames.ts';

/** `name` is unique to the connection, and is a valid topic name. */
export interface Protocol {
  /** Each step gets a response, which the next one waits for. */
  handshake(name: string): Uint8Array[];
  /** About `bytes` long, mostly in large frames. The node answers with at least half as many bytes. */
  request(name: string, bytes: number): Uint8Array;
}

const NAME_CHARS = 240;
/** Distinct topics that do not exist. The response names each of them. */
const unknownTopics = (bytes: number): string[] =>
  Array.from({ length: Math.ceil(bytes / NAME_CHARS) }, (_, index) => String(index).padEnd(NAME_CHARS, 'x'));

const native: Protocol = {
  handshake: (client) => [Buffer.concat(encodeHello(fieldsCodec, 1, { versions: [1], client, features: [] }))],
  request: (_name, bytes) =>
    Buffer.concat(encodeRequest(fieldsCodec, 2, { call: 'resolve', names: unknownTopics(bytes), create: false })),
};

const kafka: Protocol = {
  handshake: (client) => [
    requestFrame(apiVersions, 0, { clientSoftwareName: '', clientSoftwareVersion: '' }, { client, correlation: 1 }),
  ],
  request(client, bytes) {
    const topics = unknownTopics(bytes).map((name) => ({ name, topicId: NO_UUID }));
    return requestFrame(metadata, 4, { topics, allowAutoTopicCreation: false }, { client, correlation: 2 });
  },
};

/** The client publishes to itself. */
const mqtt: Protocol = {
  handshake: (name) => [
    generate({ cmd: 'connect', clientId: name, keepalive: 0 }),
    generate({ cmd: 'subscribe', messageId: 1, subscriptions: [{ topic: name, qos: 0 }] }),
  ],
  request: (topic, bytes) =>
    generate({ cmd: 'publish', topic, payload: Buffer.alloc(bytes), qos: 0, dup: false, retain: false }),
};

/** The client publishes to a queue that it consumes. */
const amqp: Protocol = {
  handshake: (queue) => [
    PROTOCOL_HEADER,
    encode(login('suite')),
    Buffer.concat([tune(), ...OPEN.slice(0, 1)].map(encode)),
    ...OPEN.slice(1).map(encode),
    encode(['queue.declare', { queue, exclusive: true }]),
    encode(['basic.consume', { queue, noAck: true }]),
  ],
  request(routingKey, bytes) {
    const content = new FrameWriter();
    content.frameMax = 131_072;
    content.content(1, [], Buffer.alloc(bytes));
    return Buffer.concat([encode(['basic.publish', { routingKey, properties: null }]), content.take()]);
  },
};

const remotingFrame = (code: number, fields: Record<string, string | number>, body = Buffer.alloc(0)) =>
  encodeFrame({ opaque: 1, flag: 0, binary: false }, { code, fields, body });

/** The client pulls the first message of its topic, which has the size of its first request, and sends another. */
const remoting: Protocol = {
  handshake: (topic) => [remotingFrame(17, { topic, readQueueNums: 1, writeQueueNums: 1, perm: 6 })],
  request(topic, bytes) {
    const position = { consumerGroup: topic, topic, queueId: 0, queueOffset: 0 };
    return Buffer.concat([
      remotingFrame(11, { ...position, maxMsgNums: 1, sysFlag: 6, suspendTimeoutMillis: 20_000, subscription: '*' }),
      remotingFrame(310, { a: topic, b: topic, d: 1, e: 0, i: '' }, Buffer.alloc(bytes)),
    ]);
  },
};

function settingsMessage(names: readonly string[]): Uint8Array {
  const settings = { subscription: { group: { name: 'suite' }, entries: names.map((name) => ({ topic: { name } })) } };
  const message = METHODS.Telemetry[0].write({ settings });
  const prefix = Buffer.alloc(5);
  prefix.writeUInt32BE(message.length, 1);
  return Buffer.concat([prefix, message]);
}

/** The messages of one Telemetry call, which echoes a client's settings. */
const grpc: Protocol = {
  handshake: () => [settingsMessage([])],
  request: (_name, bytes) => settingsMessage(unknownTopics(bytes)),
};

/** A new listener does not compile until it has a row here. */
export const PROTOCOLS: Readonly<Record<ListenerName, Protocol>> = {
  native,
  native_ws: native,
  native_quic: native,
  kafka,
  outside: kafka,
  mqtt,
  mqtt_tls: mqtt,
  mqtt_ws: mqtt,
  mqtt_wss: mqtt,
  mqtt_quic: mqtt,
  amqp,
  amqp_tls: amqp,
  rocketmq: remoting,
  rocketmq_vip: remoting,
  rocketmq_grpc: grpc,
};
