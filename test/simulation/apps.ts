/**
 * The apps workload. One app writes until it is refused, deletes its records and starts again. Another stays below its
 * limit and is never refused. Neither loses an acknowledged message. A third client schedules messages under a produce quota,
 * and a fourth fills its share of a budget.
 */
import { catalogAddress } from '../../actors/catalog/contract.ts';
import { leaderAddress } from '../../actors/messaging/leaders.ts';
import { type PartitionResponse, partitionAddress } from '../../actors/partition/contract.ts';
import type { Address, Message } from '../../runtime/actor.ts';
import { appsIn, markWrites } from '../../src/admin/apps/storage.ts';
import { APP_DOCUMENTS, type AppRecord, appKey } from '../../src/model/budgets/app.ts';
import type { AppUsage } from '../../src/model/budgets/app-storage.ts';
import { id } from '../../src/model/ids.ts';
import { KIB, MIB } from '../../src/model/limits.ts';
import type { DocumentWrite } from '../../src/model/metadata/documents.ts';
import type { Topic } from '../../src/model/topics/topic.ts';
import type { SimulatedClient } from '../../src/testing/simulation/client.ts';
import type { Task } from '../../src/testing/simulation/cluster.ts';
import type { SimulatedNode } from '../../src/testing/simulation/node.ts';
import { RECOVERY_MS_MAX, type Run } from './cluster/run.ts';
import type { ClusterWorkload } from './cluster/workload.ts';
import { Broker } from './queues/broker.ts';
import { fillShare, SHARES } from './shares.ts';
import { batchOf } from './workload.ts';

const LIMITS = { noisy: 4 * KIB, quiet: MIB };
/** For each of up to five nodes, a message then takes less than the longest throttle time. */
const RATE = 2 * KIB;
const CATALOG_LOAD_MS = 1_000;

export const apps: ClusterWorkload = {
  name: 'apps',
  actors: /^(monitor|metadata-cache|partition|scheduler|queue-coordinator)\//,
  crashPoints: {},
  marks: [
    'apps: refusal at the limit',
    'apps: write after a deletion',
    'apps: message kept',
    'apps: rate kept',
    'apps: share full',
    'apps: share free again',
  ],
  shares: SHARES,
  *start(run) {
    const broker = new Broker(run);
    const noisy = new Writer(broker, yield* broker.createTopic('noisy.events', {}, 3));
    const quiet = new Writer(broker, yield* broker.createTopic('quiet.events'));
    const paced = yield* broker.createTopic('paced');
    // Puts a queue coordinator among the actors that a measurement asks.
    yield* broker.call({ call: 'declareQueue', queue: { name: 'quiet.work' } });
    const records = Object.entries(LIMITS).map(([name, storedBytesMax]) => {
      const record: AppRecord = {
        name,
        state: 'ready',
        vhostTopic: `amqp.${name}`,
        partitionsMax: null,
        storedBytesMax,
      };
      return { key: appKey(name), json: JSON.stringify(record) };
    });
    writeApps(run.pickNode(), records);
    run.cluster.spawn(enforceLimits(run));
    return {
      'noisy app': fillAndFree(run, noisy),
      'quiet app': stayBelowLimit(run, quiet),
      'paced client': keepRate(run, paced),
      'greedy user': fillShare(run),
    };
  },
};

function writeApps(node: SimulatedNode, writes: readonly DocumentWrite[]): void {
  if (writes.length > 0)
    node.ask(
      catalogAddress(node.id),
      { type: 'writeDocuments', request: 0, namespace: APP_DOCUMENTS, writes },
      () => {},
    );
}

/** Stands for the timer of the admin server, which simulated nodes lack. A deposed controller measures too. */
function* enforceLimits({ cluster }: Run): Task {
  for (; ; yield* cluster.sleep(1_000))
    for (const node of cluster.nodes.filter((one) => cluster.standalone || one.gauge('cluster_controller') > 0)) {
      const known = appsIn(node.metadata?.documents.list(APP_DOCUMENTS) ?? []);
      const monitor: Address = { node: node.id, name: 'monitor/0.app-limits', incarnation: 0 };
      const message = { type: 'monitor', query: { kind: 'appUsage', names: [...known.keys()], reclaims: true } };
      node.ask(monitor, message, (response) => {
        const { result } = response as Message & { result?: AppUsage[] };
        cluster.trace(`${node.name} has measured ${JSON.stringify(response)}`);
        if (result === undefined) return;
        for (const [index, app] of [...known.values()].entries())
          cluster.world.clock.soon(() => writeApps(node, markWrites(app, result[index] as AppUsage)));
      });
    }
}

function* fillAndFree(run: Run, writer: Writer): Task {
  for (let isLast = false; !isLast; ) {
    isLast = run.stopping;
    yield* eventually(run, 'the full app is not refused', function* () {
      return (yield* writer.write()) === 'refused';
    });
    run.mark('apps: refusal at the limit');
    yield* writer.check();
    yield* eventually(run, 'the emptied app is still refused', function* () {
      yield* writer.deleteAll();
      return (yield* writer.write()) === 'stored';
    });
    run.mark('apps: write after a deletion');
  }
}

