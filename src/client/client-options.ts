/** The option names of the objects that a client creates, with advice for misplaced ones and those of kafkajs and BullMQ. */
import { QUEUE_DEFAULTS } from '../model/queues/queue.ts';
import type { BroadcastOptions } from './consumer/broadcast.ts';
import type { ConsumerOptions } from './consumer/consumer.ts';
import type { ReaderOptions } from './consumer/reader.ts';
import type { FindOptions } from './fetch/find.ts';
import { SEND_MISTAKES } from './message.ts';
import { advice, CALL_NAMES, rulesOf } from './option-check.ts';
import type { ProducerOptions } from './producer/producer.ts';
import type { TransactionalProducerOptions } from './producer/transactional-producer.ts';
import type { HalfMessageProducerOptions } from './queue/half-message-producer.ts';
import type { QueueOptions } from './queue/queue-consumer.ts';
import type { RequestOptions, RespondOptions } from './queue/request-reply.ts';

const BATCHING = {
  interceptors: 1,
  lingerMs: 1,
  batchBytes: 1,
  memoryBytes: 1,
  deliveryTimeoutMs: 1,
  compression: 1,
  partitioner: 1,
  selector: 1,
  failFast: 1,
  createTopics: 1,
  onError: 1,
} as const;

export const PRODUCER_OPTIONS = rulesOf<ProducerOptions>(
  { ...BATCHING, acks: 1, idempotent: 1 },
  {
    refused: { ...SEND_MISTAKES, transactionalId: 'use client.transactionalProducer()' },
    advised: {
      allowAutoTopicCreation: 'use createTopics',
      createPartitioner: 'use partitioner',
      retry: 'a producer retries until deliveryTimeoutMs',
      topic: 'each message names its topic',
    },
  },
);

export const TRANSACTIONAL_PRODUCER_OPTIONS = rulesOf<TransactionalProducerOptions>(
  { ...BATCHING, transactionalId: 1, transactionTimeoutMs: 1 },
  { advised: advice('acks idempotent', 'transactions are always idempotent, with acks from all replicas') },
);

const READING = {
  interceptors: 1,
  filter: 1,
  prefetchBytes: 1,
  fetchWaitMs: 1,
  rack: 1,
  outOfRange: 1,
  onError: 1,
  from: 1,
} as const;
const FROM_BEGINNING = advice('fromBeginning autoOffsetReset startFrom', "use from: 'begin' or from: 'end'");
const OF_RUN = advice('concurrency timeoutMs signal messagesMax', 'it is an option of run() or runBatch()');

export const READER_OPTIONS = rulesOf<ReaderOptions>(
  { ...READING, topic: 1, partitions: 1, wait: 1 },
  { advised: { ...FROM_BEGINNING, offset: 'use from: { offset }', group: 'use client.consumer()' } },
);

export const BROADCAST_OPTIONS = rulesOf<BroadcastOptions>(
  { ...READING, topic: 1, file: 1, saveMs: 1 },
  { refused: FROM_BEGINNING, guarded: ['from'] },
);

export const CONSUMER_OPTIONS = rulesOf<ConsumerOptions>(
  {
    ...READING,
    group: 1,
    topics: 1,
    autoCommitMs: 1,
    storedOffset: 1,
    retry: 1,
    assignor: 1,
    instance: 1,
    sessionMs: 1,
    rebalanceMs: 1,
    onAssigned: 1,
    onRevoked: 1,
    onLost: 1,
  },
  {
    refused: {
      ...FROM_BEGINNING,
      ...advice('autoCommit enableAutoCommit', 'use autoCommitMs; 0 turns automatic commits off'),
    },
    advised: {
      ...OF_RUN,
      ...advice('deliveriesMax backoff', 'it belongs in retry'),
      groupId: 'use group',
      sessionTimeout: 'use sessionMs',
      rebalanceTimeout: 'use rebalanceMs',
      autoCommitInterval: 'use autoCommitMs',
    },
    guarded: ['from', 'autoCommitMs', 'storedOffset'],
  },
);

const QUEUE = {
  queue: 1,
  topics: 1,
  from: 1,
  settings: 1,
  filter: 1,
  prefetch: 1,
  interceptors: 1,
  onError: 1,
} as const;
const QUEUE_ADVICE = {
  ...advice(Object.keys(QUEUE_DEFAULTS).join(' '), 'it belongs in settings'),
  ...advice('attempts retry retries', 'use settings: { deliveriesMax }'),
  ...advice('lockDuration visibilityTimeout', 'use settings: { leaseMs }'),
  ...advice('name group', 'use queue'),
  limiter: 'use settings: { messagesPerSecondMax }',
};

export const QUEUE_OPTIONS = rulesOf<QueueOptions>(QUEUE, { advised: { ...QUEUE_ADVICE, ...OF_RUN } });

export const RESPOND_OPTIONS = rulesOf<RespondOptions>(
  { ...QUEUE, ...CALL_NAMES, concurrency: 1, stallsMax: 1, replyTopics: 1 },
  { advised: QUEUE_ADVICE },
);

export const REQUEST_OPTIONS = rulesOf<RequestOptions>(
  { ...CALL_NAMES, replyTo: 1, requireResponder: 1 },
  { refused: SEND_MISTAKES },
);

export const ENQUEUE_OPTIONS = rulesOf<typeof CALL_NAMES>(CALL_NAMES, {
  refused: SEND_MISTAKES,
  advised: { priority: 'it is a header of the message' },
});

export const FIND_OPTIONS = rulesOf<FindOptions>({
  ...CALL_NAMES,
  topic: 1,
  key: 1,
  messageId: 1,
  since: 1,
  until: 1,
  partitions: 1,
  limit: 1,
});

export const HALF_MESSAGE_OPTIONS = rulesOf<HalfMessageProducerOptions>({
  group: 1,
  check: 1,
  pollMs: 1,
  onError: 1,
  interceptors: 1,
});
