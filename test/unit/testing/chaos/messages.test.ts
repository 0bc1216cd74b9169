/** Templates, files of samples, and how a chaos run recognizes ids. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test from 'ava';
import { SeededRandom } from '../../../../runtime/simulated/random.ts';
import { History } from '../../../../src/testing/chaos/history.ts';
import { Load } from '../../../../src/testing/chaos/messages/load.ts';
import { sizeProblemOf, TemplateMessages } from '../../../../src/testing/chaos/messages/messages.ts';
import { parseSamples, readSamples } from '../../../../src/testing/chaos/messages/samples.ts';
import { withDefaults } from '../../../../src/testing/chaos/options.ts';
import { IdCounter } from '../../../../src/testing/chaos/verdict/records.ts';
import { needs } from '../../../support/optional.ts';
import { seedsUpTo } from '../../../support/seeds.ts';
import { until } from '../../../support/until.ts';

test('samples keep their text, however the file lays them out', (t) => {
  for (const seed of seedsUpTo(300)) {
    const random = new SeededRandom(seed);
    const pick = <T>(...items: T[]): T => items[random.below(items.length)] as T;
    const text = () => Array.from({ length: random.below(6) }, () => pick(...'"\\{}[],: \né😀')).join('');
    const json = (depth: number): string =>
      depth === 0
        ? pick('1.50', '12345678901234567890', 'null', JSON.stringify(text()))
        : pick(`[${json(depth - 1)}, ${json(0)}]`, `{${JSON.stringify(text())} :\r\n${json(depth - 1)}}`);
    const samples = Array.from({ length: 1 + random.below(4) }, () => ({
      value: `{"id": ${pick('{{id}}', '"{{ uuid }}"')}, "value": ${json(random.below(4))}}`,
      ...pick({}, { key: text(), headers: { [text()]: text() } }),
    }));
    const written = samples.map(({ value, ...rest }) =>
      'key' in rest ? `{"value":${value},${JSON.stringify(rest).slice(1)}` : value,
    );
    const file = pick(
      written.join(pick('\n', '\r\n\r\n', ',\n', '\r')),
      ` [\n${written.join(', ')}${pick('', ',')}]\n`,
    );
    t.deepEqual(parseSamples(file), samples, `seed ${seed}`);
    t.throws(
      () => parseSamples(file.trimEnd().slice(0, -1)),
      { message: /sample \d is not valid JSON/ },
      `seed ${seed}`,
    );
  }
});

test('comments before JSON samples and Markdown fences are no samples', (t) => {
  const json = '{"id": {{id}}}';
  for (const file of [
    `# orders\r\n// one each\r\n${json}`,
    `\`\`\`json\n${json}\n\`\`\`\n`,
    `\`\`\`\r\n# a\r\n[${json}]\r\n\`\`\``,
  ])
    t.deepEqual(parseSamples(file), [{ value: json }], file);
  t.deepEqual(parseSamples('#{{id}}\norder {{id}}'), [{ value: '#{{id}}' }, { value: 'order {{id}}' }]);
});

test('a file of plain lines works in the encodings that editors write', (t) => {
  const folder = mkdtempSync(join(tmpdir(), 'callboard-'));
  t.teardown(() => rmSync(folder, { recursive: true }));
  const read = (text: string, encoding: BufferEncoding) => {
    writeFileSync(join(folder, 'samples'), text, encoding);
    return readSamples(join(folder, 'samples')).map(({ value }) => value);
  };
  for (const encoding of ['utf8', 'utf16le'] as const)
    t.deepEqual(read('\ufeff{{id}};Zürich\r\n\r\n[info] {{id}}', encoding), ['{{id}};Zürich', '[info] {{id}}']);
  t.throws(() => read('{{id}};Zürich', 'latin1'), { instanceOf: RangeError, message: /line 1 is not valid UTF-8/ });
  t.throws(() => read(' \n', 'utf8'), { message: /has no samples/ });
});

test('a template fills the value, key and headers, and leaves other braces alone', (t) => {
  const messages = new TemplateMessages({
    message: '{"a":{{ID}},"b":"{{name}} $&"}',
    key: 'k-{{id}}',
    headers: { u: '{{uuid}}' },
    job: 'x',
  });
  const id = messages.idOf(0);
  t.deepEqual(messages.next(), {
    value: `{"a":${id},"b":"{{name}} $&"}`,
    key: `k-${id}`,
    headers: { 'job.name': 'x', u: `c4a05000-0000-4000-8000-cb${id}` },
  });
  t.true(Number(messages.idOf(5_000_000)) < 2 ** 31);
});

test('a row counts once, whatever surrounds its id, and the ids of other runs do not count', (t) => {
  const messages = new TemplateMessages({});
  const [a, b] = [messages.next(), messages.next()].map(({ value }) => JSON.parse(value));
  t.deepEqual(messages.reportedIn(` 7 | order-${a} | {"id": ${a}.0}`), [a]);
  t.deepEqual(messages.reportedIn(JSON.stringify([a, b, b].map((id) => ({ id, key: id })))), [a, b, b]);
  t.deepEqual(messages.reportedIn(`${messages.idOf(2)} ${messages.idOf(-1)} ${a}000`), []);
  t.deepEqual(messages.idsIn(`1${a}2`), [a]);
});

const PLUGIN = { program: undefined, settings: { plugins: 'orders.ts' }, outputTopic: 'out' };

test('options that cannot be honoured are refused', (t) => {
  for (const [options, message] of [
    [{ message: '{"id": {id}}' }, /has no \{\{id\}\}/],
    [{ message: '2026{{id}}' }, /digit next to its id/],
    [{ message: '{"id": {{uuid}}}', queue: 'q', job: 'j' }, /must be JSON/],
    [{ mqttName: 'sensors/#' }, /without wildcards/],
    [{ job: 'j' }, /name of its queue/],
    [{ topic: 't', queue: 'q' }, /topic and queue cannot be combined/],
    [{ results: 'cat x', outputTopic: 'o' }, /cannot be combined/],
    [{ results: ['cat', 'x'] }, /has the type array/],
    [{ results: '' }, /results is empty/],
    [{ copies: 17 }, /expected 1 to 16/],
    [{ pauseMs: 1 }, /only the scenario pause-program/],
    [{ results: 'cat x', program: undefined }, /needs a program/],
    [{ scenarios: ['reset'], program: undefined }, /needs a program/],
    [{ check: '' }, /check is empty/],
    [{ scenarios: ['kill-plugin'] }, /needs a plugin/],
    [{ ...PLUGIN, scenarios: ['kill-program'] }, /needs a program to test; kill-plugin/],
    [{ ...PLUGIN, copies: 2 }, /copies needs a program/],
    [{ ...PLUGIN, env: { DATABASE: 'test' } }, /env needs a program/],
    [{ ...PLUGIN, outputTopic: undefined, check: 'true' }, /needs results or outputTopic/],
  ] as const)
    t.throws(() => new TemplateMessages(withDefaults({ program: ['app'], ...(options as object) })), {
      instanceOf: RangeError,
      message,
    });
});

test('only the new options change the default faults and rate', (t) => {
  t.like(withDefaults({ program: ['app'], topic: 'orders' }), {
    rate: 200,
    scenarios: ['kill-leader', 'partition', 'pause'],
  });
  t.like(withDefaults({ program: ['app'], queue: 'orders' }), { rate: 50, scenarios: ['delay', 'reset'] });
});

test('a plugin without a program is the application, and need not keep the order', (t) => {
  t.like(withDefaults({ ...(PLUGIN as object), scenarios: ['pause'] }), { testsPlugin: true, ordered: false });
  t.like(withDefaults({ settings: PLUGIN.settings }), { testsPlugin: false, ordered: true });
});

test('a sent id is found in any field, and a small number only in the field of the ids', (t) => {
  const count = (ids: string[], values: string[], key?: string) => {
    const counter = new IdCounter(new Set(ids));
    for (const value of values)
      counter.add({ key: key ? Buffer.from(key) : null, value: Buffer.from(value), headers: [] });
    return Object.fromEntries(counter.counts);
  };
  t.deepEqual(count(['1', '2', '3'], ['{"n":3,"id":1}', '{"n":3,"id":2}', '{"n":3,"id":2}']), { 1: 1, 2: 2 });
  t.deepEqual(count(['a-1', 'a-10'], ['order a-10 placed']), { 'a-10': 1 });
  t.deepEqual(count(['12345678901234567891'], ['{"o":[{"id":12345678901234567891}]}']), { '12345678901234567891': 1 });
  t.deepEqual(count(['order-000001'], ['\0Horder-000001x']), { 'order-000001': 1 });
  t.deepEqual(count(['é 1'], ['{"id":"\\u00e9 1"}'], 'é 1'), { 'é 1': 1 });
});

needs('posix')('an endless file of samples is refused at the limit', (t) => {
  t.throws(() => readSamples('/dev/zero'), { instanceOf: RangeError, message: /larger than 16 MiB/ });
});

test("a message's size counts its key, its headers and its filled placeholders, in bytes", (t) => {
  const messages = new TemplateMessages({ message: '{{uuid}} ä', key: 'key', headers: { a: 'b' } });
  t.is(messages.bytesMax, 36 + 3 + 3 + 2);
  t.is(sizeProblemOf(messages, 1_000, 'the topic a'), undefined);
  t.regex(sizeProblemOf(messages, 120, 'the topic a') ?? '', /has 44 bytes, but the topic a takes at most 24/);
});

test('a load that falls behind lets timers run, and bounds its unacknowledged bytes', async (t) => {
  const options = withDefaults({ program: ['app'], message: `{{id}} ${'x'.repeat(2 ** 20)}`, rate: 10_000 });
  const messages = new TemplateMessages(options);
  const client = { producer: () => ({ send: () => new Promise(() => {}) }) };
  const destination = { topic: { name: 'a', partitions: [0] } };
  const load = new Load(client as never, destination as never, messages, new History(options), options);
  t.teardown(() => load.stop());
  load.start();
  await until(() => messages.count >= 64);
  await new Promise((resolve) => setTimeout(resolve, 50));
  t.is(messages.count, 64);
});
