/** `export` and `apply` against real nodes with accounts. */

import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { PassThrough } from 'node:stream';
import anyTest from 'ava';
import fc from 'fast-check';
import { cli } from '../../../src/cli/index.ts';
import { connect } from '../../../src/client/index.ts';
import { parseScramHash } from '../../../src/model/access/password-hash.ts';
import { parseYaml, stringifyYaml } from '../../../src/settings/yaml-file.ts';
import { EXAMPLE, folder, MORE, PASSWORD, source, start, target } from '../../support/cli/apply.ts';
import { testConsole, testDependencies } from '../../support/console.ts';
import { seedOf } from '../../support/seeds.ts';
import { until } from '../../support/until.ts';

const test = anyTest.serial;

const { run } = source;

test('a dry run shows the changes and makes none', async (t) => {
  const before = (await run('export')).out;
  const { out, err } = await run('apply - --dry-run', EXAMPLE);
  t.is(err, '');
  t.regex(out, /^\+ topic orders\n {4}partitions: 8\n/m);
  t.regex(out, /Would make \d+ changes/);
  t.notRegex(out, /change-me/);
  t.is((await run('export')).out, before);
});

test('applying a file twice changes nothing the second time', async (t) => {
  for (const file of [EXAMPLE, MORE]) {
    t.like(await run('apply -', file), { code: 0, err: '' });
    t.is((await run('apply -', file)).out, 'Nothing to change.\n');
  }
  const client = await connect({ server: source.server, user: 'billing', password: 'change-me' });
  t.teardown(() => client.close());
  t.is((await client.admin().describeTopic('orders')).topic.settings.retentionMs, 30 * 86_400_000);
  t.regex((await run('pub orders nonsense')).err, /schema/i);
  t.is((await run('status', '', 'no-password', '!')).code, 4);
});

test('an export that is applied to an empty node exports the same again', async (t) => {
  const { out } = await run('export');
  t.notRegex(out, /SCRAM/);
  t.like(await target.run('apply -', out), { code: 0, err: '' });
  t.is((await target.run('export')).out, out);
  t.is((await run('apply - --prune', out)).out, 'Nothing to change.\n');
  t.regex(out, /version: 3\n +id: 40/);
});

test('a repeating message is exported whole, replaced and pruned', async (t) => {
  const exported = async () => JSON.parse((await run('export --json')).out).repeats;
  const [sensors, binary] = parseYaml('file', MORE).document.toJS().repeats;
  const [first, , third] = await exported();
  t.deepEqual([first, third], [binary, sensors]);
  const daily = { topic: 'reports', name: 'daily', everyMs: '2d', value: 'other' };
  const { out } = await run('apply - --prune', JSON.stringify({ repeats: [daily] }));
  t.regex(out, /^~ repeating message reports\/daily\n.*cron: .* -> \(default\).*new message\n- repeating/s);
  t.deepEqual(await exported(), [daily]);
  for (const file of [EXAMPLE, MORE]) await run('apply -', file);
});

test('accounts keep their passwords through an export with hashes', async (t) => {
  const { out } = await run('export --with-passwords');
  t.is((await target.run('topic list', '', 'billing', 'change-me')).code, 4);
  t.regex((await target.run('apply -', out)).out, /~ user admin\n {4}new password\nMade/);
  t.is((await target.run('topic list', '', 'billing', 'change-me')).code, 0);
  t.is((await target.run('export --with-passwords')).out, out);
});

