/** Fills queues from prepared frames and drains them without decoding, so that the broker is the bottleneck. */
import amqplib from 'amqplib';
import { FRAME } from '../../../src/protocols/amqp/frames.ts';
import { encode, frame, Wire } from '../../support/amqp-wire.ts';
import { VALUE } from './broker.ts';

const RUN = 1_000;
const UNCONFIRMED_MAX = 10_000;
const PREFETCH = 2_000;
/** The content header of a persistent message. */
const HEADER = Uint8Array.of(0, 60, 0, 0, 0, 0, 0, 0, 0, 0, 0, VALUE.length, 0x10, 0, 2);

export async function withChannel<T>(port: number, use: (channel: amqplib.ConfirmChannel) => Promise<T>): Promise<T> {
  const connection = await amqplib.connect(`amqp://127.0.0.1:${port}?heartbeat=0`, { noDelay: true });
  // The pending call is rejected with the same error.
  connection.on('error', () => {});
  try {
    return await use((await connection.createConfirmChannel()).on('error', () => {}));
  } finally {
    // It is closed already if its node was killed.
    await Promise.allSettled([connection.close()]);
  }
}

export const lengthOf = (port: number, queue: string): Promise<number> =>
  withChannel(port, async (channel) => (await channel.checkQueue(queue)).messageCount);

export const declareFanout = (port: number, queues: readonly string[]): Promise<void> =>
  withChannel(port, async (channel) => {
    for (const queue of queues) {
      await channel.assertQueue(queue);
      await channel.bindQueue(queue, 'amq.fanout', '');
    }
  });

/** Throws unless each queue has this length and delivers a message, which it gets back. */
export const checkQueues = (port: number, queues: readonly string[], length: number): Promise<void> =>
  withChannel(port, async (channel) => {
    for (const queue of queues) {
      const { messageCount } = await channel.checkQueue(queue);
      if (messageCount !== length) throw new Error(`${queue} has ${messageCount} of ${length} messages`);
      if (!(await channel.get(queue))) throw new Error(`${queue} delivers nothing`);
    }
  });

async function withWire(port: number, use: (wire: Wire, done: () => void) => void): Promise<void> {
  const wire = await Wire.open(port);
  await new Promise<void>((resolve, reject) => {
    wire.socket.once('error', reject).once('close', () => reject(new Error('the broker closed the connection')));
    use(wire, resolve);
  });
  wire.socket.end();
}

export function fill(port: number, count: number, to: { exchange: string } | { routingKey: string }): Promise<void> {
  const one = Buffer.concat([
    encode(['basic.publish', { ...to, properties: null }]),
    frame(FRAME.header, 1, HEADER),
    frame(FRAME.body, 1, VALUE),
  ]);
  const run = Buffer.alloc(RUN * one.length, one);
  let sent = 0;
  let confirmed = 0;
  return withWire(port, (wire, done) => {
    wire.onMethod = (method) => {
      if (method.name === 'basic.ack') confirmed = Math.max(confirmed, method.deliveryTag);
      else if (method.name !== 'confirm.select-ok') wire.socket.destroy(new Error(JSON.stringify(method)));
      for (; sent < count && sent - confirmed < UNCONFIRMED_MAX; sent += RUN)
        wire.socket.write(run.subarray(0, (count - sent) * one.length));
      if (confirmed === count) done();
    };
    wire.send(['confirm.select']);
  });
}

/** Receives and acknowledges all `count` messages of a queue. */
export const consume = (port: number, queue: string, count: number): Promise<void> =>
  withWire(port, (wire, done) => {
    let rest = Buffer.alloc(0);
    let received = 0;
    wire.socket.removeAllListeners('data').on('data', (chunk: Buffer) => {
      const input = Buffer.concat([rest, chunk]);
      let at = 0;
      for (
        ;
        at + 8 <= input.length && at + 8 + input.readUInt32BE(at + 3) <= input.length;
        at += 8 + input.readUInt32BE(at + 3)
      )
        if (input[at] === FRAME.body && (++received % (PREFETCH / 4) === 0 || received === count))
          wire.send(['basic.ack', { deliveryTag: received, multiple: true }]);
      rest = input.subarray(at);
      if (received === count) done();
    });
    wire.send(['basic.qos', { prefetchCount: PREFETCH }], ['basic.consume', { queue, consumerTag: 'bench' }]);
  });
