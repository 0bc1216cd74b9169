/** The limit on real nodes. Each `Slots` object stands for one test process. */
import { setTimeout as sleep } from 'node:timers/promises';
import test from 'ava';
import { freePorts } from '../../../src/testing/free-ports.ts';
import { bind, Slots } from '../../support/slots.ts';
import { until } from '../../support/until.ts';

async function machine(limit: number) {
  const port = await freePorts(limit + 2);
  const isTaken = async (slot: number): Promise<boolean> => {
    const socket = await bind(port + 2 + slot);
    socket?.close();
    return socket === null;
  };
  return { process: () => new Slots(port, limit), isTaken };
}

const waits = async (taking: Promise<unknown>): Promise<boolean> =>
  (await Promise.race([taking, sleep(300, 'waits')])) === 'waits';

test('a cluster waits for its slots, and a later node does not overtake it', async (t) => {
  const { process, isTaken } = await machine(3);
  const release = await process().take(2);
  const cluster = process().take(3);
  await until(() => isTaken(2));
  const node = process().take(1);
  t.true(await waits(cluster));
  release();
  const releaseCluster = await cluster;
  t.true(await waits(node));
  releaseCluster();
  (await node)();
});

test('a cluster that is larger than the limit takes all slots', async (t) => {
  const { process, isTaken } = await machine(2);
  const release = await process().take(5);
  t.deepEqual([await isTaken(0), await isTaken(1)], [true, true]);
  release();
  release();
  t.deepEqual([await isTaken(0), await isTaken(1)], [false, false]);
});

test('processes that hold slots and need more exceed the limit one at a time', async (t) => {
  const { process } = await machine(3);
  const processes = [process(), process()];
  const held = await Promise.all(processes.map((one) => one.take(1)));
  const more = processes.map((one, index) => one.take(3).then((release) => ({ index, release })));
  const first = await Promise.race(more);
  const second = more[1 - first.index];
  if (second === undefined) return t.fail('there are two requests');
  t.true(await waits(second));
  first.release();
  for (const release of [(await second).release, ...held]) release();
});
