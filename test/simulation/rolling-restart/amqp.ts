/** AMQP workers of every kind, each with a queue, a publisher and a long job. */
import { booleanField, type Field, tableField, textField } from '../../../src/protocols/amqp/table.ts';
import type { Task } from '../../../src/testing/simulation/cluster.ts';
import { Channel, type Delivery, lengthOf } from '../amqp/client.ts';
import type { Run } from '../cluster/run.ts';
import { Flow, pause } from './flow.ts';

interface Style {
  readonly args?: Readonly<Record<string, Field>>;
  readonly exclusive?: boolean;
  readonly autoDelete?: boolean;
  readonly noAck?: boolean;
  readonly transacts?: boolean;
  readonly gets?: boolean;
  /** An idle second consumer makes the connection lend the channel's credit. */
  readonly sharesPrefetch?: boolean;
  readonly hasStandby?: boolean;
}

const STYLES: Readonly<Record<string, Style>> = {
  quorum: { args: { 'x-queue-type': textField('quorum') } },
  stream: { args: { 'x-queue-type': textField('stream') } },
  active: { args: { 'x-single-active-consumer': booleanField(true) }, hasStandby: true },
  exclusive: { exclusive: true, noAck: true },
  temporary: { autoDelete: true, sharesPrefetch: true },
  transacted: { transacts: true },
  polled: { gets: true },
};
const PREFETCH = 8;

export const amqpClients = (run: Run): Task[] => [
  ...Object.entries(STYLES).map(([name, style]) => work(run, new Flow(run, `AMQP-${name}`), style)),
  holdAtLimit(run, false),
  holdAtLimit(run, true),
];

function* work(run: Run, flow: Flow, style: Style): Task {
  const { exclusive = false, autoDelete = false, noAck = false, sharesPrefetch = false, args = {} } = style;
  const queue = flow.name;
  // Its session is the older one, and its consumer the newer one.
  const publisher = yield* Channel.open(run, `publisher of ${queue}`, 'confirm.select');
  const worker = yield* Channel.open(run, queue, style.transacts ? 'tx.select' : undefined);
  yield* worker.call('queue.declare', {
    queue,
    durable: !exclusive,
    exclusive,
    autoDelete,
    args: tableField(Object.entries(args)).bytes,
  });
  if (style.hasStandby) yield* publisher.get(queue);
  yield* worker.call('basic.qos', { prefetchCount: PREFETCH, global: sharesPrefetch });
  if (!style.gets) yield* worker.call('basic.consume', { queue, noAck });
  if (style.hasStandby) yield* publisher.call('basic.consume', { queue });
  if (sharesPrefetch && (yield* worker.call('queue.declare', { exclusive: true }))) yield* worker.call('basic.consume');

  function* ack(deliveries: readonly Delivery[]): Task {
    if (noAck || deliveries.length === 0) return;
    for (const { deliveryTag } of deliveries) worker.send('basic.ack', { deliveryTag });
    yield* run.cluster.sleep(0, 10);
    if (style.transacts) yield* worker.call('tx.commit');
  }
  const isDone = run.cluster.spawn(
    flow.produce(
      function* (bodies) {
        for (const body of bodies) publisher.publish('', queue, body);
        return (yield* publisher.confirms()).length === bodies.length && publisher.returned.size === 0;
      },
      style.gets ? 1 : 3,
    ),
  );
  const long: Delivery[] = [];
  while (!isDone() && worker.open) {
    const deliveries = yield* style.gets ? worker.get(queue) : worker.receive();
    if (deliveries.length === 0 && style.gets) yield* pause(run, 500);
    long.push(...deliveries.filter(({ body, redelivered }) => flow.received(body, redelivered)));
    yield* ack(deliveries.filter((delivery) => !long.includes(delivery)));
  }
  yield* ack(long);
  flow.check(yield* worker.call('connection.close'), `the channel was closed with ${worker.error}`);
  if (!exclusive && !autoDelete && style !== STYLES.stream)
    flow.check((yield* lengthOf(publisher, queue)) === 0, 'an acked message has returned');
  flow.check(publisher.deliveries.length === 0, 'the standby consumer got a message');
}

/** A worker whose prefetch is used up gets nothing, and its job returns to the queue when it leaves. */
function* holdAtLimit(run: Run, global: boolean): Task {
  const queue = `held-${global}`;
  const worker = yield* Channel.open(run, queue);
  yield* worker.call('queue.declare', { queue, durable: true });
  for (const body of ['acked', 'first', 'second']) worker.publish('', queue, body);
  yield* worker.call('basic.qos', { prefetchCount: 1, global });
  yield* worker.call('basic.consume', { queue });
  // The report of this ack stays unconfirmed, so it is repeated after each move. It must free its credit only once.
  yield* worker.connection.expect(() => worker.deliveries.length > 0);
  worker.send('basic.ack', { deliveryTag: worker.deliveries.shift()?.deliveryTag ?? 0 });
  while (!run.stopping) yield* run.cluster.sleep(200);
  run.check(worker.deliveries.length === 1, `${queue} made ${worker.deliveries.length} deliveries at a prefetch of 1`);
  run.check((yield* worker.call('connection.close')) !== null, `the worker of ${queue} lost its connection`);
  const [next] = yield* (yield* Channel.open(run, queue)).get(queue);
  run.check(next?.body === 'first' && next.redelivered, `the job of ${queue} did not return`);
}
