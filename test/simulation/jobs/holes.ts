/** Cancels messages far ahead of a partition queue's window. Checks that they stay cancelled, and that no other is lost. */
import { id, type PartitionIndex } from '../../../src/model/ids.ts';
import { MIB } from '../../../src/model/limits.ts';
import type { Topic } from '../../../src/model/topics/topic.ts';
import type { Task } from '../../../src/testing/simulation/cluster.ts';
import type { Broker } from '../queues/broker.ts';

const MESSAGES = 400;
const UNACKED_MAX = 50;

export function* holeWorkload(broker: Broker, topic: Topic): Task {
  const { cluster, run } = broker;
  const queue = { name: topic.name, topic: topic.id, partition: id<PartitionIndex>(0) };
  const settings = { unackedMax: UNACKED_MAX, leaseMs: 1_500, deliveriesMax: -1 };
  /** The positions for which an ack or a cancellation was sent. */
  const ended = new Set<number>();
  const cancelled = new Set<number>();
  let reached = 0;

  function* work(messagesMax: number): Task {
    const earlier = new Set(cancelled);
    const acquired = yield* broker.attempt({ call: 'acquire', queue, messagesMax, bytesMax: MIB, waitMs: 500 });
    const settlements = (acquired?.messages ?? []).map(({ position, leaseId }) => {
      run.check(!earlier.has(position), `${queue.name}: message ${position} was delivered after its cancellation`);
      reached = Math.max(reached, position);
      ended.add(position);
      return { first: position, last: position, leaseId, action: 'ack' } as const;
    });
    yield* broker.attempt({ call: 'settle', queue, settlements });
  }

  function* cancel(): Task {
    // Every second one extends a run of holes.
    const next = [...cancelled].at(-1) ?? MESSAGES;
    const position = next + 1 < MESSAGES && run.random.chance(0.5) ? next + 1 : run.random.below(MESSAGES);
    ended.add(position);
    if (!(yield* broker.attempt({ call: 'changeMessage', queue, action: 'cancel', position }))?.changed) return;
    cancelled.add(position);
    run.mark('jobs: hole', Number(position > reached + UNACKED_MAX));
  }

  while ((yield* broker.publish(topic, MESSAGES)).length === 0) yield* cluster.sleep(100);
  yield* broker.call({ call: 'declareQueue', queue, settings });
  while (!run.stopping) {
    yield* run.random.chance(0.4) ? work(6) : cancel();
    yield* cluster.sleep(0, 400);
  }
  const left = (yield* broker.messagesOf(queue)).map(({ position }) => position);
  const { report } = yield* broker.call({ call: 'describeQueue', queue });
  const counted = report.ready + report.leased;
  const revived = left.filter((position) => cancelled.has(position));
  run.check(revived.length === 0, `${queue.name}: the cancelled messages ${revived} are back`);
  run.check(counted <= left.length, `${queue.name} counts ${counted} messages, and has ${left.length}`);
  while ((yield* broker.messagesOf(queue)).length > 0) yield* work(UNACKED_MAX);
  for (let position = 0; position < MESSAGES; position++)
    run.check(ended.has(position), `${queue.name}: message ${position} is lost`);
}
