/** A mirror of a source with TLS, logins and ACL rules. */
import { needs } from '../support/optional.ts';
import { rule, secureNode } from '../support/secure-node.ts';
import { until } from '../support/until.ts';
import { caughtUp, recordsIn } from './support.ts';

const SECRET = 'the-password-at-the-source';

needs('ci')('a mirror logs in over TLS, copies ACL rules, and shows its credentials nowhere', async (t) => {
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
  const status = await mirrors.create('old', spec);
  await caughtUp(target.admin, 'old');
  t.deepEqual(await recordsIn(target.admin, 'orders'), ['0:a']);

  const rulesOfApp = async () => (await target.access.rules()).filter(({ user }) => user === 'app');
  t.like(await rulesOfApp(), { length: 1, 0: app });
  t.false((await target.access.rules()).some(({ type }) => type === 'cluster'));
  await source.access.removeRules([app]);
  await until(async () => (await rulesOfApp()).length === 0);

  await t.throwsAsync(mirrors.alter('old', { from: ['127.0.0.1:1'] }), { message: /need the login again/ });
  const audit = JSON.stringify(await target.access.auditLog());
  t.regex(audit, /"operation":"mirror"/);
  t.false((audit + JSON.stringify(status)).includes(SECRET));
});
