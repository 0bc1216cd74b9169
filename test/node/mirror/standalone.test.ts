/**
 * Mirrors between two standalone nodes. The tests run side by side, each with a mirror and topics of its own, so
 * together they must stay within MIRRORS_MAX.
 */
import test from 'ava';
import type { AlertEvent } from '../../../src/admin/alerts/evaluator.ts';
import { statusText } from '../../../src/cli/mirror-text.ts';
import { MIRRORS_MAX } from '../../../src/model/mirror/spec.ts';
import { errors } from '../../../src/protocols/kafka/faults.ts';
import { freePorts } from '../../../src/testing/free-ports.ts';
import { contentsOf } from '../../support/backup/support.ts';
import { apiClient } from '../../support/http.ts';
import { append, batch } from '../../support/kafka/requests.ts';
import { Wire } from '../../support/kafka/wire.ts';
import { caughtUp, commit, problemOf, recordsIn, runCli, site, withWire } from '../../support/mirror/support.ts';
import { until } from '../../support/until.ts';

const old = await site();
const own = await site({ 'alerts.intervalMs': 500 });
const api = apiClient(own.url);
const [oldWire, ownWire] = [await Wire.connect(old.kafkaPort), await Wire.connect(own.kafkaPort)];
test.after.always(async () => {
  for (const wire of [oldWire, ownWire]) wire.end();
  await Promise.all([own.stop(), old.stop()]);
});

/** A mirror of the topics that start with its name. */
async function mirror(name: string, options = {}) {
  await own.mirrors.create(name, { from: old.from, topics: [`${name}*`], ...options });
  await caughtUp(own.client, name);
}

test('a mirror copies records, partitions and settings, and is read-only until it is promoted', async (t) => {
  await old.admin.createTopic('plain', { partitions: 2, settings: { retentionMs: 123_456_789 } });
  const zipped = old.client.producer({ compression: 'gzip' });
  await zipped.sendBatch(
    [0, 1, 1].map((partition) => ({ topic: 'plain', partition, key: 'k', value: `v${partition}` })),
  );
  t.like(await own.run('create', 'plain', '--from', old.from.join(), '--topics', 'plain*'), { code: 0 });
  await caughtUp(own.client, 'plain');
  t.deepEqual(await contentsOf(own.client, 'plain'), await contentsOf(old.client, 'plain'));
  t.is((await own.admin.describeTopic('plain')).topic.settings.retentionMs, 123_456_789);
  t.regex((await own.run('verify', 'plain')).text, /plain +equal +3 +0.*Both sides are equal/s);

  await t.throwsAsync(own.send('plain', 'x'), { code: 'TOPIC_DENIED', message: /read-only.*mirror plain/ });
  await t.throwsAsync(own.client.schedule({ topic: 'plain', value: 'x' }, { delayMs: 1_000 }), {
    code: 'TOPIC_DENIED',
  });
  const transactional = own.client.transactionalProducer({ transactionalId: 'plain' });
  await t.throwsAsync(transactional.transaction((tx) => tx.send({ topic: 'plain', value: 'x' })));
  t.is((await append(ownWire, 'plain', batch()))?.errorCode, errors.TOPIC_AUTHORIZATION_FAILED);
  t.is(await own.trim('plain', 1), errors.TOPIC_AUTHORIZATION_FAILED);
  await t.throwsAsync(own.admin.alterTopic('plain', { partitions: 3 }), { message: /partitions cannot be changed/ });
  await t.throwsAsync(own.admin.alterTopic('plain', { settings: { retentionMs: 1 } }), { message: /retentionMs/ });
  await t.throwsAsync(own.admin.deleteTopic('plain'), { message: /cannot be deleted/ });
  await t.throwsAsync(own.mirrors.delete('plain'), { message: /not promoted: plain/ });
  await own.admin.alterTopic('plain', { settings: { keyIndex: true } });

  await old.admin.alterTopic('plain', { partitions: 3, settings: { retentionMs: -1 } });
  await old.send('plain-new', 'a');
  t.regex((await own.run('promote', 'plain')).text, /now writable: plain, plain-new\n\nNothing is missing/);
  t.like((await own.admin.describeTopic('plain')).topic, { partitions: { length: 3 }, settings: { retentionMs: -1 } });
  await own.send('plain-new', 'b');
  t.deepEqual(await recordsIn(own.client, 'plain-new'), ['0:a', '1:b']);
  t.true((await own.mirrors.verify('plain')).equal);
  t.deepEqual(await own.mirrors.delete('plain'), { topics: [] });
});

