/** An operator's purge, deletion, clean or reset of a queue is taken back. */

import amqplib from 'amqplib';
import test from 'ava';
import { basic } from '../../support/http.ts';
import { freePort } from '../../support/node.ts';
import { portOf } from '../../support/rocketmq-wire.ts';
import { PASSWORD } from '../../support/secure-node.ts';
import { undoNode } from '../../support/undo-node.ts';
import { until } from '../../support/until.ts';

const managementPort = await freePort();
const site = await undoNode({ 'amqp.port': 0, 'amqp.managementPort': managementPort, shards: 2 });
const { node, client, api, run, succeeds, mistake, entriesOf } = site;
const admin = client.admin();
const amqp = await amqplib.connect(`amqp://admin:${PASSWORD}@127.0.0.1:${portOf(node, 'amqp')}`);
test.after.always(() => amqp.close().finally(site.stop));

const valuesIn = async (queue: string, state = 'waiting') =>
  (await admin.queues.messages.list(queue, { state: state as 'waiting' })).messages.map(({ message }) =>
    String(message.value),
  );

/** Leases the first messages, and settles them all in one way. */
async function settle(name: string, count: number, action: 'ack' | 'nack' | 'reject'): Promise<void> {
  const { queues } = await client.call({ call: 'listQueues', name });
  const places = queues.flatMap(({ queue }) =>
    'topic' in queue ? { topic: queue.topic, partition: queue.partition } : [],
  );
  const lease = {
    call: 'receive',
    name,
    owner: 'test',
    places,
    messagesMax: count,
    bytesMax: 1e6,
    waitMs: 5_000,
  } as const;
  for (const { queue, messages } of (await client.call(lease)).parts) {
    const delay = action === 'nack' && { delayMs: 3_600_000 };
    const settlements = messages.map(({ position, leaseId }) => ({
      first: position,
      last: position,
      leaseId,
      action,
      ...delay,
    }));
    await client.call({ call: 'settle', queue, owner: 'test', settlements });
  }
}

for (const [kind, settings] of [
  ['partition', ''],
  ['indexed', ' --set priorityMax=3'],
] as const) {
  async function fill(t: Parameters<typeof succeeds>[0], name: string): Promise<void> {
    await succeeds(t, `queue create ${name} --topic ${name} --set leaseMs=77s${settings}`);
    await succeeds(t, `pub ${name} acked retried a b`);
    await settle(name, 1, 'ack');
    await settle(name, 1, 'nack');
  }

  test(`a purged ${kind} queue gets its messages back, before those that came since`, async (t) => {
    const name = `purged-${kind}`;
    await fill(t, name);
    const undo = await mistake(t, `queue purge ${name}`);
    t.like(await entriesOf(name), [{ action: 'queue purge', messages: 3 }]);
    t.like(await admin.queues.describe(name), { ready: 0, delayed: 0 });
    await succeeds(t, `pub ${name} done c`);
    await settle(name, 1, 'ack');
    t.regex(await succeeds(t, `${undo} --dry-run`), /3 messages/);
    t.deepEqual(await valuesIn(name), ['c']);
    await succeeds(t, undo);
    t.deepEqual(await valuesIn(name), ['a', 'b', 'c']);
    t.like((await admin.queues.messages.list(name, { state: 'retrying' })).messages, [{ attempts: 1 }]);
    await settle(name, 3, 'ack');
    t.like(await admin.queues.describe(name), { ready: 0, delayed: 1 });
  });

  for (const isDeclared of [false, true])
    test(`a deleted ${kind} queue returns with its settings${isDeclared ? ', although it was declared again' : ''}`, async (t) => {
      const name = `deleted-${kind}-${isDeclared}`;
      await fill(t, name);
      const undo = await mistake(t, `queue delete ${name}`);
      t.false((await admin.queues.list()).some((queue) => queue.name === name));
      await succeeds(t, `pub ${name} c`);
      if (isDeclared) await admin.queues.declare(name, { topics: name });
      await succeeds(t, undo);
      t.deepEqual(await valuesIn(name), ['a', 'b', 'c']);
      t.like(await admin.queues.describe(name), {
        ready: 3,
        delayed: 1,
        topics: [name],
        settings: { leaseMs: 77_000 },
      });
    });

  test(`cleaned messages and deleted dead letters return to the ${kind} queue`, async (t) => {
    const name = `cleaned-${kind}`;
    await fill(t, name);
    await settle(name, 1, 'reject');
    await until(async () => (await admin.deadLetters.list(name)).length === 1);
    const commands = [
      `queue clean ${name} --state waiting`,
      `queue clean ${name} --state retrying`,
      `dlq delete ${name} --all`,
    ];
    const undos = [];
    for (const command of commands) undos.push(await mistake(t, command));
    t.like(await admin.queues.messages.counts(name), { waiting: 0, retrying: 0, failed: 0 });
    for (const undo of undos) await succeeds(t, undo);
    t.like(await admin.queues.messages.counts(name), { waiting: 1, retrying: 1, failed: 1 });
    t.deepEqual(await valuesIn(name), ['b']);
  });
}

