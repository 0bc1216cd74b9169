import { setTimeout } from 'node:timers/promises';
import test from 'ava';
import { Holds } from '../../../src/plugins/worker/holds.ts';
import { until } from '../../support/until.ts';

test("a hold waits for the singleton's write under way, and keeps later ones back until it is released", async (t) => {
  let stored = { version: 0, documents: [] as { json: string | null }[] };
  const read = async () => stored;
  const broker = {
    ...{ node: 1, findTopic: async () => undefined, readDocuments: read, ask: read },
    async writeDocuments(_: string, writes: typeof stored.documents) {
      stored = { version: stored.version + 1, documents: writes.filter(({ json }) => json !== null) };
    },
  };
  const [source, redrive] = [new Holds(broker as never, 'g', -1), new Holds(broker as never, 'g', 0)];
  const slow = Promise.withResolvers<void>();
  const order: string[] = [];
  const writing = source.tryWrite('t', 0, () => slow.promise.then(() => order.push('written')));
  const taking = redrive.take('t', 0, true).then(() => order.push('held'));
  await until(() => source.isHeld('t', 0));
  const confirming = source.confirm();
  t.false(await source.tryWrite('t', 0, async () => order.push('overtaken')));
  t.true(await source.tryWrite('other', 0, () => setTimeout(100)));
  slow.resolve();
  await Promise.all([writing, confirming, taking]);
  await redrive.release();
  t.true(await source.tryWrite('t', 0, async () => order.push('later')));
  t.deepEqual(order, ['written', 'held', 'later']);
});