function* stayBelowLimit(run: Run, writer: Writer): Task {
  for (; !run.stopping; yield* run.cluster.sleep(100, 400))
    run.check((yield* writer.write()) !== 'refused', 'an app below its limit was refused');
  yield* writer.check();
}

/**
 * A node's catalog counts the usage in memory, once it has loaded the quota. The check therefore starts again with each
 * connection, and while a catalog is restarting.
 */
function* keepRate(run: Run, { id: topic }: Topic): Task {
  const { cluster } = run;
  const client = cluster.client('paced');
  const change = { client: 'paced', produceRate: RATE };
  const batch = batchOf(['delayed ~400'], run.now);
  const request = { call: 'schedule', topic, partition: id<never>(0), batch, times: [1], relative: true } as const;
  const hasQuota = (node: SimulatedNode): boolean => node.metadata?.quotas.get('paced') !== undefined;
  const catalogs = () => cluster.nodes.map(({ shards }) => shards[0]?.router.cells.get('catalog')?.context ?? null);
  for (let since = run.now, bytes = 0, counting = catalogs(), restartedAt = 0; !run.stopping; ) {
    if (!cluster.nodes.some(hasQuota)) {
      const node = run.pickNode();
      node.ask(catalogAddress(node.id), { type: 'alterQuota', request: 0, change, validateOnly: false }, () => {});
    }
    const [reply] = yield* cluster.pipeline(client, [request]);
    bytes += batch.length;
    if (!reply) yield* cluster.reconnect(client);
    if (catalogs().some((catalog, index) => catalog === null || catalog !== counting[index])) restartedAt = run.now;
    counting = catalogs();
    if (!reply || run.now - restartedAt < CATALOG_LOAD_MS || !cluster.nodes.every(hasQuota))
      [since, bytes] = [run.now, 0];
    run.check(bytes <= RATE * (1 + (1.5 * (run.now - since)) / 1_000), 'delayed messages exceed the produce quota');
    if (bytes > RATE) run.mark('apps: rate kept');
    yield* cluster.sleep(5, 20);
  }
}

function* eventually(run: Run, violation: string, attempt: () => Task<boolean>): Task {
  for (let since = run.now; !(yield* attempt()); yield* run.cluster.sleep(50, 300)) {
    if (!run.stopping) since = run.now;
    run.check(run.now - since < RECOVERY_MS_MAX, violation);
  }
}

class Writer {
  readonly #broker: Broker;
  readonly #topic: Topic;
  readonly #client: SimulatedClient;
  /** The keys of the acknowledged messages that have not been read back. */
  readonly #unchecked = new Set<string>();
  #sent = 0;

  constructor(broker: Broker, topic: Topic) {
    this.#broker = broker;
    this.#topic = topic;
    this.#client = broker.cluster.client(topic.name);
  }

  *write(): Task<'stored' | 'refused' | 'unknown'> {
    const { cluster, run } = this.#broker;
    const key = `${this.#sent++} ~400`;
    const partition = run.random.below(this.#topic.partitions.length);
    const { parts } = yield* cluster.call(this.#client, {
      call: 'produce',
      acks: 'all',
      timeoutMs: 2_500,
      parts: [{ topic: this.#topic.id, partition: id(partition), batch: batchOf([key], run.now) }],
    });
    for (const part of parts) if ('fault' in part) return part.fault.code === 'QUEUE_FULL' ? 'refused' : 'unknown';
    this.#unchecked.add(key);
    return 'stored';
  }

  *check(): Task {
    yield* eventually(this.#broker.run, `${this.#topic.name} lacks acknowledged messages`, () => this.#readBack());
  }

  /** Tries once to delete all records. Call {@link Writer.check} first. */
  *deleteAll(): Task {
    const { cluster, run } = this.#broker;
    const [node, sent] = [run.pickNode(), this.#sent];
    if (node.metadata === undefined) return;
    for (const log of this.#topic.partitions) {
      const leader = leaderAddress(node.metadata, log, partitionAddress);
      node.ask(leader, { type: 'describe', request: 0 }, (untyped) => {
        const response = untyped as PartitionResponse;
        // A late response may include a message that has not been checked.
        if (response.type === 'described' && this.#sent === sent)
          cluster.world.clock.soon(() =>
            node.ask(leader, { type: 'trim', request: 0, offset: response.end }, () => {}),
          );
      });
    }
    yield* cluster.sleep(200);
  }

  *#readBack(): Task<boolean> {
    for (let partition = 0; partition < this.#topic.partitions.length && this.#unchecked.size > 0; partition++)
      for (const { key } of yield* this.#broker.messagesOf(this.#topic, partition))
        if (this.#unchecked.delete(Buffer.from(key ?? []).toString())) this.#broker.run.mark('apps: message kept');
    return this.#unchecked.size === 0;
  }
}
