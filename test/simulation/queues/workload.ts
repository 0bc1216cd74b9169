/** The queue workload: leases, limits, bindings, order, and delayed, repeating and deduplicated messages, through the actors' own messages. */

import { VHOST_TOPIC_MARK } from '../../../src/model/amqp/mapping.ts';
import type { ClusterWorkload } from '../cluster/workload.ts';
import { bindingWorkload, recreationWorkload } from './bindings.ts';
import { Broker } from './broker.ts';
import { delayWorkload } from './delays.ts';
import { leaseWorkload } from './leases.ts';
import { limitWorkload } from './limits.ts';
import { orderWorkload } from './order.ts';
import { deduplicationWorkload, repeatWorkload } from './repeats.ts';

/** Decompression makes routing lag behind the confirms. */
const ROUTED = { compression: 'gzip', keepUnconsumed: true, retentionMs: 1_000, segmentMs: 1_000 } as const;
const ORDERED = { amqpExchange: VHOST_TOPIC_MARK } as const;

export const queues: ClusterWorkload = {
  name: 'queues',
  actors: /^(produce|queue-coordinator|scheduler|batcher)\//,
  crashPoints: { moveFinished: 0.1, relocated: 0.3, 'unfollowed window': 0.5 },
  marks: [
    'queues: dead letter',
    'queues: message routed by a binding',
    'queues: recreated topic',
    'queues: delayed message',
    'queues: repeated tick',
    'queues: duplicate dropped',
    'queues: order across partitions',
    'queues: passed a busy key',
    'queues: reached concurrencyMax',
    'queues: reached keyConcurrencyMax',
    'queues: reached rateMax',
  ],
  *start(run) {
    const broker = new Broker(run);
    const [shared, sharedDead] = [yield* broker.createTopic('shared'), yield* broker.createTopic('shared.dlq')];
    const [indexed, indexedDead] = [yield* broker.createTopic('indexed'), yield* broker.createTopic('indexed.dlq')];
    return {
      'workers of the partition queue': leaseWorkload(broker, shared, sharedDead, false),
      'workers of the indexed queue': leaseWorkload(broker, indexed, indexedDead, true),
      bindings: bindingWorkload(broker, yield* broker.createTopic('routed', ROUTED)),
      recreation: recreationWorkload(broker, yield* broker.createTopic('recreated')),
      order: orderWorkload(broker, yield* broker.createTopic('ordered', ORDERED)),
      'delayed messages': delayWorkload(broker, yield* broker.createTopic('delayed')),
      'repeating messages': repeatWorkload(broker, yield* broker.createTopic('repeating')),
      deduplication: deduplicationWorkload(broker, yield* broker.createTopic('deduplicated', {}, 2)),
      limits: limitWorkload(broker, yield* broker.createTopic('limited', {}, 2)),
    };
  },
};
