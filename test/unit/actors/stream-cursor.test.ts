import test from 'ava';
import { StreamCursor } from '../../../actors/amqp/coordinator/stream-cursor.ts';

test('a stream consumer gets a message that arrives while an empty read is completing', (t) => {
  const reads: ((read: object) => void)[] = [];
  const delivered: object[] = [];
  const host = {
    after: (_ms: number, run: () => void) => run(),
    peek: (_queue: object, _from: number, _count: number, done: (read: object) => void) => reads.push(done),
  };
  const queue = { ready: 0, nextPosition: 0 };
  const consumer = { credit: { messages: 8, bytes: 1_000 }, deliver: (all: object[]) => delivered.push(...all) };
  const cursor = new StreamCursor(host as never, queue as never, consumer as never, {} as never, null);
  const message = { position: 0, timestamp: 1, key: null, value: Buffer.from('late'), headers: [] };
  cursor.wake();
  Object.assign(queue, { ready: 1, nextPosition: 1 });
  cursor.wake();
  for (const value of [[], [message], []]) reads.shift()?.(value);
  t.deepEqual(delivered, [message]);
  t.is(reads.length, 0);
});
