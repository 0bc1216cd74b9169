/**
 * A queue with priorities and all limits, on two partitions, in which one key has more messages than the window holds.
 * Checks that the limits hold at every moment, that the key holds back no other, and that no confirmed message is lost.
 */
import { id, type PartitionIndex } from '../../../src/model/ids.ts';
import { MIB } from '../../../src/model/limits.ts';
import type { Topic } from '../../../src/model/topics/topic.ts';
import { PROPERTY, textHeader } from '../../../src/records/properties.ts';
import type { Task } from '../../../src/testing/simulation/cluster.ts';
import { peakOf, peakPerKey, peakRate } from '../../support/limits.ts';
import { type Broker, textOf } from './broker.ts';

const SETTINGS = {
  concurrencyMax: 5,
  keyConcurrencyMax: 2,
  rateMax: 20,
  rateWindowMs: 2_000,
  priorityMax: 1,
  unackedMax: 20,
  leaseMs: 1_500,
  deliveriesMax: -1,
};
/** A lease id is ahead of its acquire time if the message had another lease in the same millisecond. */
const ID_SLACK_MS = 2;
const BUSY_KEY = 0;
const WORKERS = 3;

export function* limitWorkload(broker: Broker, topic: Topic): Task {
  const { cluster, run } = broker;
  const queue = { name: topic.name };
  const leases: { start: number; end: number; key: unknown }[] = [];
  const confirmed: string[] = [];
  const acked = new Set<string>();
  const missing = (): string[] => confirmed.filter((value) => !acked.has(value));
  let phase: 'faults' | 'busy key hangs' | 'draining' | 'done' = 'faults';

  function* work(): Task {
    while (phase !== 'done') {
      const acquired = yield* broker.attempt({ call: 'acquire', queue, messagesMax: 3, bytesMax: MIB, waitMs: 1_000 });
      if (!acquired?.messages.length) continue;
      yield* cluster.sleep(0, 400);
      const settlements = acquired.messages.flatMap((message) => {
        const { position, leaseId, key } = message;
        const hangs = run.random.chance(0.05) || (phase === 'busy key hangs' && key?.[0] === BUSY_KEY);
        const expiry = leaseId + SETTINGS.leaseMs - ID_SLACK_MS;
        leases.push({
          start: leaseId,
          end: hangs ? expiry : Math.min(expiry, cluster.world.clock.now()),
          key: key?.[0],
        });
        if (hangs) return [];
        const action = run.random.chance(0.15) ? 'nack' : 'ack';
        if (action === 'ack') acked.add(textOf(message));
        return { first: position, last: position, leaseId, action, delayMs: run.random.below(500) } as const;
      });
      yield* broker.attempt({ call: 'settle', queue, settlements });
    }
  }

  yield* broker.call({ call: 'declareQueue', queue, settings: SETTINGS });
  yield* broker.call({ call: 'bind', queue, topic: topic.id });
  const workers = Array.from({ length: WORKERS }, () => cluster.spawn(work()));
  for (let serial = 0; !run.stopping; yield* cluster.sleep(0, 2_000)) {
    const keys = [...new Array<number>(serial === 0 ? 40 : 3).fill(BUSY_KEY), 1, 1, 2, 3];
    const messages = keys.map((key) => ({
      topic: topic.id,
      partition: id<PartitionIndex>(run.random.below(2)),
      key: Uint8Array.of(key),
      value: Buffer.from(`${key}/${serial++}`),
      headers: [textHeader(PROPERTY.priority, run.random.below(2))],
    }));
    confirmed.push(...(yield* broker.send(messages)));
  }
  phase = 'busy key hangs';
  while (missing().some((value) => !value.startsWith(`${BUSY_KEY}/`))) yield* cluster.sleep(500);
  run.mark('queues: passed a busy key', missing().length);
  phase = 'draining';
  while (missing().length > 0) yield* cluster.sleep(500);
  phase = 'done';
  while (!workers.every((isDone) => isDone())) yield* cluster.sleep(500);
  for (const [limit, peak] of [
    ['concurrencyMax', peakOf(leases)],
    ['keyConcurrencyMax', peakPerKey(leases)],
    [
      'rateMax',
      peakRate(
        leases.map(({ start }) => start),
        SETTINGS.rateWindowMs - ID_SLACK_MS,
      ),
    ],
  ] as const) {
    run.check(peak <= SETTINGS[limit], `${queue.name}: ${limit} is ${SETTINGS[limit]}, but the queue reached ${peak}`);
    run.mark(`queues: reached ${limit}`, Number(peak === SETTINGS[limit]));
  }
}
