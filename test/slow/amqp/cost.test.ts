/** Bounds the actor messages and allocations of a persistent message, from its publish to its consumer's ack. */

import test from 'ava';
import { encode, Wire } from '../../support/amqp-wire.ts';
import { costOf, startMeasuredNode } from '../../support/cost.ts';
import { freePort } from '../../support/node.ts';

interface Load {
  readonly publishers: number;
  readonly queues: number;
  /** The messages that each publisher sends at once. All wait until every one is confirmed and delivered. */
  readonly window: number;
  readonly windows: number;
}

const ACK_EVERY = 100;

/** Returns a function that sends one window of each publisher, and waits for it. */
async function connectAll(port: number, { publishers, queues, window }: Load) {
  const wires: Wire[] = [];
  const bursts: (() => void)[] = [];
  let missing = 0;
  let finished = (): void => {};
  const count = (events: number): void => {
    missing -= events;
    if (missing === 0) finished();
  };
  for (let index = 0; index < queues; index++) {
    const [wire, queue] = [await Wire.open(port), `queue-${index}`];
    await wire.send(['queue.declare', { queue, durable: true }], ['basic.consume', { queue }]).next('basic.consume-ok');
    wire.onMethod = (method) => {
      if (method.name !== 'basic.deliver') throw new Error(`expected basic.deliver, got ${method.name}`);
      const { deliveryTag } = method;
      if (deliveryTag % ACK_EVERY === 0) wire.send(['basic.ack', { deliveryTag, multiple: true }]);
      count(1);
    };
    wires.push(wire);
  }
  for (let index = 0; index < publishers; index++) {
    const wire = await Wire.open(port);
    await wire.send(['confirm.select']).next('confirm.select-ok');
    const message = encode([
      'basic.publish',
      { routingKey: `queue-${index % queues}`, properties: { 'delivery-mode': 2 } },
    ]);
    const burst = Buffer.alloc(window * message.length, message);
    let confirmed = 0;
    wire.onMethod = (method) => {
      if (method.name !== 'basic.ack') throw new Error(`expected basic.ack, got ${method.name}`);
      count(method.deliveryTag - confirmed);
      confirmed = method.deliveryTag;
    };
    bursts.push(() => wire.socket.write(burst));
    wires.push(wire);
  }
  const round = (): Promise<void> =>
    new Promise((resolve) => {
      missing = 2 * publishers * window;
      finished = resolve;
      for (const send of bursts) send();
    });
  return { wires, round };
}

const cost = test.macro(async (t, load: Load, messagesMax: number, bytesMax: number) => {
  const port = await freePort();
  const node = await startMeasuredNode({ flags: ['--amqp-port', String(port)] });
  t.teardown(() => node.dispose());
  const { wires, round } = await connectAll(port, load);
  t.teardown(() => {
    for (const { socket } of wires) socket.destroy();
  });
  const bound = { messages: messagesMax, bytes: bytesMax };
  const { messages, bytes } = await costOf(node, load.publishers * load.window * load.windows, bound, async () => {
    for (let left = load.windows; left > 0; left--) await round();
  });
  t.log(`${messages.toFixed(2)} actor messages and ${Math.round(bytes)} bytes per message`);
  t.true(messages <= messagesMax, `${messages} actor messages`);
  t.true(bytes <= bytesMax, `${bytes} bytes`);
});

test.serial('pipelined messages', cost, { publishers: 4, queues: 4, window: 250, windows: 15 }, 0.1, 5_500);
test.serial(
  'publishers that wait for each confirm',
  cost,
  { publishers: 200, queues: 10, window: 1, windows: 25 },
  3.6,
  12_000,
);
test.serial('a lone message', cost, { publishers: 1, queues: 1, window: 1, windows: 200 }, 16, 90_000);
