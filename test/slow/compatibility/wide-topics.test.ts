/** Release 0.3.0 gave the MQTT and AMQP topics a partition for each shard. Their backlogs stay in order. */
import { cpSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { ExecutionContext } from 'ava';
import { connect } from '../../../src/client/index.ts';
import { open, subscribe } from '../../support/amqp/harness.ts';
import { binOf, checkOut, connectOf } from '../../support/check-out.ts';
import { RELEASE_0_3 } from '../../support/compatibility/jobs/contents.ts';
import { persistent, Wire } from '../../support/mqtt-wire.ts';
import { freePort, type NodeOptions, TestNode } from '../../support/node.ts';
import { needs } from '../../support/optional.ts';

const test = needs('posix', 'history');

const OLD_SHARDS = 7;
const PUBLISHERS = 28;
const MESSAGES = 10 * PUBLISHERS;
const RECEIVERS = Array.from({ length: 20 }, (_, index) => `receiver-${index}`);
const numbers = (from: number, count: number): string[] => Array.from({ length: count }, (_, at) => String(from + at));

const below = mkdtempSync(join(tmpdir(), 'callboard-wide-'));
const written = join(below, 'written');
process.once('exit', () => rmSync(below, { recursive: true, force: true }));

async function start(t: ExecutionContext, options: NodeOptions, connectClient = connect) {
  const [mqtt, amqp] = [await freePort(), await freePort()];
  const flags = [`--mqtt-port=${mqtt}`, `--amqp-port=${amqp}`, ...(options.flags ?? [])];
  const node = await TestNode.start({ ...options, flags });
  return {
    node,
    mqtt,
    amqp,
    /** Each message is confirmed before another connection publishes the next. */
    async publishInTurn(bodies: readonly string[]): Promise<void> {
      const wires = await Promise.all(numbers(0, PUBLISHERS).map(() => Wire.connect(mqtt)));
      const channels = await Promise.all(wires.map(async () => (await open(t, amqp)).channel));
      for (const [index, body] of bodies.entries()) {
        const channel = channels[index % PUBLISHERS] as (typeof channels)[number];
        channel.publish('amq.fanout', '', Buffer.from(body));
        await Promise.all([wires[index % PUBLISHERS]?.publish('relay', body), channel.waitForConfirms()]);
      }
    },
    /** The end offset of each partition, for both topics. */
    async ends(): Promise<number[][]> {
      await using client = await connectClient({ server: node.server });
      const topics = await Promise.all(['mqtt', 'amqp'].map((name) => client.admin().describeTopic(name)));
      return topics.map(({ partitions }) => partitions.map((partition) => ('end' in partition ? partition.end : -1)));
    },
  };
}

test.before(async (t) => {
  // A hook cannot register a teardown, and its connections end with the node.
  const owner = { teardown() {} } as unknown as ExecutionContext;
  const old = await start(
    owner,
    { shards: OLD_SHARDS, data: written, bin: binOf(RELEASE_0_3) },
    await connectOf(checkOut(RELEASE_0_3)),
  );
  try {
    const { channel } = await open(owner, old.amqp);
    for (const name of RECEIVERS) {
      const wire = await Wire.connect(old.mqtt, persistent(name));
      await wire.subscribe('relay');
      await wire.disconnect();
      await channel.assertQueue(name);
      await channel.bindQueue(name, 'amq.fanout', '');
    }
    await old.publishInTurn(numbers(0, MESSAGES));
    for (const ends of await old.ends()) t.true(ends.filter((end) => end > 0).length > OLD_SHARDS / 2, String(ends));
    t.is(await old.node.stop(), 0);
    cpSync(written, `${written}-copy`, { recursive: true });
  } finally {
    await old.node.dispose();
  }
});

const FIRST_ONLY = ['--mqtt-first-partition-only', '--amqp-first-partition-only'];
const CASES: Readonly<Record<string, NodeOptions>> = {
  'the same shards': { shards: OLD_SHARDS },
  'the default shards and memory': { shards: 'default' },
  'new messages in partition 0': { shards: 4, flags: FIRST_ONLY },
};

for (const [title, options] of Object.entries(CASES))
  test.serial(`backlogs precede new messages, with ${title}`, async (t) => {
    const data = join(below, title);
    cpSync(`${written}-copy`, data, { recursive: true });
    const { node, mqtt, amqp, publishInTurn, ends } = await start(t, { ...options, data });
    t.teardown(() => node.dispose());
    const before = await ends();
    await publishInTurn(numbers(MESSAGES, MESSAGES));
    const inOthers = (all: number[][]): number[][] => all.map((topic) => topic.slice(1));
    if (options.flags === FIRST_ONLY) t.deepEqual(inOthers(await ends()), inOthers(before));

    const expected = numbers(0, 2 * MESSAGES);
    const { channel } = await open(t, amqp);
    for (const name of RECEIVERS) {
      const wire = await Wire.connect(mqtt, persistent(name));
      t.deepEqual(
        await wire.take(expected.length),
        expected.map((body) => `relay=${body}`),
      );
      await wire.expectNothing();
      const messages = await (await subscribe(channel, name)).take(expected.length);
      t.deepEqual(
        messages.map(({ content }) => String(content)),
        expected,
      );
    }
  });