test('an invalid file changes nothing, and each error has its line', async (t) => {
  const before = (await run('export')).out;
  const invalid: Record<string, RegExp> = {
    'topic: []': /:3: topic: unknown field; did you mean topics/,
    '  - name: fine': /:3: topics\[fine\]: is listed twice/,
    '  - name: 007': /:3: .*name: must be text; put it in quotes/,
    '  - name: a b': /:3: .*characters that are not allowed/,
    '  - name: b\n    settings:\n      retentionMs: soon': /:5: topics\[b\]\.settings\.retentionMs: .*like 500ms/,
    '  - { name: orders, partitions: 1 }': /:3: .*can only grow/,
    '  - { name: b, settings: { replicas: 3 } }': /:3: .*standalone/,
    '  - { name: b, settings: { mqttPrefix: x } }\n  - { name: c, settings: { mqttPrefix: x/y } }':
      /:4: .*overlaps that of b/,
    '  - { name: b, schema: { value: absent } }': /:3: .*'absent' not found/,
    '\t- name: b': /:3: not YAML/,
    '  - *nowhere': /alias/,
    'settings:\n  log.level: warn\n  data: /tmp': /:5: .*not a live setting/,
    'queues: [{ name: q, topics: absent }]': /:3: .*topic absent is not in the file/,
    'queues: [{ name: invoices, settings: { ordered: all } }]': /:3: .*cannot be changed/,
    'amqp:\n  - queues: [{ name: x, arguments: { x-max-length: many } }]': /:4: .*x-max-length/,
    'amqp:\n  - bindings: [{ source: absent, queue: x }]': /:4: .*exchange absent is not in the file/,
    'amqp:\n  - vhost: shop\n    exchanges: [{ name: events, type: fanout }]': /:5: .*cannot be changed/,
    'users: [{ name: admin, admin: false }]': /:3: .*applies the file/,
    'users: [{ name: x, passwordHash: abc }]': /:3: .*a password hash must be/,
    'rules: [{ user: x, action: read, name: t, address: nowhere }]': /:3: .*address must be/,
    'users: [{ name: x, password: a-password, passwordHash: abc }]': /:3: .*cannot be combined/,
    'users: [{ name: x, password: "" }]': /:3: .*password/,
    'repeats: [{ topic: absent, name: r, everyMs: 1h, value: x }]': /:3: .*topic absent is not in the file/,
    'repeats: [{ topic: fine, name: r, value: x }]': /:3: .*either cron/,
    'repeats: [{ topic: fine, name: r, cron: often, value: x }]': /:3: .*is not an expression/,
    'repeats: [{ topic: fine, name: r, everyMs: 1h }]': /:3: .*value: is missing/,
    'repeats: [{ topic: fine, name: r, everyMs: 1h, value: x, partition: 99 }]': /:3: .*partition: must be/,
    'repeats: [{ topic: fine, name: r, everyMs: 1h, value: "?", valueEncoding: base64 }]': /:3: .*must be base64/,
    [`repeats: [{ topic: fine, name: r, everyMs: 1h, value: ${'x'.repeat(66_000)} }]`]: /:3: .*the limit is 65536/,
    '  - { name: b, settings: { cleanup: compact } }\nrepeats: [{ topic: b, name: r, everyMs: 1h, value: x }]':
      /:4: .*is compacted/,
    'users: none': /:3: .*must be/,
    '  - { name: b, settings: { retentionMs: 1, retention.ms: 2 } }': /:3: .*a second time/,
    '  - { name: b, settings: { amqpExchange: x } }\n  - { name: c, settings: { amqpExchange: x } }':
      /:4: .*also mapped to b/,
    'queues: [{ name: q, topics: orders, settings: { leaseMs: soon } }]': /:3: .*leaseMs/,
    'queues: [{ name: q, topics: orders, settings: { deadLetterTopic: orders } }]': /:3: .*own dead-letter topic/,
    'amqp: [{ queues: [{ name: amq.x }] }]': /:3: .*start with amq/,
    'amqp: [{ queues: [{ name: x, type: quorum, arguments: { x-queue-type: stream } }] }]': /:3: .*differs/,
    'amqp: [{ bindings: [{ source: amq.direct }] }]': /:3: .*either queue or exchange/,
    'schemas: { subjects: [{ name: s }] }': /:3: .*at least one schema/,
    'schemas: { subjects: [{ name: s, compatibility: FULL, versions: [{ schema: \'"int"\' }, { schema: \'"string"\' }] }] }':
      /:3: .*compatible/,
    'quotas: [{ user: x, client: y, fetchRate: 1MiB }]': /:3: .*one of client, user and default/,
    'quotas: [{ user: x }]': /:3: .*must have one of produceRate/,
    'alerts: [{ name: x, measure: lag, above: 1 }]': /:3: .*measure must be one of/,
    'schemas:\n  subjects: [{ name: s, versions: [{ schema: "{" }] }]': /:4: .*Invalid AVRO/,
    'schemas:\n  subjects: [{ name: s, versions: [{ version: 1, id: 40, schema: \'"int"\' }] }]': /:4: .*id 40 belongs/,
    'schemas:\n  subjects: [{ name: orders-value, versions: [{ schema: \'"int"\' }] }]': /:4: .*compatible/,
  };
  for (const [lines, reason] of Object.entries(invalid)) {
    const { code, err } = await run('apply -', `topics:\n  - name: fine\n${lines}\n`);
    t.is(code, 2, lines);
    t.regex(err, reason);
  }
  t.regex((await run('apply -', '')).err, /must be a map of sections/);
  t.is((await run('export')).out, before);
});

