/** Bounds the actor messages and allocations of a QoS 1 message, from its PUBLISH to its subscriber's PUBACK. */

import test from 'ava';
import { costOf, startMeasuredNode } from '../../support/cost.ts';
import { type Load, LoadGenerator } from '../../support/mqtt-load.ts';
import { freePort } from '../../support/node.ts';

/** The cost depends on how many coordinators read the topic, so each load has its own node and fixed client ids. */
const cost = test.macro(async (t, load: Load, each: number, messagesMax: number, bytesMax: number) => {
  const port = await freePort();
  const node = await startMeasuredNode({ flags: ['--mqtt-port', String(port)] });
  t.teardown(() => node.dispose());
  const generator = await LoadGenerator.connect(port, load, 'cost');
  t.teardown(() => generator.close());
  const bound = { messages: messagesMax, bytes: bytesMax };
  const { messages, bytes } = await costOf(node, load.publishers * each, bound, () => generator.run(each));
  t.log(`${messages.toFixed(2)} actor messages and ${Math.round(bytes)} bytes per message`);
  t.true(messages <= messagesMax, `${messages} actor messages`);
  t.true(bytes <= bytesMax, `${bytes} bytes`);
});

test.serial('pipelined messages', cost, { publishers: 10, subscribers: 10, qos: 1, window: 100 }, 2_000, 0.3, 2_400);
test.serial(
  'devices with one message in flight',
  cost,
  { publishers: 200, subscribers: 4, qos: 1, window: 1 },
  30,
  4.5,
  6_500,
);
test.serial('a lone message', cost, { publishers: 1, subscribers: 1, qos: 1, window: 1 }, 200, 19, 70_000);