test('descriptions of a topic name its mirror until it is promoted, and HTTP cannot write to it', async (t) => {
  await old.send('shown', 'a');
  await mirror('shown');
  const topic = async (...args: string[]) => (await runCli(['topic', ...args, '--server', own.server])).text;
  t.regex(await topic('describe', 'shown'), /^Read-only, because the mirror shown writes it.*mirror promote shown/m);
  t.regex(await topic('list'), /^shown .* mirror shown$/m);
  t.like(await api('GET /topics/shown'), { mirror: 'shown' });
  await t.throwsAsync(api.send('shown', ['x']), { message: /403.*read-only/ });
  await own.mirrors.promote('shown', { force: true });
  t.notRegex(await topic('describe', 'shown'), /mirror/);
  t.like(await api('GET /topics/shown'), { mirror: null });
  await api.send('shown', ['b']);
  t.deepEqual(await recordsIn(own.client, 'shown'), ['0:a', '1:b']);
});

test('dead letters for a mirrored topic are parked until it is promoted', async (t) => {
  await old.send('letters', 'theirs');
  await mirror('letters');
  await own.send('tasks', 'ours');
  const queueCli = ['queue', 'create', 'tasks', '--topic', 'tasks', '--server', own.server];
  t.like(await runCli([...queueCli, '--set', 'deliveriesMax=1', '--set', 'deadLetterTopic=letters']), { code: 0 });
  const worker = own.client.queue({ queue: 'tasks', topics: 'tasks', onError: () => {} });
  const running = worker.run(() => Promise.reject(new Error('failed')));
  t.regex(
    await until('a parked message', async () => (await own.admin.queues.describe('tasks')).parkedReason),
    /mirror letters/,
  );
  await Promise.all([worker.close(), running]);
  t.deepEqual(await recordsIn(own.client, 'letters'), ['0:theirs']);
  await own.mirrors.promote('letters', { force: true });
  await until('the dead letter', async () => (await recordsIn(own.client, 'letters')).join() === '0:theirs,1:ours');
});

test('the alerts for lag and problems fire, and clear with the promotion', async (t) => {
  for (const [name, measure] of [
    ['mirror-lag', 'mirrorLagSeconds'],
    ['mirror-failing', 'mirrorProblems'],
  ])
    await api(`PUT /alerts/rules/${name}`, { measure, subject: 'alerting/*', above: 0, forMs: 0 });
  const firing = (...expected: string[]) =>
    until(`the alerts [${expected}]`, async () => {
      const { items } = await api('GET /alerts');
      const found = items.map(({ rule, subject }: AlertEvent) => `${rule} ${subject}`);
      return (
        found
          .filter((alert: string) => alert.startsWith('mirror-'))
          .sort()
          .join() === expected.join()
      );
    });
  for (const topic of ['alerting', 'alerting-gone']) await old.send(topic, 'a');
  await mirror('alerting');
  await own.mirrors.pause('alerting');
  await old.send('alerting', 'b');
  await firing('mirror-lag alerting/alerting');
  await old.admin.deleteTopic('alerting-gone');
  await own.mirrors.resume('alerting');
  const problem = 'alerting/alerting-gone/deleted';
  await until(problem, async () =>
    (await api('GET /alerts')).items.some(({ subject }: AlertEvent) => subject === problem),
  );
  await own.mirrors.promote('alerting', { force: true });
  await t.notThrowsAsync(firing());
});

