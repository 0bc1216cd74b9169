/**
 * Workers that ack, nack, reject and abandon messages. Checks that timed leases on one message or ordered key never
 * overlap, that a committed ack is final, that no confirmed message is lost, that dead letters arrive exactly once,
 * and that a trace never rules out what has happened to a message.
 */
import { id } from '../../../src/model/ids.ts';
import { MIB } from '../../../src/model/limits.ts';
import type { Delivery, QueueRef } from '../../../src/model/queues/queue.ts';
import type { TraceState } from '../../../src/model/queues/trace.ts';
import type { Topic } from '../../../src/model/topics/topic.ts';
import type { Task } from '../../../src/testing/simulation/cluster.ts';
import { type Broker, textOf } from './broker.ts';

interface Lease extends Delivery {
  /** When the worker sent its settlement, in the broker's time, as lease ids are. */
  settledAt?: number;
  action?: 'ack' | 'nack' | 'reject';
  accepted?: boolean;
}

const LEASE_MS = 1_500;
/** A lease id is its acquire time, plus a millisecond for each lease that started in the same one. */
const ID_SLACK_MS = 10;
const MOVE_RETRY_MS = 2_500;
const WORKERS = 4;

export function* leaseWorkload(broker: Broker, topic: Topic, deadLetters: Topic, indexed: boolean): Task {
  const { cluster } = broker;
  const queue: QueueRef = indexed ? { name: topic.name } : { name: topic.name, topic: topic.id, partition: id(0) };
  const ordered = cluster.pick(['key', 'none'] as const);
  yield* broker.call({
    call: 'declareQueue',
    queue,
    settings: { ordered, leaseMs: LEASE_MS, deliveriesMax: 3, deadLetterTopic: deadLetters.name },
  });
  if (indexed) yield* broker.call({ call: 'bind', queue, topic: topic.id });
  const leases: Lease[] = [];
  const confirmed: string[] = [];
  let empty = false;
  const workers = Array.from({ length: WORKERS }, () => cluster.spawn(work(broker, queue, leases, () => empty)));
  while (!broker.run.stopping) {
    confirmed.push(...(yield* broker.publish(topic, 4)));
    yield* cluster.sleep(0, 800);
  }
  while (!workers.every((isDone) => isDone())) {
    const { report } = yield* broker.call({ call: 'describeQueue', queue });
    empty ||= report.ready + report.leased === 0;
    yield* cluster.sleep(3_000);
  }
  const violate = (text: string): void => cluster.violate(`${queue.name}: ${text}`);
  checkLeases(leases, ordered === 'key', violate);
  yield* broker.contentsOf(topic);
  // This write waits until the topic takes writes again. The last dead letters follow with the mover's next attempt.
  while ((yield* broker.publish(deadLetters, 1)).length === 0) yield* cluster.sleep(200);
  yield* cluster.sleep(MOVE_RETRY_MS);
  const dead = yield* broker.contentsOf(deadLetters);
  for (const lease of leases)
    if (lease.accepted && lease.action !== 'nack' && dead.has(textOf(lease)) !== (lease.action === 'reject'))
      violate(`${textOf(lease)} is ${dead.has(textOf(lease)) ? 'a' : 'no'} dead letter after its ${lease.action}`);
  const acked = new Set(leases.filter(({ action, accepted }) => action === 'ack' && accepted !== false).map(textOf));
  for (const value of confirmed) if (!acked.has(value) && !dead.has(value)) violate(`${value} is lost`);
  broker.run.mark('queues: dead letter', confirmed.filter((value) => dead.has(value)).length);
}

function* work(broker: Broker, queue: QueueRef, history: Lease[], isDone: () => boolean): Task {
  const { cluster } = broker;
  while (!isDone()) {
    const acquired = yield* broker.attempt({ call: 'acquire', queue, messagesMax: 3, bytesMax: MIB, waitMs: 1_000 });
    const leases: Lease[] = acquired?.messages.map((message) => ({ ...message })) ?? [];
    history.push(...leases);
    if (leases.length === 0 || cluster.world.random.chance(0.05)) continue;
    // A slow worker settles while another one holds the message.
    yield* cluster.world.random.chance(0.15) ? cluster.sleep(LEASE_MS, LEASE_MS + 100) : cluster.sleep(0, 200);
    // A node with a skewed clock follows the cluster's time, which it knows only to within a round trip.
    const followedTimes = cluster.nodes.filter(({ up, time }) => up && time.skewMs !== 0).map(({ time }) => time.now());
    const settlements = leases.map((lease) => {
      lease.settledAt = Math.min(cluster.world.clock.now(), ...followedTimes);
      lease.action = cluster.pick(['ack', 'ack', 'nack', 'reject'] as const);
      return { first: lease.position, last: lease.position, leaseId: lease.leaseId, action: lease.action };
    });
    const settled = yield* broker.attempt({ call: 'settle', queue, settlements });
    for (const [index, outcome] of settled?.outcomes.entries() ?? [])
      (leases[index] as Lease).accepted = !('fault' in outcome);
    if (cluster.world.random.chance(0.2)) yield* checkTrace(broker, queue, cluster.pick(leases));
  }
}

function* checkTrace(broker: Broker, queue: QueueRef, lease: Lease): Task {
  const trace = yield* broker.trace(queue, lease);
  if (trace === undefined) return;
  const states = trace.possible ?? [trace.state];
  const expected =
    lease.accepted && { ack: 'acknowledged', reject: 'dead-lettered', nack: undefined }[lease.action ?? 'nack'];
  if (expected ? !states.includes(expected as TraceState) : trace.state === 'skipped')
    broker.cluster.violate(`${queue.name}: ${textOf(lease)} is traced as ${states} after its ${lease.action}`);
}

function checkLeases(leases: readonly Lease[], ordered: boolean, violate: (text: string) => void): void {
  const latest = new Map<string, Lease>();
  for (const lease of leases.toSorted((a, b) => a.leaseId - b.leaseId)) {
    const value = textOf(lease);
    const unit = ordered ? String(lease.key?.[0]) : value;
    const previous = latest.get(unit);
    latest.set(unit, lease);
    if (previous === undefined) continue;
    const { leaseId, settledAt = Number.POSITIVE_INFINITY, accepted, action } = previous;
    if (lease.leaseId < Math.min(leaseId + LEASE_MS - ID_SLACK_MS, settledAt))
      violate(`the leases on ${textOf(previous)} and ${value} overlap`);
    if (lease.offset < previous.offset)
      violate(`${value} was delivered after ${textOf(previous)}, which has the same key`);
    if (lease.offset !== previous.offset) continue;
    if (accepted && action !== 'nack') violate(`${value} had a later lease than the one whose ${action} was accepted`);
    if (lease.deliveryCount <= previous.deliveryCount) violate(`the delivery count of ${value} did not rise`);
  }
}
