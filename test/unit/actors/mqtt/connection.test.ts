/** An MQTT connection whose coordinator fails or does not answer. */
import test from 'ava';
import { generate } from 'mqtt-packet';
import type { PushConnection } from '../../../../actors/connection/push-connection.ts';
import { MqttConnection } from '../../../../actors/mqtt/connection.ts';
import type { Address, Message } from '../../../../runtime/actor.ts';
import { HeapBudget } from '../../../../src/model/budgets/heap-account.ts';
import { fault } from '../../../../src/model/faults.ts';
import { id } from '../../../../src/model/ids.ts';
import { GIB, MIB } from '../../../../src/model/limits.ts';
import { ShardMetadata } from '../../../../src/model/metadata/shared-metadata.ts';
import { resolveSettings } from '../../../../src/settings/config.ts';
import { mqttOptionsOf } from '../../../../src/settings/mqtt.ts';
import { NO_SECURITY } from '../../../../src/testing/simulation/no-security.ts';

const { settings } = resolveSettings({ flags: {}, machine: { cores: 2, memoryBytes: GIB, terminal: false } });
const CONNACK = '20020100';

test('only the coordinator that accepted the CONNECT can send packets, and none before the CONNACK', (t) => {
  const written: string[] = [];
  const mailbox: Message[] = [];
  const pending: ((reply: object) => void)[] = [];
  const watched: Address[] = [];
  const link = {
    open: true,
    socket: { remote: '127.0.0.1:1' },
    admit: () => null,
    services: { heapBudget: new HeapBudget(MIB), metadata: new ShardMetadata(id(1)), security: NO_SECURITY },
    context: {
      node: 1,
      when: (start: (done: (value: unknown) => void) => void, wrap: (value: unknown) => Message) =>
        start((value) => mailbox.push(wrap(value))),
      after: (_ms: number, message: Message) => mailbox.push(message),
      watch: (address: Address) => watched.push(address),
    },
    request: (_request: object, done: (reply: object) => void) => pending.push(done),
    send: (views: Uint8Array[]) => written.push(Buffer.concat(views).toString('hex')),
    established: () => undefined,
  };
  const connection = new MqttConnection(link as unknown as PushConnection, mqttOptionsOf(settings, 8 * MIB));
  const former = { node: 2, name: 'queue-coordinator/37@2', incarnation: 1 } as Address;
  const turn = (): void => {
    for (const message of mailbox.splice(0)) connection.receive(message, former);
    connection.afterTurn();
  };
  const push = (hex: string, from: Address): void =>
    void connection.receive(
      {
        type: 'mqttPackets',
        packets: Buffer.from(hex, 'hex'),
        messages: 0,
        acknowledged: 0,
        lastPacketId: 0,
        started: 0,
      } as Message,
      from,
    );

  const connect = generate({ cmd: 'connect', clientId: 'device', clean: false, protocolVersion: 4 });
  connection.frame(connect, 0, connection.measure(connect, 0));
  turn();
  pending.shift()?.({ call: 'refused', fault: fault('UNAVAILABLE', 'node 2 is unreachable') });
  push('62020001', former);
  turn();
  t.deepEqual(written, []);

  const result = { sessionPresent: true, persistent: true, hasNoLocal: false, mappings: [], unsettled: [] };
  pending.shift()?.({ call: 'queueCommand', result });
  push('62020002', former);
  push('62020003', watched[0] as Address);
  t.deepEqual(written, [CONNACK, '62020003']);
});

test('a PINGRESP waits for an unavailable coordinator for a quarter of the keep-alive', (t) => {
  const written: string[] = [];
  const mailbox: Message[] = [];
  const timers: { ms: number; message: Message }[] = [];
  const pending: ((reply: object) => void)[] = [];
  const link = {
    open: true,
    socket: { remote: '127.0.0.1:1' },
    admit: () => null,
    services: { heapBudget: new HeapBudget(MIB), metadata: new ShardMetadata(id(1)), security: NO_SECURITY },
    context: {
      node: 1,
      monotonic: () => 0,
      when: (start: (done: (value: unknown) => void) => void, wrap: (value: unknown) => Message) =>
        start((value) => mailbox.push(wrap(value))),
      after: (ms: number, message: Message) => timers.push({ ms, message }),
      watch: () => undefined,
    },
    request: (_request: object, done: (reply: object) => void) => pending.push(done),
    send: (views: Uint8Array[]) => written.push(Buffer.concat(views).toString('hex')),
    established: () => undefined,
    refill: () => 0,
  };
  const connection = new MqttConnection(link as unknown as PushConnection, mqttOptionsOf(settings, 8 * MIB));
  const turn = (...packets: Parameters<typeof generate>[0][]): void => {
    for (const bytes of packets.map((packet) => generate(packet)))
      connection.frame(bytes, 0, connection.measure(bytes, 0));
    for (const message of mailbox.splice(0)) connection.receive(message, {} as Address);
    connection.afterTurn();
  };
  turn({ cmd: 'connect', clientId: 'device', clean: false, protocolVersion: 4, keepalive: 60 });
  const result = { sessionPresent: true, persistent: true, hasNoLocal: false, mappings: [], unsettled: [] };
  pending.shift()?.({ call: 'queueCommand', result });
  turn({ cmd: 'unsubscribe', messageId: 1, unsubscriptions: ['a'] }, { cmd: 'pingreq' });
  t.deepEqual(written, [CONNACK]);
  mailbox.push(...timers.filter(({ ms }) => ms <= 15_000).map(({ message }) => message));
  turn();
  t.deepEqual(written, [CONNACK, 'd000']);
});
