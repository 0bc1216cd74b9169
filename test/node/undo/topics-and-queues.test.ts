/** The deletion of a topic, and a purge or deletion of its queue, are both taken back, whichever the operator tries first. */
import amqp from 'amqplib';
import anyTest from 'ava';
import { apiClient } from '../../support/http.ts';
import { runCli, site } from '../../support/mirror/support.ts';

const test = anyTest.serial;
const node = await site({ 'amqp.port': 0 });
const { admin, client, send } = node;
anyTest.after.always(() => node.stop());

const ORDERS = [
  ['queue purge', 'topic delete'],
  ['queue delete', 'topic delete'],
  ['topic delete', 'queue delete'],
];

/** Makes the mistakes, and undoes them. An undo that must wait for the other one is repeated after it. */
async function makeAndUndo(name: string, commands: readonly string[], isOldestFirst: boolean): Promise<void> {
  const ids: string[] = [];
  for (const words of commands) {
    const yes = words === 'topic delete' ? ['--yes'] : [];
    const { text } = await runCli([...words.split(' '), name, ...yes, '--server', node.server]);
    ids.push(/undo apply (\w+)/.exec(text)?.[1] ?? text);
  }
  const [first = '', second = ''] = isOldestFirst ? ids : ids.reverse();
  const refusal = await admin.undo.apply(first).then(() => undefined, String);
  if (refusal?.includes(`undo apply ${second}`) === false) throw new Error(refusal);
  await admin.undo.apply(second);
  if (refusal !== undefined) await admin.undo.apply(first);
}

for (const [index, commands] of ORDERS.entries())
  for (const isOldestFirst of [false, true]) {
    const title = `${commands.join(', then ')}, undone ${isOldestFirst ? 'oldest' : 'newest'} first`;
    for (const priorityMax of [0, 2])
      test(`${title}, with priorityMax ${priorityMax}`, async (t) => {
        const name = `n${priorityMax}${index}${isOldestFirst}`;
        await admin.createTopic(name);
        await admin.queues.declare(name, { topics: name, settings: priorityMax > 0 ? { priorityMax } : {} });
        await send(name, 'done');
        const earlier = client.queue({ queue: name, topics: name });
        await (await earlier.receive())[0]?.ack();
        await earlier.close();
        await send(name, 'a', 'b', 'c');
        t.is((await admin.queues.describe(name)).ready, 3);
        await makeAndUndo(name, commands, isOldestFirst);
        await send(name, 'd');
        await using worker = client.queue({ queue: name, topics: name });
        const values: string[] = [];
        while (values.length < 4) {
          const messages = await worker.receive({ messagesMax: 4, signal: AbortSignal.timeout(8_000) });
          values.push(...messages.map(({ value }) => String(value)));
        }
        t.deepEqual(values, ['a', 'b', 'c', 'd']);
      });

    test(`${title}, with jobs`, async (t) => {
      const name = `j${index}${isOldestFirst}`;
      const jobs = client.jobs(name);
      await jobs.add('mail', 1, { id: 'waiting' });
      await jobs.add('mail', 2, { id: 'delayed', delayMs: '1h' });
      await makeAndUndo(name, commands, isOldestFirst);
      await jobs.add('mail', 3, { id: 'waiting' });
      t.like(await jobs.counts(), { waiting: 1, delayed: 1 });
    });
  }

test('an AMQP queue that is deleted after its topic gets its messages back', async (t) => {
  const port = node.node.listeners?.find(({ name }) => name === 'amqp')?.port;
  const connection = await amqp.connect(`amqp://127.0.0.1:${port}`);
  t.teardown(() => connection.close());
  const channel = await connection.createConfirmChannel();
  await channel.assertQueue('tasks', { durable: true });
  for (const value of 'ab') channel.sendToQueue('tasks', Buffer.from(value), { persistent: true });
  await channel.waitForConfirms();
  await admin.deleteTopic('amqp');
  await apiClient(node.url)('DELETE /amqp/queue?name=tasks');
  const [ofQueue = '', ofTopic = ''] = (await admin.undo.list()).map(({ id }) => id);
  await t.throwsAsync(admin.undo.apply(ofQueue), { message: new RegExp(`undo apply ${ofTopic}`) });
  await admin.undo.apply(ofTopic);
  await admin.undo.apply(ofQueue);
  const next = () => channel.get('tasks', { noAck: true }).then((got) => got && String(got.content));
  t.deepEqual([await next(), await next(), await next()], ['a', 'b', false]);
});
