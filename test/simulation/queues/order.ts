/**
 * Publishes to random partitions of an ordered topic, through random nodes, while the topic gains partitions. Checks in
 * the queues of three coordinators that a confirmed message precedes every message that was published after the confirm.
 */
import { id } from '../../../src/model/ids.ts';
import type { Topic } from '../../../src/model/topics/topic.ts';
import type { Task } from '../../../src/testing/simulation/cluster.ts';
import type { Broker } from './broker.ts';

/** Both times count the events of the history. */
interface Publish {
  readonly partition: number;
  readonly sentAt: number;
  confirmedAt: number;
}

const PUBLISHERS = 4;
const PARTITIONS_MAX = 4;
const UNCONFIRMED = Number.POSITIVE_INFINITY;

export function* orderWorkload(broker: Broker, topic: Topic): Task {
  const { cluster, run } = broker;
  const queues = ['first', 'second', 'third'].map((name) => ({ name }));
  for (const queue of queues) {
    yield* broker.call({ call: 'declareQueue', queue });
    yield* broker.call({ call: 'bind', queue, topic: topic.id });
  }
  const history: Publish[] = [];
  let events = 0;
  let partitions = 1;

  function* widen(): Task {
    const client = cluster.client('widener');
    while (partitions < PARTITIONS_MAX) {
      yield* cluster.sleep(0, 1_500 * partitions);
      // The publishers try the new partition at once, so that some nodes use it before others know of it.
      const request = { call: 'alterTopic', name: topic.name, partitions: ++partitions, settings: {} } as const;
      const [reply] = yield* cluster.pipeline(client, [request]);
      if (!reply) yield* cluster.reconnect(client);
    }
    client.leave(false);
  }

  function* publish(): Task {
    while (!run.stopping) {
      const entry = { partition: run.random.below(partitions), sentAt: events++, confirmedAt: UNCONFIRMED };
      const value = Buffer.from(String(history.push(entry) - 1));
      const confirmed = yield* broker.send([
        { topic: topic.id, partition: id(entry.partition), key: null, value, headers: [] },
      ]);
      if (confirmed.length > 0) entry.confirmedAt = events++;
      if (run.random.chance(0.3)) yield* cluster.sleep(0, 1_500);
    }
  }

  yield* run.all([widen(), ...Array.from({ length: PUBLISHERS }, publish)]);
  for (const queue of queues) {
    const contents = yield* broker.contentsOf(queue);
    const lost = history.findIndex(({ confirmedAt }, index) => confirmedAt < UNCONFIRMED && !contents.has(`${index}`));
    run.check(lost < 0, `${queue.name} lacks message ${lost}`);
    let latest: Publish | undefined;
    for (const [value, { headers }] of contents) {
      const entry = history[Number(value)] as Publish;
      run.check(headers.length === 0, `message ${value} was delivered with its topic sequence number`);
      if (latest !== undefined && entry.confirmedAt < latest.sentAt)
        cluster.violate(
          `${queue.name}: message ${history.indexOf(latest)} of partition ${latest.partition} overtook ${value} of partition ${entry.partition}`,
        );
      if (latest === undefined || entry.sentAt > latest.sentAt) latest = entry;
    }
  }
  const spread = history.filter(({ partition, confirmedAt }) => partition > 0 && confirmedAt < UNCONFIRMED);
  run.mark('queues: order across partitions', spread.length);
}
