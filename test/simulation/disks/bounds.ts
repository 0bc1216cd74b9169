/** The table of waits. The tests assert these bounds, and docs/reference/waits.md is generated from them. */
import type { OperationName } from './measure.ts';

const CLUSTER = { nodes: 3, shards: 3 };

export const COLUMNS = [
  { title: 'One node, `fsync`', unit: 'writes', durability: 'fsync', size: {} },
  { title: 'One node, `interval`', unit: 'writes', durability: 'interval', size: {} },
  { title: 'Cluster, `fsync`', unit: 'writes', durability: 'fsync', size: CLUSTER },
  { title: 'Cluster, `interval`', unit: 'writes', durability: 'interval', size: CLUSTER },
  { title: 'Cluster, round trips', unit: 'roundTrips', durability: 'fsync', size: CLUSTER },
] as const;

/** In the order of the columns. */
export const BOUNDS: Readonly<Record<OperationName, readonly number[]>> = {
  'MQTT: connect with a clean session': [0, 0, 1, 1, 2],
  'MQTT: connect with a persistent session': [1, 1, 1, 1, 2],
  'MQTT: subscribe with a clean session': [0, 0, 1, 1, 4],
  'MQTT: QoS 0 until delivery': [1, 0, 1, 0, 3],
  'MQTT: QoS 1 until delivery': [1, 0, 1, 0, 4],
  'MQTT: retained QoS 1 until delivery': [1, 0, 1, 0, 4],
  'MQTT: QoS 2 until the subscriber has PUBREL, clean sessions': [1, 0, 3, 2, 7],
  'MQTT: QoS 2 until the subscriber has PUBLISH, persistent sessions': [2, 0, 4, 3, 6],
  'MQTT: QoS 2 until the subscriber has PUBREL, persistent sessions': [3, 0, 4, 3, 8],
  'MQTT: 100 pipelined publishes of all kinds and subscriptions, clean session': [3, 0, 3, 1, 10],
  'MQTT: 100 pipelined publishes of all kinds and subscriptions, persistent session': [7, 1, 7, 5, 20],
  'MQTT: 100 pipelined publishes and subscriptions that match them, persistent session': [7, 4, 8, 6, 26],
  'AMQP: connect': [0, 0, 0, 0, 1],
  'AMQP: declare a durable queue': [1, 1, 1, 1, 4],
  'AMQP: declare an exclusive queue': [0, 0, 1, 1, 3],
  'AMQP: ten channels declare a queue at once': [2, 2, 3, 3, 6],
  'AMQP: bind a queue': [1, 1, 1, 1, 4],
  'AMQP: the first consumer of a queue': [1, 1, 1, 1, 3],
  'AMQP: publish until delivery': [1, 0, 1, 0, 4],
  'AMQP: publish until the confirm': [1, 0, 1, 0, 3],
  'AMQP: open a channel, publish and close it': [1, 0, 1, 0, 4],
  'AMQP: five calls in turn, with a reply queue': [10, 0, 10, 0, 40],
  'AMQP: a call with direct reply-to': [1, 0, 1, 0, 6],
  'AMQP: get and acknowledge a message': [0, 0, 0, 0, 3],
  'AMQP: get from an empty queue': [0, 0, 0, 0, 3],
  'AMQP: the first get from a queue': [1, 1, 1, 1, 3],
  'AMQP: the next message at prefetch 1': [0, 0, 0, 0, 1],
  'AMQP: 100 pipelined publishes and declarations that change nothing': [0, 0, 0, 0, 102],
  'AMQP: 100 pipelined publishes and declarations of new objects': [2, 2, 7, 7, 126],
  'Kafka: produce': [1, 0, 1, 0, 1],
  'Kafka: produce a batch of 300 kB': [1, 0, 1, 0, 1],
  'Kafka: commit offsets': [1, 1, 1, 1, 3],
  'Kafka: join a group, without the initial delay': [2, 2, 2, 2, 4],
  'Kafka: a transaction': [4, 3, 4, 3, 6],
  'Kafka: a transaction with offsets': [6, 5, 6, 5, 9],
  'RocketMQ: send': [1, 0, 1, 0, 2],
  'RocketMQ: pop and acknowledge a message': [2, 0, 2, 2, 4],
  'Create a topic': [1, 1, 4, 4, 3],
  'Jobs: add': [1, 0, 1, 0, 1],
  'Jobs: add with an id of its own': [1, 0, 1, 0, 4],
  'Jobs: add with a delay': [1, 0, 1, 0, 1],
  'Jobs: five in turn, each until its result': [15, 0, 15, 10, 26],
  'Jobs: five at once, until their results of 20 kB': [3, 0, 3, 2, 6],
  'Jobs: add until the start': [2, 0, 2, 1, 4],
  'Jobs: add until the result': [3, 0, 3, 2, 6],
  'Jobs: the first add to a new queue': [8, 7, 19, 18, 22],
  'MQTT: QoS 1 until its ack, and then a subscription': [2, 1, 2, 1, 6],
  'Actors: ask': [4, 3, 4, 3, 7],
  'Actors: five asks in turn': [20, 17, 21, 16, 42],
  'Actors: from a topic through an actor to a topic': [5, 6, 5, 6, 9],
  'Actors: through four actors to a topic': [11, 12, 13, 13, 20],
  'Actors: through four actors of one partition to a topic': [11, 12, 11, 13, 24],
};

/** Until a standalone node serves requests. The simulation leaves out the opening of the data folder. */
export const START_BOUNDS = { first: 1, afterCrash: 2 };
