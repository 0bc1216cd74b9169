/** Mirrors with TLS, logins and ACL rules at the source, and with users here. */

import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { setTimeout } from 'node:timers/promises';
import test from 'ava';
import { STATE_TOPIC } from '../../../src/model/mirror/link.ts';
import { caughtUp, problemOf, recordsIn, site } from '../../support/mirror/support.ts';
import { PASSWORD, rule, secureNode } from '../../support/secure-node.ts';
import { startNode } from '../../support/start.ts';
import { until } from '../../support/until.ts';

const SECRET = 'the-password-at-the-source';

test('a mirror logs in over TLS, copies ACL rules, and shows its credentials nowhere', async (t) => {
  const source = await secureNode();
  const target = await secureNode({ 'auth.encryptionKeys': 'a-key-of-at-least-thirty-two-characters' });
  t.teardown(() => target.stop().then(source.stop));
  const { mirrors } = target.admin.admin();
  await source.admin.producer().send({ topic: 'orders', value: 'a' });
  await source.access.addUser('copier', { password: SECRET });
  const rights = ['describe topic', 'describeConfigs topic', 'describe cluster', 'describe group'];
  const app = rule('app', 'read topic orders');
  await source.access.addRules([...rights.map((right) => rule('copier', right)), app, rule('app', 'read topic other')]);
  const sasl = { user: 'copier', password: SECRET };
  const spec = { from: [`localhost:${source.kafkaTlsPort}`], topics: ['orders'], tls: source.tls, sasl, acls: true };

  await t.throwsAsync(mirrors.create('old', { ...spec, tls: {} }), { message: /certificate/ });
  await t.throwsAsync(mirrors.create('old', { ...spec, sasl: { ...sasl, password: 'wrong', mechanism: 'PLAIN' } }), {
    message: /refused the user or password/,
  });
  await t.throwsAsync(mirrors.create('old', { from: spec.from, tls: source.tls }), { message: /login/ });
  await t.throwsAsync(mirrors.create('old', spec), { message: /may not read topic orders/ });
  await source.access.addRules([rule('copier', 'read topic')]);
  await source.access.addRules([rule('CN=app,OU=x', 'read topic orders')]);
  const status = await mirrors.create('old', spec);
  t.regex(status.notes.join(), /CN=app,OU=x.*common name/);
  await caughtUp(target.admin, 'old');
  t.deepEqual(await recordsIn(target.admin, 'orders'), ['0:a']);

  const rulesOfApp = async () => (await target.access.rules()).filter(({ user }) => user === 'app');
  t.like(await rulesOfApp(), { length: 1, 0: app });
  t.false((await target.access.rules()).some(({ type }) => type === 'cluster'));
  await source.access.removeRules([app]);
  await until(async () => (await rulesOfApp()).length === 0);

  await source.admin.schedule({ topic: 'orders', value: 'later' }, { delayMs: 3_600_000 });
  t.regex((await mirrors.verify('old')).notCopied?.join() ?? '', /delayed messages.*may not alter the source cluster/);
  await source.access.addRules([rule('copier', 'alter cluster')]);
  t.like(await mirrors.verify('old'), { copied: ['topic orders (1 delayed message)'], notCopied: [] });
  const reader = await target.open(await target.addUser('reader', 'all topic'));
  await t.throwsAsync(reader.admin().describeTopic(`${STATE_TOPIC}any`), { code: 'TOPIC_DENIED' });

  await t.throwsAsync(mirrors.alter('old', { from: ['127.0.0.1:1'] }), { message: /need the login again/ });
  const audit = JSON.stringify(await target.access.auditLog());
  t.regex(audit, /"operation":"mirror"/);
  t.false((audit + JSON.stringify(status)).includes(SECRET));
});

test('a right that the promoted side has removed stays removed after a reversal, and after moving back', async (t) => {
  const [primary, standby] = await Promise.all([secureNode(), secureNode()]);
  t.teardown(() => standby.stop().then(primary.stop));
  type Site = typeof primary;
  const mirrorsAt = ({ admin }: Site) => admin.admin().mirrors;
  const from = ({ kafkaPort }: Site) => ({
    from: [`127.0.0.1:${kafkaPort}`],
    sasl: { user: 'admin', password: PASSWORD },
  });
  const reader = (user: string, topic = 'orders') => rule(user, `read topic ${topic}`);
  const readersAt = async ({ access }: Site) =>
    (await access.rules()).flatMap(({ user, type }) => (type === 'topic' ? user : [])).sort();
  await primary.admin.producer().send({ topic: 'orders', value: 'a' });
  await primary.access.addRules([reader('stays'), reader('revoked'), reader('unrelated', 'other')]);
  await mirrorsAt(standby).create('standby', { ...from(primary), topics: ['orders'], acls: true });
  await mirrorsAt(standby).pause('standby');
  await primary.access.addRules([reader('late')]);
  t.like(await mirrorsAt(standby).verify('standby'), {
    equal: false,
    stateDifferences: ['only the source has the ACL rule "allow late read topic orders"'],
  });
  await primary.access.removeRules([reader('late')]);
  await mirrorsAt(standby).resume('standby');
  await mirrorsAt(standby).promote('standby', { idleMs: 0 });
  await standby.access.removeRules([reader('revoked')]);
  await standby.access.addRules([reader('granted')]);
  await mirrorsAt(primary).reverse('back', from(standby));
  t.deepEqual(await readersAt(primary), ['granted', 'stays', 'unrelated']);

  await mirrorsAt(primary).promote('back', { idleMs: 0 });
  await primary.access.removeRules([reader('stays')]);
  await mirrorsAt(standby).delete('standby');
  await mirrorsAt(standby).reverse('standby', from(primary));
  t.deepEqual(await readersAt(standby), ['granted']);
});