test('resets are taken back, the latest first', async (t) => {
  await succeeds(t, 'queue create moved --topic moved');
  await succeeds(t, 'pub moved acked a b');
  await settle('moved', 1, 'ack');
  const first = await mistake(t, 'queue reset moved --topic moved --to beginning');
  const second = await mistake(t, 'queue reset moved --topic moved --to end');
  t.true((await run(first)).text.includes(`first run "callboard ${second}"`));
  await succeeds(t, second);
  await succeeds(t, first);
  t.deepEqual(await valuesIn('moved'), ['a', 'b']);
});

test('the ids of purged jobs are free, and in use again after the undo', async (t) => {
  const jobs = client.jobs('mails');
  await jobs.add('send', 1, { id: 'one' });
  await jobs.add('send', 2, { id: 'two' });
  await jobs.add('send', 3, { id: 'later', delayMs: 3_600_000 });
  const undo = await mistake(t, 'queue purge mails');
  t.regex((await run('queue reset mails --topic mails --to beginning')).text, /job queue.*callboard undo list/s);
  await jobs.add('send', 4, { id: 'one' });
  t.like(await admin.queues.messages.counts('mails'), { waiting: 1, delayed: 1 });
  await succeeds(t, undo);
  await jobs.add('send', 5, { id: 'two' });
  t.deepEqual(await valuesIn('mails'), ['1', '2', '4']);
  await succeeds(t, await mistake(t, 'queue clean mails --state delayed'));
  const deletion = await mistake(t, 'queue delete mails');
  await admin.queues.declare('mails', { topics: 'mails', settings: { jobs: true } });
  await succeeds(t, deletion);
  t.like(await admin.queues.messages.counts('mails'), { waiting: 3, delayed: 1 });
});

test("an application's clean is final, as is a purge in a topic with eraseWithinMs", async (t) => {
  await succeeds(t, 'topic create private --set eraseWithinMs=1h');
  await succeeds(t, 'queue create private --topic private');
  await succeeds(t, 'pub private a');
  const jobs = client.jobs('own');
  await jobs.add('x', 1);
  t.is(await jobs.clean('waiting'), 1);
  t.regex(await succeeds(t, 'queue purge private'), /No undo is offered/);
  t.deepEqual([await entriesOf('own'), await entriesOf('private')], [[], []]);
});

test("a new owner of a queue's name cannot get its former messages", async (t) => {
  await succeeds(t, 'queue create shared --topic payroll');
  await succeeds(t, 'pub payroll a');
  const undo = await mistake(t, 'queue delete shared');
  await site.addUser('heir', 'all group shared', 'all queue');
  t.regex((await run(undo, 'heir')).text, /right/);
  const channel = await amqp.createConfirmChannel();
  await channel.assertQueue('salaries');
  await api('DELETE /amqp/queue?name=salaries');
  t.not((await run(`undo apply ${(await entriesOf('salaries'))[0]?.id}`, 'heir')).code, 0);
  t.notRegex((await run('undo list', 'heir')).text, /shared|salaries/);
});

// With two shards, the queues are spread over a primary and a secondary.
test('AMQP queues return with their messages and bindings, also after the management API has removed them', async (t) => {
  const channel = await amqp.createConfirmChannel();
  const names = ['a', 'b', 'c', 'd'].map((letter) => `letters-${letter}`);
  const publish = (text: string) => channel.publish('amq.fanout', '', Buffer.from(text)) && channel.waitForConfirms();
  const manage = async (path: string) => {
    const url = `http://127.0.0.1:${managementPort}/api/queues/%2F/${path}`;
    t.is((await fetch(url, { method: 'DELETE', headers: basic('admin', PASSWORD) })).status, 204);
  };
  for (const name of names) await channel.assertQueue(name).then(() => channel.bindQueue(name, 'amq.fanout', ''));
  await publish('first');
  for (const name of names) await manage(`${name}/contents`);
  await publish('second');
  for (const name of names) await manage(name);
  for (const name of names.slice(0, 2))
    await channel.assertQueue(name).then(() => channel.sendToQueue(name, Buffer.from('new')));
  await channel.waitForConfirms();
  for (const name of names) for (const { id } of await entriesOf(name)) await admin.undo.apply(id);
  await publish('third');
  for (const [index, name] of names.entries()) {
    const got = [];
    for (let one = await channel.get(name, { noAck: true }); one; one = await channel.get(name, { noAck: true }))
      got.push(String(one.content));
    t.deepEqual(got, ['first', 'second', ...(index < 2 ? ['new'] : []), 'third']);
    await manage(`${name}/contents`);
    await channel.deleteQueue(name);
    t.deepEqual(await entriesOf(name), []);
  }
});
