/** The undo of a deletion whose name was taken checks that its copy fits, and then needs neither its client nor its node. */
import test from 'ava';
import { FreeSpace } from '../../../src/core/log/free-space.ts';
import { MIB } from '../../../src/model/limits.ts';
import { type TopicUndo, undoEntry } from '../../../src/model/operations/undo.ts';
import { SimulatedCluster } from '../../../src/testing/simulation/cluster.ts';
import { fillDisks } from '../../../src/testing/simulation/faults.ts';
import type { SimulatedNode } from '../../../src/testing/simulation/node.ts';
import { Run } from '../cluster/run.ts';
import { Broker } from '../queues/broker.ts';

function* replaced(cluster: SimulatedCluster) {
  while (cluster.problems.length > 0) yield* cluster.sleep(200);
  const [client, broker] = [cluster.client('operator'), new Broker(new Run(cluster))];
  const kept = yield* broker.createTopic('orders', {}, 12);
  const values = yield* broker.publish(kept, 10);
  yield* cluster.call(client, { call: 'deleteTopic', name: 'orders', undo: 'oops' });
  const newer = yield* broker.createTopic('orders', {}, 2);
  values.push(...(yield* broker.publish(newer, 200)));
  function* stored() {
    const found: string[] = [];
    for (const index of kept.partitions.keys())
      found.push(...(yield* broker.messagesOf(kept, index)).map(({ value }) => String(Buffer.from(value ?? []))));
    return found.sort();
  }
  return { client, values, stored };
}

const APPLY = { call: 'undo', action: 'apply', id: 'oops' } as const;

test('the controller finishes an undo whose node is lost, and a full disk does not give its entry up', (t) => {
  const cluster = new SimulatedCluster({ seed: 1 });
  function* script() {
    const { client, values, stored } = yield* replaced(cluster);
    const entryOn = ({ metadata }: SimulatedNode) =>
      metadata && (undoEntry(metadata.documents, 'oops') as TopicUndo | undefined);
    cluster.spawn(cluster.pipeline(client, [APPLY]));
    while (!cluster.nodes.every((node) => entryOn(node)?.isApplying)) yield* cluster.sleep(1);
    const driver = cluster.nodes.find((node) => node.id === entryOn(node)?.merge?.node) ?? t.fail();
    const makeRoom = fillDisks(cluster);
    client.leave(false);
    driver.crash('power');
    yield* cluster.sleep(30_000);
    makeRoom();
    while (cluster.nodes.some((node) => node !== driver && entryOn(node))) yield* cluster.sleep(100);
    cluster.start(driver);
    t.deepEqual(yield* stored(), values.sort());
  }
  cluster.runUntil(cluster.spawn(script()), 300_000, 'the script');
  t.deepEqual(cluster.violations, []);
});

test('an undo whose copy would not fit is refused before it begins', (t) => {
  const cluster = new SimulatedCluster({ seed: 1, standalone: true });
  function* script() {
    const { client, values, stored } = yield* replaced(cluster);
    // A disk that really had so little room would give the entry up with the next write.
    const space = FreeSpace.of(cluster.nodes[0]?.inits[0]?.metadata ?? t.fail());
    Object.defineProperty(space, 'roomBytes', { get: () => 1_000, set() {}, configurable: true });
    t.deepEqual(yield* cluster.pipeline(client, [{ ...APPLY, validateOnly: true }, APPLY]), [null, null]);
    const { entries } = yield* cluster.call(client, { call: 'undo', action: 'list' });
    t.like(entries, [{ id: 'oops', isApplying: undefined }]);
    Object.defineProperty(space, 'roomBytes', { value: 100_000, writable: true });
    yield* cluster.call(client, APPLY);
    t.deepEqual(yield* stored(), values.sort());
  }
  cluster.runUntil(cluster.spawn(script()), 300_000, 'the script');
});

test('every node refuses a deletion that one full disk would give up at once', (t) => {
  const cluster = new SimulatedCluster({ seed: 1 });
  function* script() {
    while (cluster.problems.length > 0) yield* cluster.sleep(200);
    const broker = new Broker(new Run(cluster));
    yield* broker.publish(yield* broker.createTopic('orders'), 10);
    const disk = cluster.world.disk(cluster.nodes[2]?.name ?? '');
    disk.resize(disk.usedBytes + 64 * MIB);
    yield* cluster.sleep(15_000);
    for (const node of cluster.nodes) {
      const client = cluster.client(`operator-${node.id}`, node);
      const request = { call: 'deleteTopic', name: 'orders', validateOnly: true } as const;
      const replies = yield* cluster.pipeline(client, [request, { ...request, final: true }]);
      t.deepEqual(replies.map(Boolean), [false, true], node.name);
    }
  }
  cluster.runUntil(cluster.spawn(script()), 300_000, 'the script');
});
