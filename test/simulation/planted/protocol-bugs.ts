/** Bugs that the MQTT, AMQP, RocketMQ, Kafka transaction, fetch, backup and mirror workloads of the cluster simulation must catch. */
import type { PlantedBug } from './bugs.ts';

const caughtBy = (workload: string, bugs: readonly PlantedBug[]): PlantedBug[] =>
  bugs.map((bug) => ({ ...bug, name: `${workload}: ${bug.name}`, workload }));

const mqtt = caughtBy('mqtt', [
  {
    name: 'inbound QoS 2 id not logged',
    file: 'actors/mqtt/coordinator/exactly-once.ts',
    old: "store.change(session, { type: 'received',",
    planted: "store.apply({ client: session.client, type: 'received',",
    why: 'a PUBLISH that is resent after a failover is stored twice',
  },
  {
    name: 'PUBREL sent before the PUBREC is committed',
    file: 'actors/mqtt/coordinator/packet-sender.ts',
    old: 'this.#needsCommit ||= this.#inflight.isLogged;',
    planted: '',
    why: 'a subscriber receives a QoS 2 message again after a failover',
  },
  {
    name: 'wills dropped at a failover',
    file: 'actors/mqtt/coordinator/wills.ts',
    old: "this.#schedule(will, graceEnd + will.delayMs, 'always');",
    planted: 'this.#end(will);',
    why: 'the will of a device that never returns is lost',
  },
  {
    name: 'deletion of a retained value not logged',
    file: 'actors/mqtt/coordinator/retained.ts',
    old: "failure !== null) propose({ type: 'retainedDeleted'",
    planted: "failure !== null) this.apply({ type: 'retainedDeleted'",
    why: 'a deleted value returns after a failover',
  },
  {
    name: 'replaced connection left open',
    file: 'actors/mqtt/coordinator/lifecycle.ts',
    old: 'if (!isRetry)\n        packetSender',
    planted: 'if (false)\n        packetSender',
    why: 'two connections have one client id',
  },
  {
    name: 'partition changed with messages in flight',
    file: 'actors/mqtt/publisher.ts',
    old: '?? partition)) this.#pipeline.addFence();',
    planted: '?? partition));',
    why: "a publisher's message overtakes an earlier one in another partition",
  },
  {
    name: 'no handover between connections',
    file: 'actors/mqtt/coordinator/handover.ts',
    old: 'this.#mover.whenMoved(then, topic)',
    planted: 'then()',
    why: 'a will arrives after the first message of the next connection',
  },
  {
    name: 'retained messages spread over partitions',
    file: 'actors/mqtt/publisher.ts',
    old: 'retain || this.#isBehind ? RETAINED_PARTITION : this.#ownPartition',
    planted: 'this.#ownPartition',
    why: 'the last value that a subscriber receives is not the retained one',
  },
]);