test('a rule name with a star is a prefix unless it is declared literal, and an empty password is refused', async (t) => {
  const rule = (name: string) => `  - { user: starred, effect: deny, action: read, name: ${name} }\n`;
  await target.run('apply -', `rules:\n${rule('"sec*"')}${rule('"lit*", prefix: false')}`);
  const { out } = await target.run('export');
  t.regex(out, /name: sec\n +prefix: true/);
  t.regex(out, /name: lit\*\n +prefix: false/);
  t.like(await target.run('apply -', `rules:\n${rule('"a*b"')}`), { code: 2 });
  t.regex((await target.run('apply -', 'users:\n  - name: admin\n    password:\n')).err, /:3: .*is empty/);
});

test("an export has the settings that topics got from the node's file, and pruning spares implicit topics", async (t) => {
  const own = await start('own-defaults', { 'topics.retentionMs': 90 * 86_400_000 });
  t.teardown(() => own.node.stop());
  await own.run('topic create kept .DLQ.group .RETRY.group plugin.tally.state.kept');
  const { out } = await own.run('export');
  t.regex(out, /name: kept\n +settings:\n +retentionMs: 90d/);
  for (const file of [out, 'topics: [{ name: kept }]'])
    t.is((await own.run('apply - --prune', file)).out, 'Nothing to change.\n');
});

test('--prune spares the topics that are in use, whatever their names', async (t) => {
  const own = await start('implicit', { 'alerts.topic': 'pages' });
  t.teardown(() => own.node.stop());
  await using client = await connect({ server: own.server, user: 'admin', password: PASSWORD });
  const topics = 'topics: [{ name: tasks }]';
  const file = `${topics}\nqueues: [{ name: work, topics: tasks, settings: { deadLetterTopic: failed } }]`;
  await own.run('topic create failed pages tasks.reply tasks.set-aside-7');
  t.notRegex((await own.run('apply - --prune', file)).out, /^- /m);
  await own.run('pub tasks poison');
  const worker = client.queue({ queue: 'work', topics: 'tasks' });
  await (await worker.receive())[0]?.reject('bad');
  await worker.close();
  await until(async () => (await client.admin().deadLetters.list('work')).length);
  await client.jobs('mails').add('welcome', {});
  await client.jobs('mails').add('reminder', {}, { id: 'later', delayMs: '1h' });
  t.is((await own.run('apply - --prune', topics)).out, 'Nothing to change.\n');
  const unconfirmed = await own.run('apply - --prune', `${topics}\nqueues: []`);
  t.like(unconfirmed, { code: 2, out: '' });
  t.regex(unconfirmed.err, /- queue mails\n.*--yes/s);
  t.notRegex(unconfirmed.err, /queue work/);
  const { out } = await own.run('apply - --prune --yes', `${topics}\nqueues: []`);
  t.deepEqual(out.match(/^- .*/gm), ['- queue mails', '- queue work', '- topic mails', '- topic mails.results']);
  t.regex(out, /queue mails\n +! destroys its unfinished messages \(it holds up to 2\)/);
  t.is((await own.run('apply - --prune', `${topics}\nqueues: []`)).out, 'Nothing to change.\n');
});

