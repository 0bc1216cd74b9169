/** Seeded tests of the MQTT codec and the framing, with mqtt-packet as the independent implementation. */
import { deepStrictEqual } from 'node:assert';
import test from 'ava';
import fc from 'fast-check';
import { generate, type IPublishPacket, type Packet } from 'mqtt-packet';
import { FrameBudget } from '../../../../actors/connection/frame-budget.ts';
import { PushReader } from '../../../../actors/connection/push-reader.ts';
import type { Socket } from '../../../../runtime/ports.ts';
import { SeededRandom } from '../../../../runtime/simulated/random.ts';
import { Decoder } from '../../../../src/protocols/mqtt/decoder.ts';
import { Encoder } from '../../../../src/protocols/mqtt/encoder.ts';
import type { ClientPacket, Publish, Version } from '../../../../src/protocols/mqtt/packets.ts';
import { MqttError } from '../../../../src/protocols/mqtt/reasons.ts';
import { headersOf, nameOf, propertiesOf } from '../../../../src/protocols/mqtt/records.ts';
import { sized } from '../../../support/long.ts';
import { seedOf } from '../../../support/seeds.ts';

const SEEDED = { seed: seedOf(1883), numRuns: sized(300, 50_000) };
const text = fc.string({ unit: fc.constantFrom('a', '/', ' ', 'é', '\uFEFF', '😀'), minLength: 1 });
const binary = fc.uint8Array({ maxLength: 200, size: 'max' }).map((bytes) => Buffer.from(bytes));
const propertyNames = fc.oneof(text, fc.constantFrom('content-type', 'mqtt.retain', 'user.a', 'expires-at'));
const publishes = fc.record({
  cmd: fc.constant('publish'),
  dup: fc.constant(false),
  topic: text,
  payload: binary,
  qos: fc.constantFrom(0, 1, 2),
  retain: fc.boolean(),
  messageId: fc.integer({ min: 1, max: 0xffff }),
  properties: fc.record(
    {
      payloadFormatIndicator: fc.boolean(),
      messageExpiryInterval: fc.integer({ min: 1, max: 0xffff_ffff }),
      contentType: text,
      responseTopic: text,
      correlationData: binary,
      userProperties: fc.dictionary(propertyNames, fc.array(text, { minLength: 1, maxLength: 2 }), {
        minKeys: 1,
        maxKeys: 3,
      }),
    },
    { requiredKeys: [] },
  ),
}) as fc.Arbitrary<IPublishPacket>;

function decode(bytes: Uint8Array, version: Version | null): ClientPacket | null {
  const decoder = new Decoder(1 << 20);
  decoder.version = version;
  const size = decoder.measure(bytes, 0);
  return size === 0 || size > bytes.length ? null : decoder.decode(bytes, 0, size);
}

test('a PUBLISH from mqtt-packet decodes to its fields and encodes to the same bytes', (t) => {
  const property = fc.property(publishes, fc.constantFrom(3, 4, 5), (packet, version) => {
    const bytes = generate(packet, { protocolVersion: version });
    const decoded = decode(bytes, version) as Publish;
    deepStrictEqual(
      [decoded.topic, decoded.payload, decoded.qos, decoded.retain],
      [packet.topic, packet.payload, packet.qos, packet.retain],
    );
    const encoder = new Encoder();
    encoder.version = version;
    encoder.publish(decoded, decoded.properties, decoded.packetId, false);
    t.true(bytes.equals(encoder.output.take()));
  });
  fc.assert(property, SEEDED);
});

test('properties survive the conversion to record headers, including reserved names [MQTT-3.3.2-17] [MQTT-3.3.2-18]', (t) => {
  const property = fc.property(publishes, (packet) => {
    const message = decode(generate(packet, { protocolVersion: 5 }), 5) as Publish;
    deepStrictEqual(propertiesOf(headersOf(message, 1_000, 'client'), 1_000, t.fail), message.properties);
  });
  t.notThrows(() => fc.assert(property, SEEDED));
});

