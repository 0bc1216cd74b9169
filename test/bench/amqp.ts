/** `npm run bench:amqp`: persistent messages with confirms, in turns with other brokers. */
import { execFileSync } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { parseArgs } from 'node:util';
import { textHeader } from '../../src/model/properties.ts';
import { FrameWriter } from '../../src/protocols/amqp/frames.ts';
import { freePorts } from '../../src/testing/free-ports.ts';
import { Wire } from '../support/amqp-wire.ts';
import { TestNode } from '../support/node.ts';

const HELP = `Usage: npm run bench:amqp -- [options]
Four publishers send persistent 100-byte messages through a durable queue each, with 500 unconfirmed and a prefetch of 250.

  --peer NAME=PORT[,PID]  also measure a broker that listens on 127.0.0.1; may be given several times
  --seconds N             length of a run (default 3)
  --runs N                runs per broker, after one for warm-up (default 3)
  --shards N              Callboard's shards (default 1)`;

const PAIRS = 4;
const UNCONFIRMED_MAX = 500;
const UNDELIVERED_MAX = 2_000;
const PREFETCH = 250;

const { values } = parseArgs({
  options: {
    peer: { type: 'string', multiple: true, default: [] },
    seconds: { type: 'string', default: '3' },
    runs: { type: 'string', default: '3' },
    shards: { type: 'string', default: '1' },
    help: { type: 'boolean' },
  },
});

/** A message is completed once it is both confirmed and delivered. */
async function startPair(port: number): Promise<{ completed(): number; stop(): Promise<unknown> }> {
  const queue = randomUUID();
  const [publisher, consumer] = [await Wire.open(port), await Wire.open(port)];
  await consumer
    .send(
      ['queue.declare', { queue, durable: true }],
      ['basic.qos', { prefetchCount: PREFETCH }],
      ['basic.consume', { consumerTag: 'c' }],
    )
    .next('basic.consume-ok');
  await publisher.send(['confirm.select']).next('confirm.select-ok');
  const writer = new FrameWriter();
  writer.method(1, {
    name: 'basic.publish',
    ticket: 0,
    exchange: '',
    routingKey: queue,
    mandatory: false,
    immediate: false,
  });
  writer.content(1, [textHeader('delivery-mode', 2)], Buffer.alloc(100));
  const message = writer.take();
  let [sent, confirmed, delivered] = [0, 0, 0];
  const fill = (): void => {
    const count = Math.min(confirmed + UNCONFIRMED_MAX, delivered + UNDELIVERED_MAX) - sent;
    if (count <= 0 || publisher.socket.destroyed) return;
    sent += count;
    publisher.socket.write(Buffer.alloc(count * message.length, message));
  };
  publisher.onMethod = (method) => {
    if (method.name !== 'basic.ack') throw new Error(`expected basic.ack, got ${JSON.stringify(method)}`);
    confirmed = Math.max(confirmed, method.deliveryTag);
    fill();
  };
  consumer.onMethod = ({ name }) => {
    if (name !== 'basic.deliver') throw new Error(`expected basic.deliver, got ${name}`);
    if (++delivered % (PREFETCH / 2) !== 0) return;
    consumer.send(['basic.ack', { deliveryTag: delivered, multiple: true }]);
    fill();
  };
  fill();
  return {
    completed: () => Math.min(confirmed, delivered),
    async stop() {
      for (const { socket } of [publisher, consumer]) socket.destroy();
      return (await Wire.open(port)).outcome(['queue.delete', { queue }]);
    },
  };
}

async function measureRate(port: number): Promise<number> {
  const pairs = await Promise.all(Array.from({ length: PAIRS }, () => startPair(port)));
  const total = (): number => pairs.reduce((sum, pair) => sum + pair.completed(), 0);
  const [before, startedAt] = [total(), performance.now()];
  await sleep(1_000 * Number(values.seconds));
  const rate = (1_000 * (total() - before)) / (performance.now() - startedAt);
  await Promise.all(pairs.map((pair) => pair.stop()));
  return Math.round(rate);
}

async function compare(own: string): Promise<void> {
  const brokers = [own, ...values.peer]
    .map((text) => text.split(/[=,]/))
    .map(([name, port, pid]) => ({ name, port: Number(port), pid, rates: [] as number[], residentKib: 0 }));
  for (let run = 0; run <= Number(values.runs); run++)
    for (const broker of brokers) {
      broker.rates.push(await measureRate(broker.port));
      if (broker.pid)
        broker.residentKib = Math.max(broker.residentKib, Number(execFileSync('ps', ['-o', 'rss=', '-p', broker.pid])));
    }
  console.log('| Broker | Messages/s, median | Range | Resident MiB |\n|---|---|---|---|');
  for (const { name, rates, residentKib } of brokers) {
    const sorted = rates.slice(1).sort((a, b) => a - b);
    console.log(
      `| ${name} | ${sorted[sorted.length >> 1]} | ${sorted[0]} to ${sorted.at(-1)} | ${residentKib >> 10 || ''} |`,
    );
  }
}

if (values.help) console.log(HELP);
else {
  const port = await freePorts();
  const node = await TestNode.start({
    shards: Number(values.shards),
    flags: ['--amqp-port', String(port), '--log-level', 'warn'],
  });
  await compare(`Callboard=${port},${node.pid}`).finally(() => node.dispose());
}
