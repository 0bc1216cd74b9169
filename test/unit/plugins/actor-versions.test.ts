/** Nodes with different versions of keyed actors divide the partitions, in seeded histories of deployments and failures. */
import test from 'ava';
import type { LedPartition } from '../../../actors/plugins/contract.ts';
import type { Message } from '../../../runtime/actor.ts';
import { SeededRandom } from '../../../runtime/simulated/random.ts';
import { ACTOR_CODE, type NodeCode } from '../../../src/model/components/actor-code.ts';
import { actorTopicsOf } from '../../../src/model/components/keyed-actors.ts';
import { ok } from '../../../src/model/faults.ts';
import { id, type NodeId } from '../../../src/model/ids.ts';
import { Broker } from '../../../src/plugins/broker.ts';
import type { KeyedTools } from '../../../src/plugins/keyed/tools.ts';
import { Versions } from '../../../src/plugins/keyed/versions.ts';
import { MemoryBroker } from '../../../src/testing/plugin-broker.ts';
import { seedsUpTo } from '../../support/seeds.ts';

const TOPICS = actorTopicsOf('bank');

interface Node {
  readonly broker: Broker;
  readonly version: number;
  /** Absent while the plugin is down. */
  readonly versions: Versions | undefined;
  chosen: readonly LedPartition[];
}

class Cluster {
  now = 0;
  readonly memory = new MemoryBroker(6, () => 0);
  readonly topic = this.memory.topic(TOPICS.state);
  readonly partitions = this.topic.partitions.map(
    (log, index): LedPartition => ({ id: log, index: id(index), topic: this.topic }),
  );
  /** The live ones. */
  readonly nodes = new Map<number, Node>();
  /** Moves the leaders. */
  rotation = 0;

  /** Its report keeps the node's previous code until {@link settle}. */
  async start(node: number, version: number, isDown = false): Promise<void> {
    const broker = new Broker(node as NodeId, async (to, message) => {
      if (message.type === 'liveNodes') return answer([...this.nodes.keys()]);
      if (message.type === 'ledPartitions') return answer(this.#ledBy((message as never as { ledBy: [] }).ledBy));
      return this.memory.ask(to, message);
    });
    const [plan, clock] = [{ group: 'plugin.bank' }, { monotonic: () => this.now }];
    const versions = new Versions({ broker, clock, plan, name: 'bank', version, topics: TOPICS } as KeyedTools);
    const starts = !isDown && (await Promise.allSettled([versions.check()]))[0].status === 'fulfilled';
    this.nodes.set(node, { broker, version, versions: starts ? versions : undefined, chosen: [] });
    await this.leadersChanged();
  }

  async leadersChanged(): Promise<void> {
    for (const node of this.nodes.values()) await this.#choose(node);
  }

  async settle(): Promise<void> {
    for (const [node, { broker, version, versions }] of this.nodes) {
      const code: NodeCode = { bank: { version, ...(versions === undefined && { isDown: true }) } };
      await broker.writeDocuments(ACTOR_CODE, [{ key: String(node), json: JSON.stringify(code) }]);
    }
    this.now += 1_000;
    for (const node of this.nodes.values()) if (await node.versions?.poll()) await this.#choose(node);
  }

  ownersOf(partition: LedPartition): Node[] {
    return [...this.nodes.values()].filter(({ chosen }) => chosen.includes(partition));
  }

  versionsOf(node: number): Versions {
    return this.nodes.get(node)?.versions as Versions;
  }

  async #choose(node: Node): Promise<void> {
    node.chosen = (await node.versions?.choose(this.#ledBy([node.broker.node]))) ?? [];
  }

  #ledBy(leaders: readonly number[]): LedPartition[] {
    const live = [...this.nodes.keys()];
    return this.partitions.filter(({ index }) => leaders.includes(live[(index + this.rotation) % live.length] ?? 0));
  }
}

const answer = (value: unknown): Message => ({ type: 'pluginResult', result: ok(value) }) as Message;

async function clusterOf(...versions: number[]): Promise<Cluster> {
  const cluster = new Cluster();
  for (const [index, version] of versions.entries()) await cluster.start(index + 1, version);
  await cluster.settle();
  return cluster;
}

test('each partition has one owner, with the oldest code that can read the state', async (t) => {
  let commits = 0;
  for (const seed of seedsUpTo(60)) {
    const random = new SeededRandom(seed);
    const cluster = await clusterOf(1, 1, 1);
    /** What each partition has committed. */
    const stored = cluster.partitions.map(() => 1);
    for (let step = 0; step < 40; step++) {
      const [where, node, event] = [`seed ${seed}, step ${step}`, 1 + random.below(4), random.below(10)];
      if (event < 5) await cluster.start(node, Math.max(1, Math.max(...stored) - 1 + random.below(5)), event === 0);
      else if (event < 7) cluster.nodes.delete(node);
      else cluster.rotation++;
      await cluster.leadersChanged();
      await cluster.settle();
      // Opening a partition raises a mark that a crash has left too low.
      for (const partition of cluster.partitions)
        await cluster.ownersOf(partition)[0]?.versions?.record(stored[partition.index] as number);
      await cluster.settle();

      const newest = Math.max(...stored);
      const able = [...cluster.nodes.values()].filter(({ versions, version }) => versions && version >= newest);
      const expected = able.length === 0 ? [] : [Math.min(...able.map(({ version }) => version))];
      for (const partition of cluster.partitions)
        t.deepEqual(
          cluster.ownersOf(partition).map(({ version }) => version),
          expected,
          where,
        );
      for (const { versions, version } of cluster.nodes.values())
        if (versions !== undefined) {
          t.is(versions.waiting !== undefined, version > (expected[0] ?? newest), where);
          t.is(versions.waits.length > 0, version < newest, where);
        }

      const partition = cluster.partitions[random.below(stored.length)] as LedPartition;
      const [owner] = cluster.ownersOf(partition);
      if (owner === undefined || random.below(2) === 0) continue;
      if (owner.version > newest) commits++;
      stored[partition.index] = owner.version;
      if (random.below(2) === 0) await owner.versions?.record(owner.version);
    }
  }
  t.true(commits > 60, `only ${commits} commits of a new version`);
});

test('old code is accepted until a newer state is committed, and again on another state topic', async (t) => {
  const cluster = await clusterOf(1, 2);
  await t.notThrowsAsync(cluster.versionsOf(1).check());
  await cluster.versionsOf(2).record(2);
  await t.throwsAsync(cluster.versionsOf(1).check(), { message: /state of version 2, which this code of version 1/ });
  Object.assign(cluster.topic, { id: cluster.topic.id + 1 });
  await t.notThrowsAsync(cluster.versionsOf(1).check());
});

test('a node that has waited for an hour is stalled', async (t) => {
  const cluster = await clusterOf(1, 1, 2);
  t.regex(String(cluster.versionsOf(3).waiting), /^version 2 takes effect .* nodes 1, 2 have version 1$/);
  t.deepEqual(cluster.versionsOf(3).waits, []);
  cluster.now += 3_600_000;
  t.like(cluster.versionsOf(3).waits, [{ isFailure: true }]);
});
