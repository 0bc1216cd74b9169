/** Turns each order into one invoice and one shipment, however often the program is killed. */
import { connect, serializers, typedTopic } from 'callboard';

const orders = typedTopic('orders', { value: serializers.json() });
const invoices = typedTopic('invoices', { value: serializers.json() });

const client = await connect();
const producer = client.transactionalProducer({ transactionalId: 'billing-1' });
await producer.open();

const consumer = client.consumer({
  group: 'billing',
  topics: orders.name,
  from: 'beginning',
  autoCommitMs: 0,
  sessionMs: 6_000,
});
process.once('SIGINT', () => consumer.close());
await consumer.run(async (message) => {
  const { value: amount } = orders.decode(message);
  await producer.transaction((tx) => {
    tx.send(invoices.encode({ value: { amount } }));
    tx.send({ topic: 'shipments', value: message.value });
    tx.consumed(consumer, message);
  });
  console.log(`invoiced ${amount}`);
});
await client.close();