test('control characters and noncharacters pass neither from a client nor from a record', (t) => {
  const publish = (fields: Partial<IPublishPacket>): Buffer =>
    generate(
      { cmd: 'publish', topic: 't', payload: '', qos: 0, dup: false, retain: false, ...fields },
      { protocolVersion: 5 },
    );
  for (const code of [0, 1, 0x0d, 0x1f, 0x7f, 0x9f, 0xfdd0, 0xfdef, 0xfffe, 0xffff, 0x1_fffe, 0x10_ffff]) {
    const bad = `a${String.fromCodePoint(code)}`;
    const properties = [{ contentType: bad }, { responseTopic: bad }, { userProperties: { a: bad } }];
    for (const fields of [{ topic: bad }, ...properties.map((one) => ({ properties: one }))])
      t.throws(() => decode(publish(fields), 5), { message: /a string contains U\+/ });
    t.deepEqual([nameOf('', Buffer.from(bad)), nameOf('mapped', Buffer.from(bad))], [null, 'mapped']);
    const headers = [
      { key: bad, value: Buffer.from('a') },
      { key: 'content-type', value: Buffer.from(bad) },
    ];
    t.deepEqual(propertiesOf(headers, 0, t.pass), {});
  }
  for (const topic of [' ', '\u00a0', '\ufdcf', '\ufffd']) t.like(decode(publish({ topic }), 5), { topic });
});

test('a mutated packet either decodes or fails with a reason code', (t) => {
  const userProperties = { a: 'b' };
  const will = { topic: 'w', payload: Buffer.from('x'), properties: { willDelayInterval: 1, userProperties } };
  const samples: Packet[] = [
    {
      cmd: 'connect',
      protocolVersion: 5,
      clientId: 'c',
      username: 'u',
      password: Buffer.from('p'),
      will,
      properties: { receiveMaximum: 1 },
    },
    {
      cmd: 'subscribe',
      messageId: 1,
      subscriptions: [{ topic: 'a/#', qos: 1 }],
      properties: { subscriptionIdentifier: 300 },
    },
    { cmd: 'unsubscribe', messageId: 1, unsubscriptions: ['a', 'b'] },
    { cmd: 'pubrec', messageId: 1, reasonCode: 0x80, properties: { reasonString: 'r' } },
    { cmd: 'disconnect', reasonCode: 4, properties: { sessionExpiryInterval: 1, userProperties } },
    ...fc.sample(publishes, { seed: seedOf(1), numRuns: 3 }),
  ];
  const random = new SeededRandom(seedOf(1883));
  const outcomes = new Set<unknown>();
  for (let run = sized(10_000, 2_000_000); run > 0; run--) {
    const sample = samples[run % samples.length] as Packet;
    const version = (3 + random.below(3)) as Version;
    const bytes = generate(sample, { protocolVersion: version });
    for (let flips = random.below(3); flips >= 0; flips--)
      bytes[random.below(bytes.length)] = random.below(run % 3 ? 256 : 4);
    try {
      outcomes.add(decode(bytes, sample.cmd === 'connect' ? null : version)?.type);
    } catch (error) {
      if (!(error instanceof MqttError)) t.fail(`${bytes.toString('hex')}: ${error}`);
      outcomes.add((error as MqttError).reason);
    }
  }
  for (const outcome of ['connect', 'publish', 'subscribe', 0x81, 0x82, 0x84])
    t.true(outcomes.has(outcome), String(outcome));
});

test('packets are reassembled however the stream is cut and paused', (t) => {
  const random = new SeededRandom(seedOf(5));
  const packets = Array.from({ length: 500 }, (_, index) =>
    generate({
      cmd: 'publish',
      topic: 't',
      payload: Buffer.alloc(random.below(index % 20 ? 200 : 20_000), index),
      qos: 0,
      dup: false,
      retain: false,
    }),
  );
  const stream = Buffer.concat(packets);
  const decoder = new Decoder(1 << 20);
  decoder.version = 4;
  const frames: Buffer[] = [];
  const framing = {
    paused: false,
    measure: (bytes: Uint8Array, at: number) => decoder.measure(bytes, at),
    frame(bytes: Uint8Array, start: number, end: number) {
      frames.push(Buffer.from(bytes.subarray(start, end)));
      framing.paused = random.below(4) === 0;
    },
  };
  const reader = new PushReader({ pause() {}, resume() {} } as Socket, new FrameBudget(1, () => 0), () => {});
  for (let at = 0, length = 1; at < stream.length || reader.hasInput; at += length) {
    length = 1 + random.below(random.below(40) === 0 ? 300 : 3);
    reader.data(stream.subarray(at, at + length));
    framing.paused = false;
    reader.read(framing);
  }
  t.notThrows(() => deepStrictEqual(frames, packets));
});
