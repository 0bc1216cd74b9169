/** The AMQP workload: confirms, acks, transactions, dead letters, bindings, exclusive use and spreading. */
import { AmqpConnection } from '../../../actors/amqp/connection.ts';
import { amqpOptionsOf } from '../../../src/settings/amqp.ts';
import type { ClusterWorkload } from '../cluster/workload.ts';
import { bindings } from './bindings.ts';
import { AMQP_PORT } from './client.ts';
import { exclusiveConsumers, exclusiveQueues } from './exclusive.ts';
import { heldMessages } from './held.ts';
import { jobs } from './jobs.ts';
import { policies } from './policies.ts';
import { recreatedQueues } from './recreation.ts';
import { rebinding, relay, sharedPrefetch, widening } from './spread.ts';

export const amqp: ClusterWorkload = {
  name: 'amqp',
  settings: { 'amqp.enabled': true },
  listeners: [
    {
      name: 'amqp',
      port: AMQP_PORT,
      setup: (settings) => (init) => {
        const options = amqpOptionsOf(settings, init.batchBytesLimit as number, '0.0.0');
        return { createHandler: (link) => new AmqpConnection(link, options) };
      },
    },
  ],
  actors: /^(produce|queue-coordinator|batcher|push-connection)\//,
  crashPoints: {
    moveFinished: 0.02,
    window: 0.003,
    'amqp.bound': 0.005,
    'amqp.unbound': 0.005,
    'amqp.copied': 0.002,
    'amqp.widened': 0.3,
    'amqp.queueDeleted': 0.03,
  },
  marks: [
    'amqp: confirmed message',
    'amqp: redelivery',
    'amqp: commit',
    'amqp: rollback',
    'amqp: rejected message',
    'amqp: expired message',
    'amqp: message around a binding',
    'amqp: exclusive delivery',
    'amqp: exclusive queue',
    'amqp: recreated queue',
    'amqp: message during a binding change',
    'amqp: relay message',
    'amqp: limited message',
    'amqp: held message',
    'amqp: message under a policy',
    'amqp: delivery under a shared limit',
  ],
  *start(run) {
    return {
      operator: yield* widening(run),
      jobs: yield* jobs(run),
      rebinding: yield* rebinding(run),
      relay: yield* relay(run),
      'shared prefetch': yield* sharedPrefetch(run),
      'held messages': yield* heldMessages(run),
      policies: yield* policies(run),
      bindings: bindings(run),
      'exclusive consumers': exclusiveConsumers(run),
      'exclusive queues': exclusiveQueues(run),
      'recreated queues': recreatedQueues(run),
    };
  },
};