test('a change that destroys messages names them, and needs confirmation', async (t) => {
  const own = await start('losses');
  t.teardown(() => own.node.stop());
  const ledger = (settings: string): string => `topics: [{ name: ledger, settings: { ${settings} } }, { name: plain }]`;
  const others = 'settings: { topics.retentionMs: 30d }\nqueues: [{ name: q }]\namqp: [{ queues: [{ name: a }] }]';
  await own.run('apply -', `${ledger('retentionMs: 365d, keepUnconsumed: true')}\n${others}`);
  await own.run('pub ledger a b');
  for (const [file, loss] of [
    [ledger('retentionMs: 400d'), undefined],
    [ledger('retentionBytes: 1MiB'), 'messages beyond 1MiB in a partition (it holds up to 2)'],
    [ledger('cleanup: compact'), 'all but the latest message of each key (it holds up to 2)'],
    [ledger('keepUnconsumed: false'), 'unconsumed messages beyond the retention (it holds up to 2)'],
    ['settings: { topics.retentionMs: 2d }', 'messages older than 2d in plain'],
    ['queues: [{ name: q, settings: { messageTtlMs: 1h } }]', 'messages older than 1h (it holds up to 0)'],
    [
      'amqp: [{ policies: [{ name: p, pattern: a, definition: { max-length: 5 } }] }]',
      'messages beyond the newest 5 in the queues that it matches',
    ],
  ])
    t.is(/! destroys (.*)/.exec((await own.run('apply - --dry-run', file)).out)?.[1], loss);
  for (const file of [ledger('keepUnconsumed: true'), ledger('retentionMs: 365d'), 'settings: {}']) {
    const { code, err } = await own.run('apply - --prune', file);
    t.is(code, 2);
    t.regex(err, /! destroys.*--yes/s);
  }

  writeFileSync(join(folder, 'short.yaml'), ledger('retentionMs: 1d'));
  const plain = testConsole('', { CALLBOARD_SERVER: own.server, CALLBOARD_ADMIN_PASSWORD: PASSWORD });
  const terminal = { ...plain, input: new PassThrough() };
  for (const stream of [terminal.input, terminal.errors]) Object.assign(stream, { isTTY: true });
  const asking = cli(['apply', join(folder, 'short.yaml')], testDependencies(), terminal);
  await until(() => /older than 1d.*y\/N/s.test(terminal.err()));
  terminal.input.write('n\n');
  t.is(await asking, 1);
  t.regex((await own.run('apply - --prune --yes', ledger(''))).out, /365d -> \(default\).*Made 1 change/s);
  await own.run('pub ledger c --delay 1h');
  t.is((await own.run('apply - --prune', 'topics: [{ name: plain }]')).code, 2);
  const pruned = await own.run('apply - --prune --yes', 'topics: [{ name: plain }]');
  t.regex(pruned.out, /^- topic ledger\n.*! destroys its messages.*up to 3.*Made 1 change/s);
});

test('a file from Windows applies', async (t) => {
  t.regex((await run('apply - --dry-run', '\ufefftopics:\r\n\u00a0\u00a0- name: crlf\r\n')).out, /^\+ topic crlf\n/);
});

test('only an administrator exports and applies', async (t) => {
  await run(
    'apply -',
    'users: [{ name: ops, password: secret }]\nrules: [{ user: ops, action: alter, type: cluster }]',
  );
  for (const user of [
    ['billing', 'change-me'],
    ['ops', 'secret'],
  ])
    for (const words of ['export', 'apply -']) t.like(await run(words, 'topics: []', ...user), { code: 4, out: '' });
});

