/** The deletion of a topic, and a purge or deletion of its queue, are both taken back in the reverse order. */
import anyTest from 'ava';
import { runCli, site } from '../../support/mirror/support.ts';

const test = anyTest.serial;
const node = await site();
const { admin, client, send } = node;
anyTest.after.always(() => node.stop());

const ORDERS = [
  ['queue purge', 'topic delete'],
  ['queue delete', 'topic delete'],
  ['topic delete', 'queue delete'],
];
/** The deletion of an indexed queue does not keep its entries of a kept topic. */
const ordersOf = (priorityMax: number) => (priorityMax > 0 ? ORDERS.slice(0, 2) : ORDERS);

for (const priorityMax of [0, 2])
  for (const [index, commands] of ordersOf(priorityMax).entries())
    test(`${commands.join(', then ')}, with priorityMax ${priorityMax}`, async (t) => {
      const name = `n${priorityMax}${index}`;
      await admin.createTopic(name);
      await admin.queues.declare(name, { topics: name, settings: priorityMax > 0 ? { priorityMax } : {} });
      await send(name, 'a', 'b', 'c');
      t.is((await admin.queues.describe(name)).ready, 3);
      const ids: string[] = [];
      for (const words of commands) {
        const { text } = await runCli([
          ...words.split(' '),
          name,
          ...(words === 'topic delete' ? ['--yes'] : []),
          '--server',
          node.server,
        ]);
        ids.unshift(/undo apply (\w+)/.exec(text)?.[1] ?? t.fail(text));
      }
      for (const id of ids) await admin.undo.apply(id);
      const worker = client.queue({ queue: name, topics: name });
      const values: string[] = [];
      while (values.length < 3) {
        const messages = await worker.receive({ messagesMax: 3, signal: AbortSignal.timeout(8_000) });
        values.push(...messages.map(({ value }) => String(value)));
      }
      await worker.close();
      t.deepEqual(values, ['a', 'b', 'c']);
    });
