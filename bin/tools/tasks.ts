/**
 * The tasks of `npm run bench`, `test:long` and `generate`. Each runs Node once or several times. Those of `test:long`
 * run these tests:
 *
 * - `npm run test:long`: Every stage but `hosts` at full size, except the tests of the next five tasks
 * - `npm run test:long -- powercuts`: 500 simulated power failures, and a check that a removed fsync is detected
 * - `npm run test:long -- histories`: 2,500 seeded storage workloads, starting at `TEST_SEED`
 * - `npm run test:long -- heap`: 25 mixes of different kinds of state that each fill a node's 256 MiB, after which the
 *   node is killed
 * - `npm run test:long -- crashes`: 50 kills under load, a full disk and a failing disk
 * - `npm run test:long -- attacks`: Floods, slow clients and malformed input
 * - `npm run test:long -- connectors`: Every connector against its real server, during kills and outages
 * - `npm run test:long -- mirrors`: Failback between two clusters, and a move from Apache Kafka
 * - `npm run test:long -- remote`: Remote storage on SeaweedFS and Hadoop
 * - `npm run test:long -- shards`: The real-node tests of the protocols, jobs and the cluster, with four shards on each
 *   node
 * - `npm run test:long -- share`: Java share consumers, while each node is killed
 * - `npm run test:long -- rocketmq`: RocketMQ's Java and Go clients, while each node is killed. Needs Go, `unshare` and
 *   `ip`.
 * - `npm run test:long -- soak --minutes 60`: A mixed load, during which memory and descriptors must stay flat
 * - `npm run test:long -- soak --names --nodes 3 --minutes 40`: Things of every kind come and go under new names, and
 *   must leave nothing behind. Add a new kind to `test/support/aging/kinds.ts`, which a quick test shares.
 */

export interface Step {
  /** Node's arguments, relative to the project's root. */
  readonly args: readonly string[];
  readonly env?: Readonly<Record<string, string>>;
  /** A program without which the step is skipped. */
  readonly needs?: string;
}

export interface Family {
  /** What runs if no task is named. */
  readonly unnamed: readonly Step[];
  readonly named: Readonly<Record<string, readonly Step[]>>;
}

export const AVA = 'node_modules/ava/entrypoints/cli.js';

const node = (...args: string[]): Step[] => [{ args }];

const longTests = (patterns: readonly string[], timeout = '2h', env: Step['env'] = {}): Step[] => [
  {
    args: [AVA, '--timeout', timeout, '--concurrency', '1', ...patterns],
    env: { TEST_LONG: '1', ...env },
  },
];

const ON_MANY_SHARDS = [
  'test/cluster/**/*.test.ts',
  'test/{node,external,slow}/{amqp,cluster,cross-protocol,jobs,kafka,mqtt,rabbitmq,rocketmq}/**/*.test.ts',
];
const FOUR_SHARDS = { TEST_LONG: '0', TEST_SHARDS: '4' };

const generators = {
  api: node('bin/tools/response-schemas.ts'),
  settings: node('bin/tools/pages/generate.ts'),
  reference: node('bin/tools/api-reference/generate.ts'),
  manifest: [{ args: ['bin/tools/manifest.ts'], needs: 'helm' }],
};

export const FAMILIES: Readonly<Record<string, Family>> = {
  bench: {
    unnamed: node('test/bench/run.ts'),
    named: {
      admin: node('test/bench/admin.ts'),
      amqp: node('test/bench/amqp/run.ts'),
      apps: node('test/bench/neighbours.ts'),
      client: node('--expose-gc', 'test/bench/client/run.ts'),
      cliffs: node('test/bench/cliffs/run.ts'),
      cluster: node('test/bench/cluster/run.ts'),
      connectors: node('test/bench/connectors.ts'),
      disks: node('test/bench/disks/run.ts'),
      fleet: node('test/bench/mqtt/fleet.ts'),
      jobs: node('test/bench/jobs.ts'),
      kafka: node('test/bench/kafka/run.ts'),
      lookup: node('test/bench/lookup.ts'),
      mirror: node('test/bench/mirror.ts'),
      mqtt: node('test/bench/mqtt/run.ts'),
      partitions: node('test/bench/partitions.ts'),
      plugins: node('test/bench/plugins/run.ts'),
      queues: node('--expose-gc', 'test/bench/queues/run.ts'),
      remote: node('test/bench/remote.ts'),
      rocketmq: node('test/bench/rocketmq/run.ts'),
      scale: node('test/bench/scale/run.ts'),
      small: node('test/bench/small/run.ts'),
      tls: node('test/bench/kafka/tls.ts'),
      topics: node('test/bench/kafka/topics.ts'),
    },
  },
  'test:long': {
    unnamed: longTests(['test/**/*.test.ts', '!test/**/{attacks,crashes,heap,histories,powercuts}/**']),
    named: {
      attacks: longTests(['test/**/attacks/*.test.ts']),
      connectors: longTests(['test/**/connectors/**/*.test.ts'], '20m'),
      crashes: longTests(['test/**/crashes/*.test.ts']),
      heap: longTests(['test/**/heap/*.test.ts']),
      histories: longTests(['test/**/histories/*.test.ts']),
      mirrors: [
        ...longTests(['test/slow/cluster/mirror/failback.test.ts'], '10m'),
        ...node('test/slow/mirror/from-kafka.ts'),
      ],
      powercuts: Array.from({ length: 10 }, () => longTests(['test/**/powercuts/*.test.ts'])).flat(),
      remote: longTests(['test/**/remote/*.test.ts'], '20m', { REQUIRE_WEED: '1', REQUIRE_HDFS: '1' }),
      rights: longTests(['test/node/security/model/model.test.ts']),
      rocketmq: node('test/slow/rocketmq/failover.ts'),
      rolling: node('test/slow/cross-protocol/rolling-restart.ts'),
      shards: longTests(ON_MANY_SHARDS, '20m', FOUR_SHARDS),
      share: node('test/slow/share/run.ts'),
      smoke: node('test/slow/package/run.ts'),
      soak: node('test/slow/attacks/soak.ts'),
    },
  },
  generate: {
    unnamed: Object.values(generators).flat(),
    named: {
      ...generators,
      portal: node('src/portal/build.js'),
      screenshots: node('test/support/portal/screenshots.ts'),
    },
  },
};