test('aborted and open transactions are not copied, and a marker at the end keeps its offset', async (t) => {
  await old.admin.createTopic('tx');
  const producer = old.client.transactionalProducer({ transactionalId: 'tx' });
  await producer.transaction((tx) => tx.send({ topic: 'tx', value: 'kept' }));
  const aborted = producer.transaction(async (tx) => {
    await tx.send({ topic: 'tx', value: 'aborted' });
    throw new Error('declined');
  });
  await t.throwsAsync(aborted);
  await mirror('tx');
  await producer.transaction(async (tx) => {
    await tx.send({ topic: 'tx', value: 'open' });
    await t.throwsAsync(own.mirrors.promote('tx', { timeoutMs: 300 }), { code: 'TIMED_OUT' });
    const { topics } = await own.mirrors.promote('tx', { force: true });
    t.deepEqual(topics, [{ topic: 'tx', partitions: [{ partition: 0, end: 4, sourceEnd: 5 }], missing: 1 }]);
  });
  await own.send('tx', 'next');
  t.deepEqual(await recordsIn(own.client, 'tx'), ['0:kept', '4:next']);
});

test("a source's producer id means nothing here, so the same id may continue at any sequence", async (t) => {
  await old.admin.createTopic('ids');
  const from = (baseSequence: number, value: string) =>
    batch({ values: [value], producer: { producerId: 7, producerEpoch: 0, baseSequence } as never });
  await append(oldWire, 'ids', from(0, 'theirs'));
  await mirror('ids');
  await own.mirrors.promote('ids', { force: true });
  await withWire(own.kafkaPort, (wire) => append(wire, 'ids', from(0, 'ours')));
  t.deepEqual(await recordsIn(own.client, 'ids'), ['0:theirs', '1:ours']);
});

test('the status has one line for all places with the same problem', async (t) => {
  const status = await own.mirrors.create('lines', { from: old.from, topics: ['none'] });
  const problems = [6, 5, 4, 3, 2, 1, 0].map(
    (partition) => ({ cause: 'source', topic: 'a', partition, message: 'down' }) as const,
  );
  const text = statusText({ ...status, problems: [...problems, { cause: 'groups', message: 'denied' }] });
  t.deepEqual(text.match(/^Problem.*/gm), [
    'Problem in a/0, a/1, a/2, a/3, a/4 and 2 more (source): down',
    'Problem (groups): denied',
  ]);
});

test('a creation that cannot work changes nothing', async (t) => {
  await Promise.all([old.send('both', 'theirs'), own.send('both', 'ours'), old.send('both-too', 'x')]);
  const create = (from: string[]) => own.mirrors.create('bad', { from, topics: ['both*'] });
  await t.throwsAsync(create(old.from), { code: 'TOPIC_EXISTS', message: /topic both: .*same name/ });
  await t.throwsAsync(create(own.from), { message: /is this cluster/ });
  await t.throwsAsync(create([`127.0.0.1:${await freePorts()}`]), { message: /cannot connect/ });
  await t.throwsAsync(create([old.url.slice('http://'.length)]), { message: /Kafka/ });
  await t.throwsAsync(create(['me:secret@host:1']), { message: /^(?!.*secret).*host:port/ });
  await t.throwsAsync(own.mirrors.status('bad'), { code: 'UNKNOWN_MIRROR' });
  await t.throwsAsync(own.admin.describeTopic('both-too'), { code: 'UNKNOWN_TOPIC' });
});

test("the copy starts where the source does, and stops when the source's retention overtakes it", async (t) => {
  for (const value of 'abc') await old.send('late', value);
  await old.trim('late', 2);
  await mirror('late');
  t.deepEqual(await recordsIn(own.client, 'late'), ['2:c']);
  t.true((await own.mirrors.verify('late')).equal);
  await own.mirrors.pause('late');
  for (const value of 'def') await old.send('late', value);
  await old.trim('late', 5);
  await own.mirrors.resume('late');
  t.like(await problemOf(own.client, 'late'), { cause: 'overtaken', topic: 'late', partition: 0 });
  t.regex(await (await fetch(`${own.url}/metrics`)).text(), /mirror_problems\{.*late.*overtaken.*\} 1/);
  await t.throwsAsync(own.mirrors.promote('late'), { message: /offsets 3 to 4/ });
  await own.mirrors.resume('late', { skipMissing: true });
  await until(async () => (await recordsIn(own.client, 'late')).join() === '5:f');
  t.regex(
    (await own.run('promote', 'late', '--idle', '1s')).text,
    /Missing in late\/0: 2 skipped offsets between 3 and 4/,
  );
});

