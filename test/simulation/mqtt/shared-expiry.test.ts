/** A message of a shared subscription expires after it was sent to a member whose connection then broke. */
import test from 'ava';
import { coordinatorOfScope } from '../../../src/model/queues/queue.ts';
import { SimulatedCluster, type Task } from '../../../src/testing/simulation/cluster.ts';
import { Run } from '../cluster/run.ts';
import { Link } from './client.ts';
import { mqtt } from './workload.ts';

const FILTER = '$share/workers/jobs';

interface Scene {
  readonly cluster: SimulatedCluster;
  /** Connects a member, which acknowledges nothing, and waits for its messages. */
  join(clientId: string, clean?: boolean): Task<Link>;
}

/** Returns what the members receive once `sent`, which the member `first` has had, and `unsent` have both expired. */
function afterExpiry(qos: 1 | 2, script: (scene: Scene) => Task<unknown>): string[] {
  const { settings = {}, listeners = [] } = mqtt;
  const cluster = new SimulatedCluster({ seed: 1, standalone: true, settings, listeners });
  const run = new Run(cluster);
  const received: string[] = [];

  function* join(clientId: string, clean = false): Task<Link> {
    const hello = { clientId, clean, properties: { sessionExpiryInterval: 600 } };
    const link = yield* run.retry(function* () {
      const attempt = new Link(run, hello, (packet) => {
        if (packet.cmd === 'publish')
          received.push(`${clientId}: ${packet.payload} qos=${packet.qos} dup=${packet.dup}`);
      });
      return (yield* attempt.accepted()) ? attempt : null;
    });
    if (!link.sessionPresent) yield* link.subscribe(FILTER, qos);
    yield* cluster.sleep(500);
    return link;
  }

  function* main(): Task {
    // This member keeps the group in existence, whatever becomes of the first.
    (yield* join('other')).connection.close();
    const first = yield* join('first');
    const publisher = new Link(run, { clientId: 'publisher' }, () => undefined);
    yield* publisher.accepted();
    for (const [index, payload] of ['sent', 'unsent'].entries()) {
      const message = { topic: 'jobs', payload, properties: { messageExpiryInterval: 3 } };
      publisher.send({ cmd: 'publish', ...message, qos, retain: false, dup: false, messageId: index + 1 });
      yield* cluster.sleep(500);
      first.connection.close();
      yield* cluster.sleep(500);
    }
    yield* cluster.sleep(5_000);
    yield* script({ cluster, join });
  }
  cluster.runUntil(cluster.spawn(main()), 120_000, 'the script');
  return [...received, ...cluster.violations];
}

const [SENT, RESENT] = ['first: sent qos=1 dup=false', 'first: sent qos=1 dup=true'];

for (const qos of [1, 2] as const)
  test(`QoS ${qos}: the member gets it again each time that it resumes its session [MQTT-4.4.0-1]`, (t) => {
    const received = afterExpiry(qos, function* ({ join }) {
      (yield* join('first')).connection.close();
      yield* join('first');
    });
    t.deepEqual(received, [SENT, RESENT, RESENT]);
  });

test('another member does not get it [MQTT-3.3.2-5]', (t) => {
  t.deepEqual(
    afterExpiry(1, ({ join }) => join('other')),
    [SENT],
  );
});

test('a new session of the same client does not get it [MQTT-3.3.2-5]', (t) => {
  t.deepEqual(
    afterExpiry(1, ({ join }) => join('first', true)),
    [SENT],
  );
});

test("the member gets it again after a crash of the group's coordinator", (t) => {
  const received = afterExpiry(1, function* ({ cluster, join }) {
    for (const { router } of cluster.pick(cluster.nodes).shards)
      router.cells.get(`queue-coordinator/${coordinatorOfScope(FILTER)}`)?.crashed(new Error('injected'), 'injected');
    yield* cluster.sleep(3_000);
    yield* join('first');
  });
  t.deepEqual(received, [SENT, RESENT]);
});
