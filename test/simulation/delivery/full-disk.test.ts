/** On a full disk, the broker's own topics give up the records that their queues have consumed. */
import test from 'ava';
import { VHOST_TOPIC_MARK } from '../../../src/model/amqp/mapping.ts';
import { KIB, MIB } from '../../../src/model/limits.ts';
import { DEFAULT_TOPIC_MARK } from '../../../src/model/mqtt/mapping.ts';
import { RELOCATION_LOG } from '../../../src/model/queues/queue.ts';
import type { TopicSettings } from '../../../src/model/topics/topic.ts';
import { QueueNode, valuesOf } from '../../support/delivery/queue-node.ts';
import { outcomeOf, Scenario } from '../../support/replication/scenario.ts';
import { HOST } from '../address.ts';

const PRESET = { keepUnconsumed: true, retentionMs: 3_600_000, segmentBytes: 2 * MIB };
const AMQP = { amqpExchange: VHOST_TOPIC_MARK, amqpVhost: '/' };
const VALUES = Array.from({ length: 36 }, (_, index) => String(index).padEnd(200 * KIB));

function fill(settings: Partial<TopicSettings>) {
  const node = new QueueNode({ freeBytesMin: 20 * MIB, freeRatioMin: 0 });
  const topic = node.createTopic('backlog', { ...PRESET, ...settings });
  const queue = node.declare('indexed', topic);
  for (const value of VALUES) node.publish(topic, [value]);
  node.wait(15_000);
  const disk = node.world.disk(HOST);
  disk.resize(disk.usedBytes + 19 * MIB);
  node.wait(10_000);
  return { node, topic, queue };
}

for (const [protocol, settings] of Object.entries({ AMQP, MQTT: { mqttPrefix: DEFAULT_TOPIC_MARK } }))
  test(`writes resume within seconds after an ${protocol} backlog is consumed`, (t) => {
    const { node, topic, queue } = fill(settings);
    t.deepEqual(node.publish(topic, ['refused']), ['DISK_FULL']);
    t.like(node.describeLog(RELOCATION_LOG), { end: 0 }, 'a dense backlog is not copied');
    t.is(node.drain(queue).length, VALUES.length);
    node.wait(7_000);
    t.deepEqual(node.publish(topic, ['accepted']), [VALUES.length]);
  });

test('a forgotten message survives, and does not keep the disk full', (t) => {
  const { node, topic, queue } = fill(AMQP);
  const forgotten = node.acquire(queue, { messagesMax: 1 });
  node.drain(queue);
  node.settle(queue, forgotten, 'release');
  node.wait(10_000);
  t.deepEqual(node.publish(topic, ['accepted']), [VALUES.length]);
  t.deepEqual(
    valuesOf(node.drain(queue)).map((value) => value.trim()),
    ['0', 'accepted'],
  );
});

for (const [which, settings] of Object.entries({
  "a user's topic": {},
  'a topic with a raised retention': { ...AMQP, retentionMs: 2 * PRESET.retentionMs },
}))
  test(`${which} keeps its consumed records`, (t) => {
    const { node, topic, queue } = fill(settings);
    node.drain(queue);
    node.wait(10_000);
    t.like(node.describeLog(topic.partitions[0]), { begin: 0 });
  });

for (const full of [[3], [2, 3], [1, 2, 3]])
  test(`a cluster frees consumed records if ${full.length} of its 3 disks are full`, (t) => {
    const scenario = new Scenario({ ...PRESET, ...AMQP }, 1, { settings: { 'disk.freeBytesMin': 20 * MIB } });
    for (const _ of VALUES) scenario.append(['key'], { size: 200 * KIB });
    scenario.wait(11_000);
    for (const node of full) scenario.disk(node).resize(scenario.disk(node).usedBytes + 19 * MIB);
    scenario.until(() => scenario.log.filter((line) => line.includes('has room again')).length >= full.length);
    scenario.heal();
    t.is(outcomeOf(scenario.ask(scenario.leader, scenario.batch(['accepted']))), 'appended');
  });