test('a recreated topic is not copied into the old one, and can be copied again', async (t) => {
  await old.send('again', 'first');
  await mirror('again');
  await old.admin.deleteTopic('again');
  await old.admin.createTopic('again');
  await withWire(old.kafkaPort, (wire) => append(wire, 'again', batch({ values: ['x', 'y'] })));
  await problemOf(own.client, 'again', 'recreated');
  t.deepEqual(await recordsIn(own.client, 'again'), ['0:first']);
  t.is((await own.run('verify', 'again')).code, 5);
  await own.mirrors.pause('again');
  await own.admin.deleteTopic('again');
  await own.mirrors.resume('again');
  await until(async () => (await own.mirrors.verify('again')).topics[0]?.records === 2);
});

test('a reverse sets aside what only the old source has, and then follows the promoted side', async (t) => {
  await old.send('back', 'shared');
  await mirror('back');
  await t.throwsAsync(old.mirrors.reverse('back', { from: own.from, topics: ['back'] }), { message: /not promoted/ });
  await own.mirrors.promote('back', { force: true });
  await Promise.all([old.send('back', 'lost', 'too'), own.send('back', 'new')]);
  const reverse = ['reverse', 'back', '--from', own.from.join(), '--topics', 'back'];
  t.regex((await old.run(...reverse, '--dry-run')).text, /Replaces back .*Up to 2 messages .*Nothing was changed/s);
  const { code, text } = await old.run(...reverse);
  t.is(code, 0, text);
  t.regex(text, /Up to 2 messages/);
  const into = /They are in the topic (\S+):/.exec(text)?.[1] ?? '';
  t.deepEqual(await recordsIn(old.client, into), ['1:lost', '2:too']);
  await caughtUp(old.client, 'back');
  t.like(await old.mirrors.verify('back'), { equal: true, topics: [{ records: 2 }] });
  t.is(
    (await withWire(old.kafkaPort, (wire) => append(wire, 'back', batch())))?.errorCode,
    errors.TOPIC_AUTHORIZATION_FAILED,
  );
});

test('the dry runs of a promotion and a deletion count what is lost, and change nothing', async (t) => {
  await old.send('dry', 'a', 'b');
  await mirror('dry');
  await own.mirrors.pause('dry');
  await commit(own.kafkaPort, 'dry-readers', 'dry', 1);
  await old.send('dry', 'c', 'd', 'e');
  await until(async () => (await own.mirrors.status('dry')).lagRecords === 3);
  for (const command of ['promote', 'delete']) {
    const refused = await own.run(command, 'dry', '--dry-run');
    t.deepEqual([refused.code > 0, await own.run(command, 'dry')], [true, refused], command);
  }
  t.like(await api('DELETE /mirrors/dry?topics=delete&dryRun=true'), {
    topics: ['dry'],
    impact: { deleted: 2, effects: [{ kind: 'group', name: 'dry-readers', dropped: 1 }] },
  });
  const dropped = /For mirror dry: 3 messages dropped/;
  t.regex((await own.run('delete', 'dry', '--keep-topics', '--dry-run')).text, dropped);
  t.regex((await own.run('promote', 'dry', '--force', '--dry-run')).text, dropped);
  t.like(await own.mirrors.status('dry'), { state: 'paused', topics: [{ state: 'paused' }] });
  t.regex((await own.run('promote', 'dry', '--force')).text, dropped);
});

