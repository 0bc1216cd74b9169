/** Sends a message and consumes it, as a project that has installed the package would. */
import { connect } from 'callboard';

const client = await connect(); // CALLBOARD_SERVER, or 127.0.0.1:7625
const producer = client.producer(); // create one, and reuse it
const { partition, offset } = await producer.send({ topic: 'invoices', key: 'customer-7', value: 'hello' });
console.log(`stored in partition ${partition} at offset ${offset}`);

const consumer = client.consumer({ group: 'billing', topics: ['invoices'], from: 'begin' });
for await (const message of consumer) {
  console.log(`${message.partition}/${message.offset}: ${message.value}`);
  await consumer.commit(message); // the next run continues after this message
  break;
}
await client.close();
