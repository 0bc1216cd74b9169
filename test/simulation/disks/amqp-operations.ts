/** The AMQP operations of the table of waits. */

import assert from 'node:assert/strict';
import { textHeader } from '../../../src/records/properties.ts';
import type { Task } from '../../../src/testing/simulation/cluster.ts';
import { Channel, type Delivery } from '../amqp/client.ts';
import { type Operation, PATIENCE_MS, type Site } from './site.ts';

const BODY = 'x'.repeat(100);
const REPLY_TO = 'amq.rabbitmq.reply-to';
/** More than any measurement repeats an operation. */
const REPEATS_MAX = 10;

export function* openQueue(site: Site, mode?: 'confirm.select') {
  const queue = site.newName();
  const channel = yield* Channel.open(site.run, queue, mode);
  assert(yield* channel.call('queue.declare', { queue, durable: true }));
  return { channel, queue };
}

export function* takeDelivery(channel: Channel): Task<Delivery> {
  assert(yield* channel.connection.expect(() => channel.deliveries.length > 0, PATIENCE_MS));
  const delivery = channel.deliveries.shift() as Delivery;
  channel.send('basic.ack', { deliveryTag: delivery.deliveryTag });
  return delivery;
}

export function* openConsumer(site: Site) {
  const opened = yield* openQueue(site);
  assert(yield* opened.channel.call('basic.consume', { queue: opened.queue }));
  return opened;
}

function* openBacklog(site: Site) {
  const { channel, queue } = yield* openQueue(site, 'confirm.select');
  for (let count = 0; count < 2 * REPEATS_MAX; count++) channel.publish('', queue, BODY);
  yield* channel.confirms();
  return { channel, queue };
}

function* expectReplies(channel: Channel, count: number, send: () => void): Task {
  assert.equal((yield* channel.pipeline(count, send, PATIENCE_MS)).length, count);
}

/** An operation that sends its methods at once, and waits for so many replies. */
const methods = (replies: number, send: (channel: Channel, queue: string, site: Site) => void): Operation =>
  function* (site) {
    const { channel, queue } = yield* openQueue(site);
    return () => expectReplies(channel, replies, () => send(channel, queue, site));
  };

function onTenChannels(channel: Channel, send: () => void): Task {
  return expectReplies(channel, 10, () => {
    for (channel.number = 2; channel.number < 12; channel.number++) send();
  });
}

