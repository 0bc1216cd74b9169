/** The work for a message with one receiver does not grow with the shards or the nodes. */
import test from 'ava';
import type { CounterName } from '../../runtime/ports.ts';
import { SimulatedCluster, type Task } from '../../src/testing/simulation/cluster.ts';
import { Run } from './cluster/run.ts';
import { LOADS, SENDERS, testCrossings } from './message-cost.ts';

const MESSAGES = 100;
/** The delivery and the publisher's acknowledgement. A real socket takes them at once, but a simulated one with a message. */
const SOCKET_WRITES = 2;

for (const { name, workload, connect } of LOADS)
  for (const shards of [1, 4, 16])
    test(`${name} reaches only the actors that need it, on ${shards} shards`, (t) => {
      const { settings = {}, listeners = [] } = workload;
      const cluster = new SimulatedCluster({ seed: 1, standalone: true, shards: () => shards, settings, listeners });
      const run = new Run(cluster);
      const node = cluster.pick(cluster.nodes);
      const counted: CounterName[] = ['queue_records_matched', 'queue_records_decoded', 'actor_messages'];
      const costs = counted.map(() => 0);

      function* measure(): Task {
        const send = yield* connect(run);
        for (let pair = 0; pair < SENDERS; pair++) {
          yield* send(pair);
          const before = counted.map((counter) => node.total(counter));
          for (let sent = 0; sent < MESSAGES; sent++) yield* send(pair);
          for (const [index, counter] of counted.entries())
            costs[index] = Math.max(
              costs[index] as number,
              (node.total(counter) - (before[index] as number)) / MESSAGES,
            );
        }
      }
      cluster.runUntil(cluster.spawn(measure()), 120_000, 'the messages');
      const [matched, decoded, handled] = costs as [number, number, number];
      const actorMessages = handled - SOCKET_WRITES;
      t.log({ matched, decoded, actorMessages });
      t.deepEqual(cluster.violations, []);
      t.true(matched >= 1 && matched <= 3, `matched ${matched} times`);
      t.true(decoded <= (shards === 1 ? 0 : 2), `decoded ${decoded} times`);
      t.true(actorMessages <= (shards === 1 ? 10 : 14), `${actorMessages} actor messages`);
    });

testCrossings(3, 4);
testCrossings(9, 1);