const amqp = caughtBy('amqp', [
  {
    name: 'confirm relies on an uncommitted binding',
    file: 'actors/amqp/coordinator/primary.ts',
    old: 'if (this.#uncommitted === 0) then();',
    planted: 'if (this.#uncommitted >= 0) then();',
    why: 'after a crash, a confirmed mandatory message is in no queue and was not returned',
    test: 'test/simulation/amqp/uncommitted-binding.test.ts',
  },
  {
    name: 'unknown outcome confirmed',
    file: 'actors/amqp/publisher.ts',
    old: '?? STATUS.nacked;',
    planted: '?? STATUS.routed;',
    why: 'a confirmed message is lost in a failover',
  },
  {
    name: 'consumer resumes in a recreated queue',
    file: 'actors/amqp/coordinator/channel-feed.ts',
    old: 'localQueue(name, queueId)',
    planted: 'localQueue(name)',
    why: 'after a failover, a consumer gets the messages of a new queue of the same name',
  },
  {
    name: 'commit succeeds without its acks',
    file: 'actors/amqp/channel.ts',
    old: 'this.#links.isCurrent(delivery.origin)',
    planted: 'delivery',
    why: 'a message returns after its ack was committed',
  },
  {
    name: 'exclusive queue outlives its connection',
    file: 'actors/amqp/coordinator/extension.ts',
    old: '!connections.has(owner)',
    planted: 'false',
    why: 'the queue of a connection that ended during a failover is never deleted',
  },
  {
    name: 'second exclusive consumer admitted',
    file: 'actors/amqp/coordinator/channel-feed.ts',
    old: 'const [other] = queue.consumers;',
    planted: 'const [other] = [];',
    why: 'two exclusive consumers share a queue',
  },
  {
    name: 'binding change applied before its offsets',
    file: 'actors/amqp/coordinator/secondary.ts',
    old: '({ cut }) => !this.#hasReached(cut)',
    planted: '() => false',
    why: 'coordinators disagree on a message, so it reaches both a queue and the alternate exchange, or neither',
  },
  {
    name: 'secondary routes past the primary',
    file: 'actors/amqp/coordinator/secondary.ts',
    old: 'sync.stalled ? [] : sync.upTo',
    planted: '[]',
    why: 'a secondary routes a message before it learns of an earlier binding change',
  },
  {
    name: 'refusal at the primary confirmed by a secondary',
    test: 'test/simulation/amqp/secondary-publisher.test.ts',
    file: 'actors/amqp/coordinator/secondary.ts',
    old: 'this.#rejected.has(String(position))',
    planted: 'false',
    why: 'a message that a full queue has refused is confirmed',
  },
  {
    name: 'prefetch limit lent to each coordinator in full',
    file: 'actors/amqp/channel-links.ts',
    old: 'this.#consumersStarted > 1 &&',
    planted: 'false &&',
    why: 'a channel has more unacked messages than its limit',
  },
  {
    name: 'redelivered flag lost at a failover',
    file: 'actors/queue-coordinator/queue-coordinator.ts',
    old: 'queue.beginRecovery();',
    planted: '',
    why: 'a consumer takes a repeated message for a new one',
  },
]);

const rocketmq = caughtBy('rocketmq', [
  {
    name: 'queue lock not logged',
    file: 'actors/rocketmq/registry.ts',
    old: 'if (allowed) this.#host.propose(record);',
    planted: 'if (allowed) this.apply(record);',
    why: 'a queue has two orderly consumers after a failover',
  },
  {
    name: 'failed offset commit acknowledged',
    test: 'test/simulation/rocketmq/failed-writes.test.ts',
    file: 'actors/rocketmq/remoting/offsets.ts',
    old: 'yield* moveTo(caller, group, position);',
    planted: 'yield* attempt(moveTo(caller, group, position));',
    why: 'the next consumer starts before the committed offset',
  },
  {
    name: 'failed send-back acknowledged',
    test: 'test/simulation/rocketmq/failed-writes.test.ts',
    file: 'actors/rocketmq/remoting/connection.ts',
    old: 'const failed = outcome instanceof RocketmqError;',
    planted: 'if (code === 36) outcome = {};\nconst failed = outcome instanceof RocketmqError;',
    why: 'a message that a consumer gave back is never retried',
  },
  {
    name: 'plain send overtakes another',
    file: 'actors/rocketmq/session.ts',
    old: 'return this.#publishes.at(-1);',
    planted: 'return this.#publishes[0];',
    why: 'sends that arrive together are stored out of order',
    test: 'test/node/rocketmq/sends.test.ts',
  },
  {
    name: 'rollback of a half message commits it',
    file: 'actors/rocketmq/remoting/half-messages.ts',
    old: 'transactionId, decision === DECISION.commit);',
    planted: 'transactionId, true);',
    why: 'a message is published although its local transaction failed',
  },
]);

