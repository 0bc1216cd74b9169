/**
 * Data format 2 keeps opening. The node runs on a folder that a one-node cluster left after kill -9. A failure here
 * means a breaking change: fix the code instead of recording the folder again.
 */
import { rmSync } from 'node:fs';
import test from 'ava';
import { restoreFolder } from '../../support/compatibility/fixtures.ts';
import {
  ACCOUNT,
  FORMAT_2_ARCHIVE,
  SCHEMA,
  SESSION,
  startOneNodeCluster,
} from '../../support/compatibility/format-2.ts';
import { readTexts } from '../../support/plugins.ts';

const data = restoreFolder(FORMAT_2_ARCHIVE);
const cluster = await startOneNodeCluster(data);

test.afterEach.always((t) => {
  if (!t.passed) t.log(`the node ${cluster.node.pid ? 'is running' : 'has exited'}:\n${cluster.node.log}`);
});

test.after.always(async () => {
  await cluster.stop();
  rmSync(data, { recursive: true });
});

test.serial('the account logs in with its rights and reads the topic', async (t) => {
  await using client = await cluster.connect(ACCOUNT);
  t.deepEqual(await readTexts(client, 'orders', 3), ['acked', 'rejected', 'waiting']);
  await t.throwsAsync(client.admin().describeTopic('reminders'), { code: 'TOPIC_DENIED' });
});

test.serial('the schema keeps its id and version', async (t) => {
  t.like(await cluster.registry('/subjects/orders-value/versions/latest'), { id: 1, version: 1, schema: SCHEMA });
});

test.serial('the queue keeps its position and its dead letter', async (t) => {
  await using client = await cluster.connect();
  const messages = await client.queue({ queue: 'work', topics: 'orders' }).receive();
  t.deepEqual(
    messages.map((message) => message.text()),
    ['waiting'],
  );
  const letters = await client.admin().deadLetters.list('work');
  t.deepEqual(
    letters.map(({ message, error, origin }) => [message.text(), error, origin.offset]),
    [['rejected', 'out of stock', 1]],
  );
});

test.serial('the scheduled message is delivered', async (t) => {
  await using client = await cluster.connect();
  const { scheduled } = client.admin();
  // A year after the recording, the message is due without help.
  for (const { handle, deliverAt } of await scheduled.list({ topic: 'reminders' }))
    if (deliverAt > Date.now()) await scheduled.reschedule(handle, { delayMs: 0 });
  t.deepEqual(await readTexts(client, 'reminders', 1), ['renew']);
});

test.serial('the MQTT session keeps its backlog and subscription, and the retained message stays', async (t) => {
  const resumed = await cluster.mqtt(SESSION);
  t.true(resumed.connack.sessionPresent);
  t.deepEqual(await resumed.take(), ['sensors/hall=21']);
  const fresh = await cluster.mqtt();
  await fresh.subscribe('sensors/hall');
  t.like(await fresh.next('publish'), { retain: true, payload: Buffer.from('21') });
  await fresh.publish('sensors/roof', '4');
  t.deepEqual(await resumed.take(), ['sensors/roof=4']);
});
