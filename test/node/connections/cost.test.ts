/** Bounds the actor messages and the heap allocation of a client that connects, sends one message and leaves. */
import test from 'ava';
import { freePorts } from '../../../src/testing/free-ports.ts';
import { type Cost, costOf, startMeasuredNode } from '../../support/cost.ts';
import { callboard } from '../../support/node.ts';
import {
  READINGS,
  visitByAmqp,
  visitByKafka,
  visitNatively,
  visitWithNewSession,
  visitWithOldSession,
} from '../../support/short-connections.ts';

const CLIENTS = 20;
const VISITS_EACH = 10;

const [mqtt, amqp] = [await freePorts(), await freePorts()];
const node = await startMeasuredNode({ flags: [`--mqtt-port=${mqtt}`, `--amqp-port=${amqp}`] });
await callboard(['topic', 'create', READINGS], { server: node.server });
test.after.always(() => node.dispose());

const VISITS: readonly (readonly [name: string, bound: Cost, visit: (client: number) => Promise<void>])[] = [
  [
    'MQTT with a new session',
    { messages: 24, bytes: 70_000 },
    (client) => visitWithNewSession(mqtt, `sensor-${client}`),
  ],
  [
    'MQTT with a resumed session',
    { messages: 25, bytes: 85_000 },
    (client) => visitWithOldSession(mqtt, `sleeper-${client}`),
  ],
  ['AMQP', { messages: 30, bytes: 110_000 }, () => visitByAmqp(amqp)],
  ['Kafka', { messages: 13, bytes: 60_000 }, () => visitByKafka(node.kafkaPort)],
  ['the native protocol', { messages: 16, bytes: 60_000 }, () => visitNatively(Number(node.server.split(':')[1]))],
];

for (const [name, bound, visit] of VISITS)
  test.serial(`a short connection by ${name} costs few messages and little memory`, async (t) => {
    const repeat = async (_: unknown, client: number): Promise<void> => {
      for (let count = 0; count < VISITS_EACH; count++) await visit(client);
    };
    const cost = await costOf(node, CLIENTS * VISITS_EACH, bound, () =>
      Promise.all(Array.from({ length: CLIENTS }, repeat)),
    );
    t.log(cost);
    t.true(cost.messages > 0 && cost.messages < bound.messages);
    t.true(cost.bytes > 0 && cost.bytes < bound.bytes);
  });