test('schemas keep their ids, and a local schema is never overwritten', async (t) => {
  const register = (url: string, subject: string, schema: string) =>
    fetch(`${url}/registry/subjects/${subject}/versions`, {
      method: 'POST',
      headers: { 'content-type': 'application/json' },
      body: JSON.stringify({ schema }),
    });
  await register(own.url, 'ours', '"long"');
  await register(old.url, 'clashes', '"string"');
  await register(old.url, 'theirs', '"int"');
  const schemas = { url: `${old.url}/registry` };
  const { problems } = await own.mirrors.create('schemas', { from: old.from, topics: ['none'], schemas });
  t.regex(problems[0]?.message ?? '', /schema id 1 .* another schema here/);
  const read = async (path: string) => (await fetch(`${own.url}/registry${path}`)).json();
  t.like(await read('/subjects/theirs/versions/1'), { id: 2, schema: '"int"' });
  t.like(await read('/schemas/ids/1'), { schema: '"long"' });
});

test('a command that does not fit the state of the mirror is refused', async (t) => {
  const { mirrors } = own;
  await old.send('misfit', 'a');
  await mirror('misfit');
  await t.throwsAsync(mirror('misfit'), { message: /misfit exists/ });
  await t.throwsAsync(mirrors.alter('misfit', { from: own.from }), { message: /belongs to the cluster/ });
  await t.throwsAsync(mirrors.promote('misfit', { topics: ['absent'] }), { message: /has no topic .*absent/ });
  await mirrors.pause('misfit');
  await t.throwsAsync(mirrors.promote('misfit'), { message: /is paused/ });
  await t.throwsAsync(own.send('misfit', 'b'), { code: 'TOPIC_DENIED' });
  await mirrors.promote('misfit', { force: true });
  await t.throwsAsync(mirrors.resume('misfit'), { message: /has been promoted/ });
  await mirrors.delete('misfit');
});

test('no mirror is created if the source lacks its login, its registry or a promoted topic', async (t) => {
  for (const [options, message] of [
    [{ sasl: { user: 'app', password: 'a-password' } }, /does not offer|SASL/],
    [{ schemas: { url: `${old.url}/api/v1` } }, /is no schema registry/],
    [{ schemas: { url: `http://127.0.0.1:${await freePorts()}` } }, /cannot read the schema registry/],
  ] as const)
    await t.throwsAsync(mirror('lacking', options), { message });
  await t.throwsAsync(own.mirrors.reverse('lacking', { from: old.from }), { message: /no topic that was promoted/ });
  t.false((await own.mirrors.list()).some(({ name }) => name === 'lacking'));
});

test('deletions of records in an idle partition are followed', async (t) => {
  await old.send('erased', 'a', 'b', 'c');
  await mirror('erased');
  await old.trim('erased', 1);
  await until(async () => (await recordsIn(own.client, 'erased')).join() === '1:b,2:c');
  await own.mirrors.pause('erased');
  await old.trim('erased', 2);
  t.like(await own.mirrors.verify('erased'), { topics: [{ behind: 1 }] });
  await own.mirrors.resume('erased');
  await old.trim('erased', 3);
  await own.mirrors.promote('erased', { idleMs: 0 });
  t.deepEqual(await recordsIn(own.client, 'erased'), []);
});

test('a promotion waits until the source has been idle for idleMs', async (t) => {
  await old.send('slow', 'a');
  await mirror('slow');
  await t.throwsAsync(own.mirrors.promote('slow', { idleMs: 600_000, timeoutMs: 7_000 }), { code: 'TIMED_OUT' });
  await t.throwsAsync(own.mirrors.promote('slow', { idleMs: 1, force: true }), { message: /idleMs/ });
  await t.throwsAsync(own.send('slow', 'b'), { code: 'TOPIC_DENIED' });
});

test('mirrors that are created at the same time cannot exceed their limit', async (t) => {
  const standby = await site();
  t.teardown(standby.stop);
  const outcomes = await Promise.allSettled(
    Array.from({ length: MIRRORS_MAX + 4 }, (_, index) =>
      standby.mirrors.create(`many-${index}`, { from: old.from, topics: ['none'] }),
    ),
  );
  const refusals = outcomes.flatMap((outcome) => (outcome.status === 'rejected' ? [outcome.reason.message] : []));
  t.deepEqual(refusals, Array(4).fill(`the limit of ${MIRRORS_MAX} mirrors is reached`));
  t.is((await standby.mirrors.list()).length, MIRRORS_MAX);
});
