/** Generators for the requests and responses of the cluster calls. */
import fc from 'fast-check';

const record = (shape: Record<string, fc.Arbitrary<unknown>>) =>
  fc.record(shape, { noNullPrototype: true }) as fc.Arbitrary<never>;
const some = (shape: Record<string, fc.Arbitrary<unknown>>) => fc.array(record(shape), { maxLength: 3 });
const is = fc.constantFrom;
const [count, text, flag] = [fc.nat(), fc.string(), fc.boolean()];
const ids = fc.array(count, { maxLength: 5 });
const moves = some({
  topic: text,
  partition: count,
  from: ids,
  to: ids,
  phase: is('planned', 'joint'),
  copied: is(0, 0.5),
});

const change = fc.oneof(
  record({ kind: is('move'), moves: some({ partition: count, replicas: ids }) }),
  record({ kind: is('transfer'), partition: count, to: count }),
  record({ kind: is('preferLeaders'), partitions: ids }),
  record({ kind: is('drain'), node: count, cancel: flag }),
  record({ kind: is('removeNode'), node: count, replaceWith: count }),
  record({ kind: is('rebalance'), dryRun: flag }),
  record({ kind: is('recover'), group: count }),
  record({ kind: is('throttle'), node: is(1, 7), send: is(-1, 0, 2 ** 40), receive: count }),
);

export const clusterRequests = {
  describeCluster: record({ call: is('describeCluster') }),
  changeCluster: record({ call: is('changeCluster'), change }),
  clusterTree: record({ call: is('clusterTree') }),
  routes: record({ call: is('routes'), topics: ids }),
};

const actors = some({ name: text, parent: text, state: text, directive: text, mailbox: count, crashes: count });

export const clusterReplies = {
  describeCluster: record({
    call: is('describeCluster'),
    cluster: text,
    node: count,
    moves,
    throttles: some({ node: is(1, 7), send: count }),
    nodes: some({
      node: count,
      name: text,
      rack: text,
      version: text,
      state: is('active', 'draining'),
      alive: flag,
      reachable: flag,
      shards: count,
      leaders: count,
      replicas: count,
    }),
    groups: some({
      group: count,
      storage: is('fsync', 'memory'),
      leader: is(-1, 2),
      epoch: count,
      replicas: ids,
      members: ids,
      inSync: ids,
      rebuilding: ids,
      partitions: count,
      health: is('healthy', 'unavailable'),
    }),
  }),
  changeCluster: record({ call: is('changeCluster'), moves }),
  clusterTree: record({
    call: is('clusterTree'),
    nodes: some({
      node: count,
      name: text,
      shards: some({ shard: count, actors, kinds: some({ kind: text, count }) }),
    }),
  }),
  routes: record({
    call: is('routes'),
    cluster: text,
    version: count,
    isolated: flag,
    nodes: some({ node: count, host: text, port: is(1, 65_535), alive: flag }),
    topics: some({ topic: count, leaders: ids }),
  }),
};