test("a mirror stops without its user's right, until that returns or another user takes it over", async (t) => {
  const [source, target] = [await site(), await secureNode()];
  t.teardown(() => target.stop().then(source.stop));
  const { access } = target;
  const { mirrors } = target.admin.admin();
  const mirrorsAs = async (user: string) =>
    (await target.open(await target.addUser(user, 'alter cluster'))).admin().mirrors;
  const [ann, bob] = [await mirrorsAs('ann'), await mirrorsAs('bob')];
  let sent = 0;
  const send = () => source.send('orders', String(sent++));
  const copied = async () => (await recordsIn(target.admin, 'orders')).length;
  async function copiesFor(user: string): Promise<void> {
    await until(`the copy for ${user}`, async () => (await copied()) === sent);
    t.like(await mirrors.status('old'), { user, state: 'copying' });
  }
  async function hasStopped(reason: RegExp): Promise<void> {
    await send();
    const { problems, ...status } = await mirrors.status('old');
    t.like(status, { state: 'failing', lagRecords: 1, topics: [{ state: 'stopped' }] });
    t.like(problems, [{ cause: 'rights' }]);
    t.regex(problems[0]?.message ?? '', reason);
    // A promotion starts with a round of copying.
    await t.throwsAsync(mirrors.promote('old'), { message: reason });
    t.is(await copied(), sent - 1);
  }
  await send();
  await ann.create('old', { from: source.from });
  await copiesFor('ann');

  await access.removeRules([rule('ann', 'alter cluster')]);
  await source.admin.createTopic('later');
  await hasStopped(/ann has no alter right on the cluster/);
  await t.throwsAsync(target.admin.admin().describeTopic('later'), { code: 'UNKNOWN_TOPIC' });
  t.like((await access.delegations()).items, [{ type: 'mirror', name: 'old', user: 'ann' }]);
  await access.addRules([rule('ann', 'alter cluster')]);
  await copiesFor('ann');

  await access.deleteUser('ann');
  await hasStopped(/ann was deleted/);
  await bob.alter('old', {});
  await copiesFor('bob');

  await access.removeRules([rule('bob', 'alter cluster')]);
  await hasStopped(/bob has no alter right/);
  t.regex((await access.assign('bob', { type: 'mirror', name: 'old' })).items[0]?.refusal ?? '', /no alter right/);
  await access.assign('admin', { type: 'mirror', name: 'old' });
  await copiesFor('admin');
});

test('a mirror does not choose PLAIN without TLS for brokers that only its bootstrap reaches on loopback', async (t) => {
  // This address leads to the same machine, but is not known as loopback.
  const logins = { 'auth.enabled': true, 'auth.mechanisms': 'PLAIN', 'admin.password': SECRET };
  const source = await startNode({
    engine: 'memory',
    'kafka.port': 0,
    'kafka.advertised': '[::ffff:7f00:1]',
    ...logins,
  });
  const target = await site();
  t.teardown(() => target.stop().then(source.stop));
  const spec = { from: [`127.0.0.1:${source.kafka?.port}`], sasl: { user: 'admin', password: SECRET } };
  await t.throwsAsync(target.mirrors.create('old', spec), { message: /only PLAIN.*without TLS/ });
});

test('a mirror logs in again before its login at the source expires', async (t) => {
  const LIFETIME_MS = 4_000;
  let isAccepting = true;
  const service = createServer((_, response) =>
    response.end(JSON.stringify({ result: isAccepting ? 'allow' : 'deny', expiresAt: Date.now() + LIFETIME_MS })),
  );
  await once(service.listen(0, '127.0.0.1'), 'listening');
  const url = `http://127.0.0.1:${(service.address() as AddressInfo).port}/`;
  const [source, target] = [await secureNode({ 'auth.httpUrl': url, 'auth.httpCacheMs': 0 }), await site()];
  t.teardown(async () => {
    await target.stop().then(source.stop);
    service.close();
  });
  await source.access.addRules([rule('outsider', 'all topic')]);
  await source.admin.producer().send({ topic: 'orders', value: 'a' });
  const sasl = { user: 'outsider', password: SECRET, mechanism: 'PLAIN' } as const;
  await target.mirrors.create('old', { from: [`localhost:${source.kafkaTlsPort}`], tls: source.tls, sasl });
  const problems = new Set<string>();
  for (const end = Date.now() + 1.5 * LIFETIME_MS; Date.now() < end; await setTimeout(50))
    for (const { message } of (await target.mirrors.status('old')).problems) problems.add(message);
  t.deepEqual([...problems], []);
  isAccepting = false;
  t.regex((await problemOf(target.client, 'old')).message, /refused the user or password/);
});
