/** One long AMQP queue: draining it, emptying it beside another client, and the same queue in RabbitMQ. */
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { Management } from '../../../src/admin/rabbitmq/management.ts';
import { connect } from '../../../src/client/index.ts';
import { startRabbitmq } from '../../support/connectors/peers.ts';
import { until } from '../../support/until.ts';
import { checkQueues, consume, declareFanout, fill, lengthOf, withChannel } from './amqp-load.ts';
import { amqpPortOf, elapsedMs, metric, rateOf, reaches, usageOf, VALUE, withNode } from './broker.ts';

/** An index of this length does not spill. */
const IN_MEMORY_MAX = 500_000;
const RESTART_MS_MAX = 3_600_000;

export const drain = (length: number): Promise<void> =>
  withNode(async (node) => {
    const port = amqpPortOf(node);
    const measure = async (queue: string, count: number): Promise<number> => {
      await withChannel(port, (channel) => channel.assertQueue(queue));
      await fill(port, count, { routingKey: queue });
      const rate = rateOf(count, await elapsedMs(() => consume(port, queue, count)));
      console.log(
        `${queue}: ${count} messages at ${rate}/s, ${await metric([node], 'queue_pages_total{event="loaded')} pages loaded`,
      );
      return rate;
    };
    const short = Math.min(IN_MEMORY_MAX, Math.ceil(length / 10));
    await measure('warm-up', short);
    const inMemory = await measure('short', short);
    console.log(
      `the long queue drains at ${((await measure('long', length)) / inMemory).toFixed(2)} times the rate (target 0.7); ${usageOf(node)}`,
    );
  });

/** The longest wait for a confirm, of a client that publishes to another queue of the same coordinator. */
const longestWaitMs = (port: number, work: () => Promise<unknown>): Promise<number> =>
  withChannel(port, async (channel) => {
    let longest = 0;
    let isDone = false;
    const probe = async (): Promise<void> => {
      for (; !isDone; await sleep(5)) {
        channel.sendToQueue('other', VALUE, { persistent: true });
        longest = Math.max(longest, await elapsedMs(() => channel.waitForConfirms()));
      }
    };
    await Promise.all([
      probe(),
      work()
        .then(() => sleep(1_000))
        .finally(() => {
          isDone = true;
        }),
    ]);
    return longest;
  });

export const purge = (length: number): Promise<void> =>
  withNode(async (node) => {
    const port = amqpPortOf(node);
    await using client = await connect({ server: node.server });
    const limit = (name: string, more = {}) =>
      new Management(client).change('/', {
        change: 'policy',
        name,
        operator: false,
        pattern: `^${name}$`,
        applyTo: 'queues',
        priority: 0,
        definition: { 'max-length': 1, ...more },
      });
    const cases: Record<string, () => Promise<unknown>> = {
      idle: () => sleep(1_000),
      purge: () => withChannel(port, (channel) => channel.purgeQueue('purged')),
      trim: () => limit('trimmed').then(() => checkQueues(port, ['trimmed'], 1)),
      'trim with dead letters': async () => {
        await limit('moved', { 'dead-letter-exchange': '', 'dead-letter-routing-key': 'dead' });
        await reaches(length - 1, () => lengthOf(port, 'dead'));
      },
    };
    for (const queue of ['other', 'dead']) await withChannel(port, (channel) => channel.assertQueue(queue));
    await declareFanout(port, ['purged', 'trimmed', 'moved']);
    await fill(port, length, { exchange: 'amq.fanout' });
    for (const [name, work] of Object.entries(cases)) {
      let ms = 0;
      const longest = await longestWaitMs(port, async () => {
        ms = await elapsedMs(work);
      });
      console.log(
        `${name}, ${length} messages: ${ms} ms; another client waited up to ${longest} ms (target 250); ${usageOf(node)}`,
      );
    }
  });

interface Contender {
  readonly pid: number | undefined;
  kill(): Promise<unknown>;
  start(): Promise<unknown>;
}

async function contend(name: string, broker: Contender, port: number, type: string, length: number): Promise<void> {
  await withChannel(port, (channel) => channel.assertQueue('long', { arguments: { 'x-queue-type': type } }));
  const fillMs = await elapsedMs(() => fill(port, length, { routingKey: 'long' }));
  console.log(`${name}: filled ${length} at ${rateOf(length, fillMs)}/s; ${usageOf(broker)}`);
  await broker.kill();
  let kept = 0;
  const ms = await elapsedMs(async () => {
    await broker.start();
    const served = () => withChannel(port, (channel) => channel.get('long', { noAck: false }));
    const got = await until('a message', served, { retryErrors: true, timeoutMs: RESTART_MS_MAX });
    kept = got === false ? 0 : got.fields.messageCount + 1;
  });
  console.log(`${name}: restarted with ${kept} in ${ms} ms; ${usageOf(broker)}`);
  const drainMs = await elapsedMs(() => consume(port, 'long', kept));
  console.log(`${name}: drained at ${rateOf(kept, drainMs)}/s; ${usageOf(broker)}`);
}

export async function againstRabbitmq(length: number): Promise<void> {
  await withNode((node) => contend('Callboard', node, amqpPortOf(node), 'classic', length));
  for (const type of ['classic', 'quorum']) {
    const folder = mkdtempSync(join(tmpdir(), 'callboard-bench-'));
    const { server, stop } = await startRabbitmq(folder);
    const broker = {
      get pid() {
        return Number(readFileSync(join(folder, 'peer@localhost.pid'), 'utf8'));
      },
      kill: () => server.stop(),
      start: () => server.start(RESTART_MS_MAX),
    };
    try {
      await contend(`RabbitMQ, ${type}`, broker, server.port, type, length);
    } finally {
      await stop();
      rmSync(folder, { recursive: true, force: true, maxRetries: 5 });
    }
  }
}
