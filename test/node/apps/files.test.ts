/** An app's own configuration file, beside the platform's and another app's. */

import anyTest from 'ava';
import { Management } from '../../../src/admin/rabbitmq/management.ts';
import { connect } from '../../../src/client/index.ts';
import { PLAIN_VHOST } from '../../../src/model/amqp/management.ts';
import { PASSWORD, source, start } from '../../support/cli/apply.ts';
import { apiClient, basic } from '../../support/http.ts';

const test = anyTest.serial;
const { run, server, node } = source;
const UNCHANGED = { code: 0, out: 'Nothing to change.\n', err: '' };

const record = (name: string, type: string): string =>
  JSON.stringify({ type: 'record', name, fields: [{ name: 'a', type }] });
const subject = (name: string, schema: string, references?: object[]) => ({
  name,
  versions: [{ ...(references && { references }), schema }],
});
const as = (app: string) => ({
  apply: (file: object, flags = '') => run(`apply - --app ${app}${flags}`, JSON.stringify(file), app),
  export: async () => JSON.parse((await run(`export --app ${app} --json`, '', app)).out),
  http: apiClient(`http://127.0.0.1:${node.admin.port}`, basic(app, PASSWORD)),
});
const [shop, bank] = [as('shop'), as('bank')];
const platform = (file: object, flags = ' --prune') => run(`apply -${flags}`, JSON.stringify(file));

const PLATFORM = {
  schemas: { subjects: [subject('money', record('Money', 'int'))] },
  topics: [],
  queues: [],
  amqp: [],
  repeats: [],
  users: ['shop', 'bank'].map((name) => ({ name, password: PASSWORD })),
  apps: [{ name: 'shop', partitionsMax: 12 }, { name: 'bank' }],
  rules: [],
  quotas: [],
};
const SHOP = {
  schemas: {
    subjects: [
      subject('shop.orders-value', record('Order', 'Money'), [{ name: 'Money', subject: 'money', version: 1 }]),
    ],
  },
  topics: [
    { name: 'shop.mails', partitions: 1 },
    { name: 'shop.orders', partitions: 2, settings: { retentionMs: '30d' }, schema: { value: ['shop.orders-value'] } },
  ],
  queues: [{ name: 'shop.mails', topics: ['shop.mails'], settings: { jobs: true } }],
  grants: [
    { app: 'bank', produce: ['shop.mails'] },
    { app: 'later', consume: ['shop.*'] },
  ],
};
const BANK = {
  schemas: { subjects: [subject('bank.secret-value', record('Secret', 'long'))] },
  topics: [{ name: 'bank.secret', partitions: 1 }],
  queues: [{ name: 'bank.secret', topics: ['bank.secret'] }],
};

test('an app applies and exports its own file, and its export is that file', async (t) => {
  t.like(await platform(PLATFORM), { code: 0, err: '' });
  t.like(await bank.apply(BANK), { code: 0, err: '' });
  t.like(await shop.apply(SHOP, ' --check'), { code: 8 });
  t.like(await shop.apply(SHOP), { code: 0, err: '' });
  await bank.http.send('shop.mails', ['granted']);
  t.deepEqual(await shop.export(), SHOP);
  t.like(await shop.apply(SHOP, ' --prune --check'), UNCHANGED);
  const exported = (await run('export')).out;
  t.like(await run('apply - --prune --check', exported), UNCHANGED);
  t.notRegex(exported, /produce:|later/, "the platform's export would bring back a grant that the team revokes");
});

test("the platform's pruning spares all that an app owns, and the subjects that it uses", async (t) => {
  await shop.http('POST /repeats', { topic: 'shop.mails', name: 'beat', everyMs: 86_400_000, message: { value: 'x' } });
  await run('apply -', 'amqp: [{ vhost: shop, queues: [{ name: own }] }]');
  t.like(await platform(PLATFORM), UNCHANGED);
  t.like(await platform({ ...PLATFORM, schemas: { subjects: [] } }), UNCHANGED);
  const bare = { topics: [{ name: 'shop.orders' }], queues: [{ name: 'shop.mails' }], amqp: [{ vhost: 'shop' }] };
  t.like(await platform({ ...PLATFORM, ...bare }), UNCHANGED);
});

test('a grant is pruned only by the file that has made it', async (t) => {
  await platform({ apps: [{ name: 'bank', consume: 'shop.orders' }] }, '');
  t.like(await shop.apply(SHOP, ' --prune'), UNCHANGED);
  t.is((await platform(PLATFORM)).out, '- rule allow bank read topic shop.orders\nMade 1 change.\n');
  t.is((await run('app create later')).code, 0);
  t.regex((await shop.apply({ grants: [] }, ' --prune')).out, /^- rule allow bank write.*\n- rule allow later read/);
  await t.throwsAsync(bank.http.send('shop.mails', ['revoked']), { message: /403/ });
  await run('app delete later --with-data');
});