export const AMQP_OPERATIONS = {
  'AMQP: connect': async (site) => () => Channel.open(site.run, 'client'),
  'AMQP: declare a durable queue': methods(1, (channel, _, site) =>
    channel.send('queue.declare', { queue: site.newName(), durable: true }),
  ),
  'AMQP: declare an exclusive queue': methods(1, (channel) => channel.send('queue.declare', { exclusive: true })),
  *'AMQP: ten channels declare a queue at once'(site) {
    const { channel } = yield* openQueue(site);
    yield* onTenChannels(channel, () => channel.send('channel.open'));
    return () => onTenChannels(channel, () => channel.send('queue.declare', { queue: site.newName(), durable: true }));
  },
  'AMQP: bind a queue': methods(1, (channel, queue, site) =>
    channel.send('queue.bind', { queue, exchange: 'amq.direct', routingKey: site.newName() }),
  ),
  *'AMQP: the first consumer of a queue'(site) {
    const { channel } = yield* openQueue(site);
    const queues = Array.from({ length: REPEATS_MAX }, () => site.newName());
    for (const queue of queues) yield* channel.call('queue.declare', { queue, durable: true });
    return () => expectReplies(channel, 1, () => channel.send('basic.consume', { queue: queues.pop() as string }));
  },
  *'AMQP: publish until delivery'(site) {
    const { channel, queue } = yield* openConsumer(site);
    return () => {
      channel.publish('', queue, BODY);
      return takeDelivery(channel);
    };
  },
  *'AMQP: publish until the confirm'(site) {
    const { channel, queue } = yield* openQueue(site, 'confirm.select');
    return function* () {
      channel.publish('', queue, BODY);
      assert.equal((yield* channel.confirms()).length, 1);
    };
  },
  'AMQP: open a channel, publish and close it': methods(2, (channel, queue) => {
    channel.number = 2;
    channel.send('channel.open');
    channel.publish('', queue, BODY);
    channel.send('channel.close');
  }),
  *'AMQP: five calls in turn, with a reply queue'(site) {
    const [caller, server] = [yield* openConsumer(site), yield* openConsumer(site)];
    return function* () {
      for (let call = 0; call < 5; call++) {
        caller.channel.publish('', server.queue, BODY);
        yield* takeDelivery(server.channel);
        server.channel.publish('', caller.queue, BODY);
        yield* takeDelivery(caller.channel);
      }
    };
  },
  *'AMQP: a call with direct reply-to'(site) {
    const [{ channel: caller }, server] = [yield* openQueue(site), yield* openConsumer(site)];
    assert(yield* caller.call('basic.consume', { queue: REPLY_TO, noAck: true }));
    return function* () {
      caller.send('basic.publish', { routingKey: server.queue }, BODY, [textHeader('reply-to', REPLY_TO)]);
      yield* takeDelivery(server.channel);
      const { properties } = server.channel;
      const at = properties.indexOf(REPLY_TO);
      server.channel.send(
        'basic.publish',
        { routingKey: properties.slice(at, at + properties.charCodeAt(at - 1)) },
        BODY,
      );
      assert(yield* caller.connection.expect(() => caller.deliveries.length > 0, PATIENCE_MS));
      caller.deliveries.pop();
    };
  },
  *'AMQP: get and acknowledge a message'(site) {
    const { channel, queue } = yield* openBacklog(site);
    return () => {
      channel.send('basic.get', { queue });
      return takeDelivery(channel);
    };
  },
  *'AMQP: get from an empty queue'(site) {
    const { channel, queue } = yield* openQueue(site);
    return () => channel.get(queue);
  },
  *'AMQP: the first get from a queue'(site) {
    const { channel } = yield* openQueue(site, 'confirm.select');
    const queues = Array.from({ length: 5 }, () => site.newName());
    for (const queue of queues) {
      yield* channel.call('queue.declare', { queue, durable: true });
      channel.publish('', queue, BODY);
    }
    yield* channel.confirms();
    return function* () {
      assert.equal((yield* channel.get(queues.pop() as string)).length, 1);
    };
  },
  *'AMQP: the next message at prefetch 1'(site) {
    const { channel, queue } = yield* openBacklog(site);
    yield* channel.call('basic.qos', { prefetchCount: 1 });
    yield* channel.call('basic.consume', { queue });
    return function* () {
      yield* takeDelivery(channel);
      yield* takeDelivery(channel);
    };
  },
  'AMQP: 100 pipelined publishes and declarations that change nothing': methods(75, (channel, queue) => {
    for (let count = 0; count < 25; count++) {
      channel.send('exchange.declare', { exchange: queue, type: 'topic', durable: true });
      channel.send('queue.declare', { queue, durable: true });
      channel.send('queue.bind', { queue, exchange: queue, routingKey: '#' });
      channel.send('basic.publish', { exchange: queue, routingKey: 'key' }, BODY);
    }
  }),
  'AMQP: 100 pipelined publishes and declarations of new objects': methods(75, (channel, _, site) => {
    for (let count = 0; count < 25; count++) {
      const name = site.newName();
      channel.send('exchange.declare', { exchange: name, type: 'direct', durable: true });
      channel.send('queue.declare', { queue: name, durable: true });
      channel.send('queue.bind', { queue: name, exchange: name, routingKey: name });
      channel.send('basic.publish', { exchange: name, routingKey: name }, BODY);
    }
  }),
} satisfies Record<string, Operation>;
