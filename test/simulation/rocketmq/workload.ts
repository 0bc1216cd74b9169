/** The RocketMQ workload, in the remoting protocol: sends, locks, offsets, retries, POP, half and timed messages. */
import { rocketmqProtocol } from '../../../actors/rocketmq/listener.ts';
import * as tools from '../../../src/compression/rocketmq.ts';
import { rocketmqOptionsOf } from '../../../src/settings/rocketmq.ts';
import type { ClusterWorkload } from '../cluster/workload.ts';
import { ROCKETMQ_PORT } from './client.ts';
import { halfMessages, timedMessages } from './held-messages.ts';
import { orderly } from './orderly.ts';
import { orderlyPop, pop } from './pop.ts';
import { retries } from './retries.ts';
import { switching } from './switching.ts';

export const rocketmq: ClusterWorkload = {
  name: 'rocketmq',
  settings: {
    'rocketmq.enabled': true,
    'scheduler.checkAfterMs': 1_000,
    'scheduler.checkIntervalMs': 1_000,
    'scheduler.checksMax': 1_000,
  },
  listeners: [
    {
      name: 'rocketmq',
      port: ROCKETMQ_PORT,
      setup: (settings) => (init) =>
        rocketmqProtocol('remoting', rocketmqOptionsOf(settings, init.batchBytesLimit as number), tools),
    },
  ],
  actors: /^(produce|queue-coordinator|coordinator|scheduler|batcher|push-connection)\//,
  crashPoints: { rocketmq: 0.05, moveFinished: 0.03, half: 0.03, decided: 0.03, window: 0.01 },
  marks: [
    'rocketmq: confirmed message',
    'rocketmq: queue lock',
    'rocketmq: committed offset',
    'rocketmq: retry',
    'rocketmq: dead letter',
    'rocketmq: popped message',
    'rocketmq: message popped again',
    'rocketmq: pop of a departed consumer',
    'rocketmq: ordered batch',
    'rocketmq: pull after a pop',
    'rocketmq: committed half message',
    'rocketmq: check-back',
    'rocketmq: timed message',
    'rocketmq: recalled message',
  ],
  *start(run) {
    return {
      'orderly consumers': yield* orderly(run),
      retries: yield* retries(run),
      'POP consumers': yield* pop(run),
      'orderly POP consumers': yield* orderlyPop(run),
      'switching consumers': yield* switching(run),
      'half messages': yield* halfMessages(run),
      'timed messages': yield* timedMessages(run),
    };
  },
};
