/** The compared clients behind one interface. All wait for full acknowledgements and use no compression. */
import { Consumer, Producer } from '@platformatic/kafka';
import kafkajs from 'kafkajs';
import { connect } from '../../../src/client/index.ts';

export interface Driver {
  send(messages: { topic: string; key: Buffer; value: Buffer }[]): Promise<unknown>;
  /** Starts a group consumer at the beginning of the topic. */
  consume(onValue: (value: Buffer | null) => void): Promise<unknown>;
  close(): Promise<unknown>;
}

const FETCH_WAIT_MS = 100;

export const DRIVERS: Record<string, (node: { server: string; kafka: string }, topic: string) => Promise<Driver>> = {
  async callboard({ server }, topic) {
    const client = await connect({ server });
    // The other clients have no linger time.
    const producer = client.producer({ lingerMs: 0 });
    return {
      send: (messages) => producer.sendBatch(messages),
      async consume(onValue) {
        for await (const { value } of client.consumer({
          group: topic,
          topics: topic,
          from: 'begin',
          fetchWaitMs: FETCH_WAIT_MS,
        }))
          onValue(value);
      },
      close: () => client.close(),
    };
  },

  async kafkajs(node, topic) {
    const kafka = new kafkajs.Kafka({ brokers: [node.kafka], logLevel: kafkajs.logLevel.NOTHING });
    const [producer, consumer] = [kafka.producer(), kafka.consumer({ groupId: topic, maxWaitTimeInMs: FETCH_WAIT_MS })];
    await producer.connect();
    return {
      send: (messages) => producer.send({ topic, messages, acks: -1 }),
      async consume(onValue) {
        await consumer.subscribe({ topic, fromBeginning: true });
        await consumer.run({
          async eachBatch({ batch }) {
            for (const { value } of batch.messages) onValue(value);
          },
        });
      },
      close: () => Promise.all([producer.disconnect(), consumer.disconnect()]),
    };
  },

  async '@platformatic/kafka'(node, topic) {
    const options = { clientId: 'bench', bootstrapBrokers: [node.kafka] };
    const [producer, consumer] = [new Producer(options), new Consumer({ ...options, groupId: topic })];
    return {
      send: (messages) => producer.send({ messages, acks: -1 }),
      async consume(onValue) {
        const stream = await consumer.consume({
          topics: [topic],
          mode: 'earliest',
          autocommit: 1_000,
          maxWaitTime: FETCH_WAIT_MS,
        });
        stream.on('data', ({ value }) => onValue(value));
      },
      close: () => Promise.all([producer.close(), consumer.close(true)]),
    };
  },
};
