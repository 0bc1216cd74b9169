/** What a worker reports while a part of its queue has no coordinator. */
import test from 'ava';
import { fault } from '../../../src/model/faults.ts';
import type { Reply } from '../../../src/requests/request.ts';
import { connected } from '../../support/client/world.ts';

test('a worker reports an unavailable part only once the outage has lasted', async (t) => {
  const { node, clock, client } = await connected();
  const parts = [{ queue: { name: 'work' }, messages: [], fault: fault('UNAVAILABLE', 'no leader') }];
  const replies: Record<string, Reply> = {
    defineQueue: { call: 'defineQueue', definition: { name: 'work', kind: 'partition', settings: {}, share: {} } },
    receive: { call: 'receive', leaseMs: 30_000, parts },
  };
  node.createTopic('orders');
  node.fate = ({ call }) => replies[call];
  const errors: string[] = [];
  const worker = client.queue({ queue: 'work', topics: 'orders', onError: ({ code }) => errors.push(code) });
  async function pollFor(seconds: number): Promise<void> {
    for (let second = 0; second < seconds; second++) {
      await clock.until(worker.receive({ waitMs: 0 }));
      await clock.advance(1_000);
    }
  }
  await pollFor(8);
  await clock.advance(5_000);
  await pollFor(8);
  t.deepEqual(errors, []);
  await pollFor(4);
  t.is(errors[0], 'UNAVAILABLE');
});
