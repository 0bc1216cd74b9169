/** The client's queue workers and requesters on a real node, while logins end and topics are recreated. */
import test from 'ava';
import type { CallboardError } from '../../../src/client/index.ts';
import { PASSWORD, rule, secureNode } from '../../support/secure-node.ts';
import { until } from '../../support/until.ts';

const { admin: client, access, addUser, open, stop } = await secureNode();
const admin = client.admin();
const producer = client.producer();
const onError = (): void => {};
test.after.always(stop);

const polled = (queue: string) =>
  until(async () => (await admin.queues.describe(queue)).workers?.length, { retryErrors: true });

const REVOCATIONS: Record<string, (name: string) => Promise<unknown>> = {
  'removed-rule': (name) => access.removeRules([rule(name, `read group ${name}`)]),
  'topic-mode': (name) => access.setTopicMode(name, 'write-only'),
  ban: (name) => access.ban({ type: 'user', name }),
  'deleted-user': (name) => access.deleteUser(name),
  'new-password': (name) => access.alterUser(name, { password: 'another-long-password' }),
};

for (const [name, revoke] of Object.entries(REVOCATIONS))
  test(`a waiting worker fails and leaves the message to others: ${name}`, async (t) => {
    const options = { queue: name, topics: name, onError };
    await admin.queues.declare(name, { topics: name });
    const worker = await open(await addUser(name, `read group ${name}`, `read topic ${name}`));
    const outcome = worker
      .queue(options)
      .receive()
      .then(
        () => 'received',
        ({ code }: CallboardError) => code,
      );
    await polled(name);
    await revoke(name);
    await producer.send({ topic: name, value: 'job' });
    t.regex(await outcome, /DENIED|BANNED|AUTHENTICATION/);
    await access.setTopicMode(name, 'read-write');
    t.like(await client.queue(options).receive(), [{ deliveryCount: 1 }]);
  });

for (const [kind, settings] of [
  ['partition', {}],
  ['indexed', { priorityMax: 1 }],
] as const)
  for (const moment of ['during', 'between'])
    test(`a worker (${kind}) follows a topic that is recreated ${moment} its polls`, async (t) => {
      const name = `${kind}-${moment}`;
      const worker = client.queue({ queue: name, topics: [name, 'spare'], settings, onError });
      const first = worker.receive(moment === 'during' ? {} : { waitMs: 0 });
      await (moment === 'during' ? polled(name) : first);
      await admin.deleteTopic(name);
      await admin.createTopic(name);
      const received = moment === 'during' ? first : worker.receive();
      await producer.send({ topic: name, value: 'job' });
      t.like(await received, [{ topic: name, offset: 0, deliveryCount: 1 }]);
    });

for (const isRevoked of [false, true])
  test(`an indexed queue gets the first record of a recreated topic ${isRevoked ? 'once a user with the right binds it' : 'without a worker'}`, async (t) => {
    const name = `rebound-${isRevoked}`;
    await admin.createTopic(name);
    const owner = await open(await addUser(name, `all group ${name}`, `read topic ${name}`));
    await owner.admin().queues.declare(name, { topics: name, settings: { lengthMax: 10 } });
    await admin.deleteTopic(name);
    if (isRevoked) await access.removeRules([rule(name, `read topic ${name}`)]);
    await admin.createTopic(name);
    await producer.send({ topic: name, value: 'job' });
    t.is((await admin.queues.describe(name)).ready, isRevoked ? 0 : 1);
    const received = await client.queue({ queue: name, topics: name }).receive({ waitMs: 0 });
    t.deepEqual(
      received.map((message) => message.text()),
      ['job'],
    );
  });

test('a worker logs in again when its login ends', async (t) => {
  const name = 'renewed';
  await admin.queues.declare(name, { topics: name });
  const worker = await open(await addUser(name, `read group ${name}`, `read topic ${name}`));
  const received = worker.queue({ queue: name, topics: name, onError }).receive();
  await polled(name);
  await access.alterUser(name, { password: PASSWORD });
  await producer.send({ topic: name, value: 'job' });
  t.like(await received, [{ deliveryCount: 1 }]);
});

for (const [name, settings] of Object.entries({ 'only-partition': {}, 'only-indexed': { priorityMax: 1 } }))
  test(`a worker reports that its only topic is gone, and waits for a new one: ${name}`, async (t) => {
    const errors: string[] = [];
    const onError = ({ message }: CallboardError) => void errors.push(message);
    const received = client.queue({ queue: name, topics: name, settings, onError }).receive();
    await polled(name);
    await admin.deleteTopic(name);
    await Promise.race([received, until(() => errors.some((message) => message.includes(name)))]);
    await admin.createTopic(name);
    await producer.send({ topic: name, value: 'job' });
    t.like(await received, [{ topic: name, offset: 0 }]);
  });

for (const [name, code, change] of [
  ['denied', /TOPIC_DENIED/, () => access.removeRules([rule('denied', 'read topic denied.reply')])],
  ['deleted', /UNKNOWN_(TOPIC|PARTITION)/, () => admin.deleteTopic('deleted.reply')],
] as const)
  test(`a waiting request fails if its reply topic is ${name}`, async (t) => {
    for (const topic of [name, `${name}.reply`]) await admin.createTopic(topic);
    const requester = await open(await addUser(name, `write topic ${name}`, `read topic ${name}.reply`));
    const failure = t.throwsAsync<CallboardError>(
      requester.request({ topic: name, value: 'question' }, { timeoutMs: 60_000 }),
    );
    const [request] = await client.queue({ queue: name, topics: name }).receive();
    await change();
    const headers = { 'correlation-id': request?.header('correlation-id') ?? '' };
    if (name === 'denied') await producer.send({ topic: `${name}.reply`, value: 'answer', headers });
    t.regex((await failure).code, code);
  });
