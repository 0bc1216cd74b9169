/** A mirror whose source is behind a thin link, in simulated time. */
import test from 'ava';
import { SimulatedNetwork } from '../../../runtime/simulated/network.ts';
import type { Clock } from '../../../src/client/ports.ts';
import { KIB, MIB } from '../../../src/model/limits.ts';
import { SimulatedCluster, type Task } from '../../../src/testing/simulation/cluster.ts';
import { SlowLink } from '../client-links/slow-link.ts';
import { Run } from '../cluster/run.ts';
import { Broker } from '../queues/broker.ts';
import { KAFKA_PORT } from '../transactions/client.ts';
import { FROM, mirrorCommand, startSource } from './source.ts';

test('a mirror copies batches of 1 MiB once over 128 kbit/s, reports a silent link, and resumes', (t) => {
  const cluster = new SimulatedCluster({ seed: 1, standalone: true, shards: () => 1 });
  const run = new Run(cluster);
  const link = new SlowLink(16_000, 60);
  const clock = { after: (ms, then) => cluster.world.clock.after(ms, then).cancel } as Clock;
  const { connect } = SimulatedNetwork.prototype;
  SimulatedNetwork.prototype.connect = function (host, port, handlers, done) {
    const flow = { chunks: [], deliver: (piece: Uint8Array) => handlers.data(piece) };
    const data = (chunk: Uint8Array) => link.down.send(clock, flow, chunk);
    const closed = (reason: string) => {
      link.down.drop(flow);
      handlers.closed(reason);
    };
    connect.call(this, host, port, port === KAFKA_PORT ? { data, closed } : handlers, done);
  };
  const status = () => mirrorCommand(run, 'status', {});
  function* steps(): Task {
    const source = new Broker(run, startSource(run));
    const { id: topic } = yield* source.ensureTopic('events');
    const store = () => source.send([{ topic, key: Buffer.of(1), value: Buffer.alloc(MIB - KIB), headers: [] }]);
    for (let count = 0; count < 3; count++) yield* store();
    yield* mirrorCommand(run, 'create', { from: FROM });
    do {
      yield* cluster.sleep(10_000);
      t.deepEqual((yield* status()).problems, []);
    } while ((yield* status()).lagRecords !== 0);
    t.log(link.bytes / (3 * MIB));
    t.true(link.bytes > 3 * MIB && link.bytes < 1.3 * 3 * MIB);

    yield* store();
    yield* cluster.sleep(10_000);
    link.isSilent = true;
    yield* cluster.sleep(20_000);
    t.regex(JSON.stringify((yield* status()).problems), /did not respond in time/);
    link.isSilent = false;
    // After an error, a mirror also fetches its last batch again, to check that the source has not diverged.
    yield* cluster.sleep(160_000);
    const { problems, lagRecords } = yield* status();
    t.deepEqual([problems, lagRecords], [[], 0]);
  }
  cluster.runUntil(() => cluster.problems.length === 0, 60_000, 'the node');
  cluster.runUntil(cluster.spawn(steps()), 600_000, 'the steps');
  t.deepEqual(cluster.violations, []);
});
