/** A test cluster can be kept within a range of ports. */
import { once } from 'node:events';
import { createServer } from 'node:net';
import test from 'ava';
import { freePorts, portsIn } from '../../../src/testing/free-ports.ts';

test('a range gives each of its free ports once, and then refuses', async (t) => {
  const first = await freePorts(5);
  const taken = createServer().listen(first + 1, '127.0.0.1');
  t.teardown(() => taken.close());
  await once(taken, 'listening');
  const take = portsIn([first, first + 4]);
  t.deepEqual([await take(2), await take()], [first + 2, first + 4]);
  await t.throwsAsync(take(), { message: /too few free ones/ });
  t.throws(() => portsIn([2, 1]), { message: /ports is 2 to 1/ });
});
