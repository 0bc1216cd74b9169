/** Headers that a shovel cannot carry to RabbitMQ. */
import { connect } from 'amqplib';
import type { ADAPTERS, Pair } from '../../support/connectors/adapters.ts';
import { folderFor, startRabbitmq } from '../../support/connectors/peers.ts';
import { testUnfitHeaders } from '../../support/connectors/unfit-headers.ts';

const RABBITMQ: (typeof ADAPTERS)[number] = {
  name: 'amqp out to RabbitMQ',
  needs: 'rabbitmq',
  isKeyed: false,
  async start(t) {
    const { url, stop } = await startRabbitmq(folderFor(t));
    const connection = await connect(url);
    t.teardown(() => connection.close().finally(stop));
    const channel = await connection.createChannel();
    const pairs: Pair[] = [];
    await channel.assertQueue('q');
    await channel.bindQueue('q', 'amq.fanout', '');
    await channel.consume('q', (one) => one && pairs.push([one.fields.routingKey, `${one.content}`]), { noAck: true });
    return { definition: { to: { amqp: { url, exchange: 'amq.fanout' } } }, received: () => pairs };
  },
};

testUnfitHeaders(RABBITMQ);