test('nothing is deleted or reset without --prune, and with it only in the sections of the file', async (t) => {
  const file = 'topics: [{ name: orders }]\nqueues: []\nschemas: {}\namqp: []';
  t.is((await run('apply -', file)).out, 'Nothing to change.\n');
  await run('topic create invoices.dlq');
  const { out, err } = await run('apply - --prune', file);
  t.is(err, '');
  for (const line of [
    '- topic sensors',
    '- queue urgent',
    '- schema binding orders',
    '- schema id',
    '- AMQP virtual host shop',
  ])
    t.true(out.includes(`${line}\n`), line);
  t.regex(out, /retentionMs: 30d -> \(default\)/);
  t.deepEqual(
    (await run('topic list')).out.match(/^[a-z]\S+/gm)?.filter((name) => name !== 'amqp'),
    ['invoices.dlq', 'orders'],
  );
  t.regex((await run('export')).out, /name: billing/);
  t.is((await run('apply - --prune', file)).out, 'Nothing to change.\n');
  const withoutUsers = await run('apply - --prune --dry-run', 'users: []');
  t.regex(withoutUsers.out, /^- user billing$/m);
  t.notRegex(withoutUsers.out, /user admin/);
  const access =
    'users: [{ name: admin, admin: true }]\nrules: [{ user: ops, action: read, name: t }]\nquotas: []\nalerts: []\nsettings: {}';
  t.is((await run('apply - --prune', access)).err, '');
  t.regex(
    (await run('export')).out,
    /^settings: \{\}.*users:\n {2}- name: admin\n {4}admin: true\napps: \[\]\nrules:\n {2}- user: ops\n[^-]*quotas: \[\]\nalerts: \[\]\n$/s,
  );
});

anyTest('any text survives the YAML of an export', (t) => {
  const odd = fc.constantFrom(...' \n\r\t#:-"\'“<\u00a0\u200b\ufeff\u0085\u2028\u001b\ufffd😀a1');
  const text = fc.oneof(fc.string({ unit: odd }), fc.string({ unit: 'binary' }));
  const survives = fc.property(text, text, (key, value) => {
    const document = { list: [{ name: value, arguments: { [key]: value } }] };
    const read = parseYaml('file', stringifyYaml(document));
    return read.errors.length === 0 && JSON.stringify(read.document.toJS()) === JSON.stringify(document);
  });
  t.notThrows(() => fc.assert(survives, { seed: seedOf(1), numRuns: 300 }));
});

anyTest('a SCRAM hash is accepted only whole', (t) => {
  const hash = `SCRAM-SHA-256$4096:c2FsdA==$${'A'.repeat(43)}=:${'B'.repeat(43)}=`;
  t.like(parseScramHash(hash), { 'SCRAM-SHA-256': { iterations: 4_096, salt: 'c2FsdA==' } });
  for (const wrong of [`${hash} ${hash}`, hash.replace('256', '512'), hash.replace('4096', '99999')])
    t.is(parseScramHash(wrong), null);
  for (let length = 0; length < hash.length; length++) t.is(parseScramHash(hash.slice(0, length)), null);
});

test('a job queue keeps its setup through pruning, and does not run finished jobs again', async (t) => {
  const topics = [{ name: 'charges', partitions: 1 }];
  const queue = { name: 'charges', topics: ['charges'], settings: { jobs: true } };
  const apply = (queues: object[], flags = '') => target.run(`apply -${flags}`, JSON.stringify({ topics, queues }));
  t.like(await apply([queue]), { code: 0, err: '' });
  const client = await connect({ server: target.server, user: 'admin', password: PASSWORD });
  t.teardown(() => client.close());
  t.like((await client.admin().describeTopic('charges')).topic.settings, { keepUnconsumed: true, keyIndex: true });
  const { out: exported } = await target.run('export --json');
  const others = JSON.parse(exported);
  t.deepEqual(
    others.queues.find(({ name }: { name: string }) => name === 'charges'),
    queue,
  );
  t.deepEqual(
    others.topics.filter(({ name }: { name: string }) => name.startsWith('charges')),
    topics,
  );
  const withOwn = (section: 'topics' | 'queues', own: object) =>
    others[section].map((one: { name: string }) => (one.name === 'charges' ? own : one));
  const file = JSON.stringify({ topics: withOwn('topics', topics[0] as object), queues: withOwn('queues', queue) });
  t.like(await target.run('apply - --prune --dry-run', file), { code: 0, out: 'Nothing to change.\n' });

  const jobs = client.jobs('charges');
  void jobs.work(() => 'done');
  await (await jobs.add('charge', {})).result();
  await jobs.close();
  await client.admin().queues.delete('charges');
  t.regex((await apply([queue], ' --dry-run')).err, /finished jobs of an earlier queue/);
  t.like(await apply([{ ...queue, from: 'end' }]), { code: 0, err: '' });
});