test("an app's file changes nothing outside the app, and its errors do not tell what exists there", async (t) => {
  const before = (await run('export')).out;
  const own = (settings: object) => ({ topics: [{ name: 'shop.new', partitions: 1, settings }] });
  const files = (other: string): object[] => [
    { topics: [{ name: `${other}.secret`, partitions: 9 }] },
    { topics: [{ name: `amqp.${other}` }] },
    { topics: [{ name: 'shop.orders', schema: { value: `${other}.secret-value` } }] },
    own({ mqttPrefix: `${other}/x` }),
    { topics: [{ name: 'shop.orders', settings: { mqttPrefix: other } }] },
    own({ amqpExchange: 'x', amqpVhost: other }),
    { queues: [{ name: `${other}.secret` }] },
    { queues: [{ name: 'shop.spy', topics: `${other}.secret` }] },
    { queues: [{ name: 'shop.spy', topics: 'shop.orders', settings: { deadLetterTopic: `${other}.secret` } }] },
    { schemas: { subjects: [subject(`${other}.secret-value`, '"int"')] } },
    {
      schemas: {
        subjects: [subject('shop.a', '"Secret"', [{ name: 'Secret', subject: `${other}.secret-value`, version: 1 }])],
      },
    },
    { grants: [{ app: 'shop', consume: `${other}.secret` }] },
    { apps: [{ name: other }] },
  ];
  for (const [at, file] of files('bank').entries()) {
    const [real, absent] = [await shop.apply(file), await shop.apply(files('none')[at] as object)];
    t.is(real.code, 2, JSON.stringify(file));
    t.is(real.err, absent.err.replaceAll('none', 'bank'));
  }
  for (const words of ['export', 'apply -']) {
    const [real, absent] = [
      await run(`${words} --app bank`, '{}', 'shop'),
      await run(`${words} --app none`, '{}', 'shop'),
    ];
    t.like(real, { code: 4, out: '', err: absent.err });
  }
  for (const [file, reason] of [
    [{ apps: [{ name: 'shop', partitionsMax: 99 }] }, /only for an administrator's file/],
    [{ users: [{ name: 'shop', passwordEnv: 'ABSENT' }] }, /only for an administrator's file/],
    [{ topics: [{ name: 'shop.orders', mode: 'read-write' }] }, /only be set by an administrator/],
    [{ schemas: { compatibility: 'NONE' } }, /default of all apps/],
    [{ schemas: { subjects: [{ name: 'shop.a', versions: [{ version: 1, id: 9, schema: '"int"' }] }] } }, /choose ids/],
    [{ grants: [{ app: 'bank', consume: 'shop*' }] }, /outside the app shop/],
    [{ grants: [{ app: '*', consume: 'shop.*' }] }, /lower-case letters/],
    [{ grants: [{ app: 'bank', consume: Array.from({ length: 1_001 }, (_, at) => `shop.t${at}`) }] }, /more than 1000/],
  ] as const)
    t.regex((await shop.apply(file)).err, reason);
  t.is((await run('export')).out, before);
});

test("a refusal for the app's partitions states the share of its job queues", async (t) => {
  const SHARE = /A job queue takes the partitions of its topic, and 4 more .*; such topics have 4 now/;
  await using client = await connect({ server, user: 'shop', password: PASSWORD });
  const topics = ['shop.a', 'shop.b'].map((name) => ({ name, partitions: 3 }));
  const { code, err } = await shop.apply({ topics });
  t.is(code, 2);
  t.regex(err, /would have 13 partitions, and its partitionsMax is 12/);
  t.regex(err, SHARE);
  const queues = topics.map(({ name }) => ({ name, topics: [name], settings: { jobs: true } }));
  const withJobs = await shop.apply({ topics: topics.map(({ name }) => ({ name, partitions: 1 })), queues });
  t.regex(withJobs.err, /would have 17 partitions/);
  await client.jobs('shop.second').add('a', {});
  await t.throwsAsync(client.jobs('shop.third').add('a', {}), { message: /A job queue takes .* 4 more/ });
});

test("another app's backlog makes a prune need --yes, and its queue stays unnamed", async (t) => {
  const { topics } = await shop.export();
  const grants = [{ app: 'bank', consume: 'shop.feed' }];
  const queues = [{ name: 'shop.reader', topics: 'shop.feed' }];
  await platform({ apps: [{ name: 'shop', partitionsMax: 'none' }] }, '');
  await shop.apply({ topics: [{ name: 'shop.feed', partitions: 1 }], queues, grants });
  t.like(await bank.apply({ queues: [{ name: 'bank.hidden', topics: 'shop.feed' }] }), { code: 0, err: '' });
  await shop.http.send('shop.feed', ['news']);
  t.is((await run('sub shop.feed --queue shop.reader --count 1', '', 'shop')).code, 0);
  const { code, err } = await shop.apply({ topics }, ' --prune');
  t.is(code, 2);
  t.regex(err, /- topic shop\.feed/);
  t.notRegex(err, /bank/);
  await run('queue alter bank.hidden --set protected=true');
  const refused = await shop.apply({ topics }, ' --prune --yes');
  t.regex(refused.err, /protected/);
  t.notRegex(refused.out + refused.err, /bank/);
  await run('queue alter bank.hidden --set protected=false');
  await run('queue delete bank.hidden');
});

test("an app's pruning needs --yes for unfinished messages, and leaves the other app alone", async (t) => {
  const [empty, ofBank] = [{ schemas: {}, topics: [], queues: [], grants: [] }, await bank.export()];
  const refused = await shop.apply(empty, ' --prune');
  t.like(refused, { code: 2, out: '' });
  t.regex(refused.err, /- queue shop\.mails\n.*--yes/s);
  t.like(await shop.apply(empty, ' --prune --yes'), { code: 0, err: '' });
  t.like(await shop.apply(empty, ' --prune'), UNCHANGED);
  t.notRegex((await run('topic list')).out, /^shop\.orders /m);
  t.deepEqual(await bank.export(), ofBank);
});

test('a job queue on a compacted topic is refused, unless the file also ends the compaction', async (t) => {
  const queues = [{ name: 'bank.jobs', topics: 'bank.jobs', settings: { jobs: true } }];
  const topics = (cleanup: string) => [{ name: 'bank.jobs', settings: { cleanup } }];
  t.regex((await bank.apply({ topics: topics('compact'), queues })).err, /is compacted.*Nothing was changed/s);
  await bank.apply({ topics: topics('compact') });
  t.like(await bank.apply({ topics: topics('delete'), queues }), { code: 0, err: '' });
});

test('a failed apply lists its changes, and a repeat makes the rest', async (t) => {
  await using client = await connect({ server, user: 'admin', password: PASSWORD });
  const management = new Management(client);
  await management.write('vhost/half', { ...PLAIN_VHOST, deleting: true });
  const file = { topics: [{ name: 'early' }], apps: [{ name: 'half', consume: 'early' }] };
  const { code, out, err } = await platform(file, ' --json');
  t.is(code, 4);
  t.like(JSON.parse(out).changes, [{ action: 'create', kind: 'topic', name: 'early' }]);
  t.regex(err, /could not create app half.*Apply the file again/s);
  await management.write('vhost/half', null);
  t.regex((await platform(file, '')).out, /^\+ app half\n.*\n\+ rule allow half read topic early\nMade 2/);
  t.like(await platform(file, ' --check'), UNCHANGED);
});

test('apps can register schemas at the same time', async (t) => {
  const fileOf = (app: string) => ({
    schemas: { subjects: [subject(`${app}.same-time`, record(`${app}Race`, 'int'))] },
  });
  const results = await Promise.all([shop.apply(fileOf('shop')), bank.apply(fileOf('bank'))]);
  for (const result of results) t.like(result, { code: 0, err: '' });
});

test('an app gets its MQTT topic only once MQTT is on', async (t) => {
  const file = 'apps: [{ name: fleet }]';
  const off = await start('without-mqtt', { engine: undefined, 'mqtt.enabled': false });
  await off.run('apply -', file);
  t.notRegex((await off.run('topic list')).out, /fleet\.mqtt/);
  t.like(await off.run('apply - --check', file), UNCHANGED);
  await off.node.stop();
  const on = await start('without-mqtt', { engine: undefined, 'mqtt.enabled': true, 'mqtt.port': 0 });
  t.teardown(() => on.node.stop());
  t.regex((await on.run('app list')).out, /fleet +incomplete/);
  await on.run('apply -', file);
  t.regex((await on.run('topic list')).out, /fleet\.mqtt/);
  t.regex((await on.run('app list')).out, /fleet +ready/);
  t.notRegex((await on.run('export')).out, /mqtt/);
  t.like(await on.run('apply - --app fleet --prune', 'topics: []'), UNCHANGED);
  await on.run('topic alter fleet.mqtt --set retentionMs=2h');
  const { out } = await on.run('export --app fleet');
  t.regex(out, /name: fleet\.mqtt\n.*retentionMs: 2h/s);
  t.like(await on.run('apply - --app fleet --prune', out), UNCHANGED);
});