const transactions = caughtBy('transactions', [
  {
    name: 'markers not resumed after a failover',
    file: 'actors/transactions/transactions.ts',
    old: 'if (this.#log.loaded && !this.#awaitingEndRecord.has(one)) this.#sendEnding(one);',
    planted: 'if (this.#log.loaded) this.#markersWritten(one);',
    why: 'a decided transaction ends in only some of its partitions',
  },
  {
    name: 'marker not resent to a new leader',
    file: 'actors/transactions/markers.ts',
    old: 'if (refused === null || this.#isFinal(target, refused)) {',
    planted: "if (refused === null || refused.code === 'UNAVAILABLE' || this.#isFinal(target, refused)) {",
    why: 'a transaction stays open in a partition whose leader failed',
  },
  {
    name: 'offsets of an aborted transaction committed',
    file: 'actors/transactions/markers.ts',
    old: 'group, producer, epoch, commit }',
    planted: 'group, producer, epoch, commit: true }',
    why: 'the next instance skips its input',
  },
  {
    name: 'fenced instance accepted',
    file: 'src/core/transaction/decide.ts',
    old: '  if (txn.epoch !== request.epoch) return fenced(txn.id, request.epoch);\n',
    planted: '',
    why: 'a replaced instance ends the transaction of its successor',
  },
]);

const fetches = caughtBy('fetches', [
  {
    name: 'the leader epoch is checked only on arrival',
    file: 'src/protocols/kafka/fetch-session.ts',
    old: 'namedEpoch(entry.leaderEpoch)',
    planted: 'undefined',
    why: 'a waiting fetch gets records of the next epoch, and librdkafka discards those that it has buffered',
  },
]);

const backup = caughtBy('backup', [
  {
    name: 'a held state log acknowledges',
    file: 'actors/partition/write/waiters.ts',
    old: 'this.holds?.acknowledgedTo ?? Number.POSITIVE_INFINITY',
    planted: 'Number.POSITIVE_INFINITY',
    why: 'a cut shows a write without one that it depends on',
  },
  {
    name: 'an epoch marker interrupts a restore',
    file: 'actors/partition/replication/store.ts',
    old: 'if (this.#parts.appends.isEndReserved) return false;',
    planted: '',
    why: 'the marker takes the offset of a restored record',
  },
]);

const mirror = caughtBy('mirror', [
  {
    name: 'a new leader appends an epoch marker',
    file: 'actors/partition/replication/store.ts',
    old: 'return this.#parts.appends.mirror.isCopy;',
    planted: 'return false;',
    why: 'the marker takes the offset of a source record',
  },
  {
    name: 'a new leader waits for a batch of its own',
    file: 'src/core/replication/leader.ts',
    old: 'else if (isCopy) store.commit(end);',
    planted: '',
    why: 'the tail of an idle topic stays unreadable',
  },
  {
    name: 'aborted batches are copied',
    file: 'src/core/mirror/batches.ts',
    old: 'aborting.has(producer)',
    planted: 'false',
    why: 'aborted records become visible',
  },
  {
    name: 'clients may write',
    file: 'actors/partition/write/appends.ts',
    old: 'return writeRefusal;',
    planted: 'return null;',
    why: "a client's record takes the offset of a source record",
  },
  {
    name: 'group offsets pass the copy',
    file: 'actors/mirror/manager/groups.ts',
    old: 'Math.min(offset, end)',
    planted: 'offset',
    why: 'after a forced promotion, the group skips new records',
  },
]);

const standby = caughtBy('standby', [
  {
    name: 'payloads keep the offsets of the source',
    file: 'src/core/delivery/schedule/translation.ts',
    old: 'offset: copyOf(entry.offset)',
    planted: 'offset: entry.offset',
    why: 'a delayed message gets the payload of another',
  },
]);

export const protocolBugs: readonly PlantedBug[] = [
  ...mqtt,
  ...amqp,
  ...rocketmq,
  ...transactions,
  ...fetches,
  ...backup,
  ...mirror,
  ...standby,
];
