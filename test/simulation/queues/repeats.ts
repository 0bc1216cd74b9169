/** Checks that each tick of a repeating message arrives exactly once, and each deduplication id once per topic. */
import { crc32c } from '../../../src/client/checksum.ts';
import { id, type PartitionIndex } from '../../../src/model/ids.ts';
import { REPEAT_HEADER } from '../../../src/model/queues/repeat.ts';
import type { Topic } from '../../../src/model/topics/topic.ts';
import { BatchBuilder } from '../../../src/records/batch-builder.ts';
import { headerNumber } from '../../../src/records/properties.ts';
import type { Task } from '../../../src/testing/simulation/cluster.ts';
import { type Broker, textOf } from './broker.ts';

const HOUR_MS = 3_600_000;

function batchOf(values: readonly string[]): Uint8Array {
  const builder = new BatchBuilder(0);
  for (const value of values) builder.add(0, null, value);
  return builder.finish(crc32c);
}

/** Replaces the message again and again, which must neither repeat nor skip a tick. A stall makes the simulation time out. */
export function* repeatWorkload(broker: Broker, topic: Topic): Task {
  const { cluster, run } = broker;
  const { clock, random } = cluster.world;
  const client = cluster.client('repeats');
  const timing = random.chance(0.5) ? { everyMs: 1_000 } : { cron: '* * * * * *', timeZone: 'Asia/Kolkata' };
  do {
    const request = { call: 'repeat', topic: topic.id, name: 'tick', ...timing, catchUpMs: HOUR_MS } as const;
    yield* cluster.call(client, { ...request, batch: batchOf(['tick']) });
    yield* cluster.sleep(500, 4_000);
  } while (!run.stopping);
  for (const end = clock.now(); ; yield* cluster.sleep(500)) {
    const ticks = (yield* broker.messagesOf(topic)).map(
      ({ headers }) => headerNumber(headers, REPEAT_HEADER.tick) ?? 0,
    );
    const [first = 0] = ticks;
    const wrong = ticks.findIndex((tick, index) => tick !== first + 1_000 * index || tick > clock.now());
    if (wrong >= 0) return cluster.violate(`tick ${ticks[wrong]} is early, or does not follow ${ticks[wrong - 1]}`);
    if ((ticks.at(-1) ?? 0) < end) continue;
    yield* cluster.pipeline(client, [{ call: 'removeRepeat', topic: topic.id, name: 'tick' }]);
    return run.mark('queues: repeated tick', ticks.length);
  }
}

/** Sends ids to random partitions of a topic with two. Retries after lost responses must not turn into duplicates. */
export function* deduplicationWorkload(broker: Broker, topic: Topic): Task {
  const { cluster, run } = broker;
  const { random } = cluster.world;
  const client = cluster.client('deduplication');
  const sent = new Set<string>();
  for (let round = 0; !run.stopping; round++) {
    const values = Array.from({ length: 3 }, () => `id-${random.below(2 * round + 2)}`);
    const { duplicates = [] } = yield* cluster.call(client, {
      call: 'schedule',
      topic: topic.id,
      partition: id<PartitionIndex>(random.below(2)),
      batch: batchOf(values),
      times: values.map(() => (random.chance(0.8) ? 0 : random.below(1_000))),
      relative: true,
      token: `round-${round}`,
      ids: values.map((value) => ({ id: value, windowMs: HOUR_MS })),
    });
    for (const [index, value] of values.entries()) {
      if (duplicates[index] !== sent.has(value))
        cluster.violate(`${value} was reported as duplicate: ${duplicates[index]}`);
      if (sent.has(value)) run.mark('queues: duplicate dropped', 1);
      sent.add(value);
    }
    yield* cluster.sleep(0, 600);
  }
  for (; ; yield* cluster.sleep(500)) {
    const arrived = [...(yield* broker.messagesOf(topic, 0)), ...(yield* broker.messagesOf(topic, 1))].map(textOf);
    if (new Set(arrived).size < arrived.length) return cluster.violate(`${topic.name} holds an id twice`);
    if (arrived.length === sent.size) return;
  }
}
