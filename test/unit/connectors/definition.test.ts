/** Checking definitions, and hiding their secrets. */
// biome-ignore-all lint/suspicious/noTemplateCurlyInString: definitions name environment variables this way.
import test from 'ava';
import fc from 'fast-check';
import { type Definition, readDefinition, readDefinitions, warningsOf } from '../../../src/connectors/definition.ts';
import { Secrets, withoutUrlSecrets } from '../../../src/connectors/secrets.ts';
import { resolveSettings, thisMachine } from '../../../src/settings/config.ts';
import { parseYaml } from '../../../src/settings/yaml-file.ts';
import { seedOf } from '../../support/seeds.ts';

const { settings } = resolveSettings({ machine: thisMachine() });
const ENVIRONMENT = { PG: 'postgres://u:pa%2Fss@db/app', TOKEN: 'tok3n', SIZE: '7', NESTED: '${TOKEN}' };
const from = { topic: 'in' };
const read = (given: unknown, name = 'c') => readDefinition(name, given, ENVIRONMENT, settings);
const rule = (source: string | string[], target: string) => ({ from: { topic: source }, to: { topic: target } });
const postgres = (options: object) => ({ from, to: { postgres: { url: '${PG}', table: 't', ...options } } });
const http = (options: object) => ({ from, to: { http: { url: 'http://localhost/', ...options } } });

const INVALID: readonly (readonly [unknown, RegExp])[] = [
  [null, /^c: must be a map/],
  [{ from }, /^c\.to: expected exactly one of topic, /],
  [{ to: { topic: 'out' } }, /^c: needs from/],
  [{ ...rule('in', 'out'), were: '1' }, /^c\.were: unknown option.*where/],
  [{ ...rule('in', 'out'), where: '$.a >' }, /^c\.where: /],
  [{ ...rule('in', 'out'), map: '{"a":' }, /^c\.map: not JSONata/],
  [{ ...rule('in', 'out'), map: { a: 'b' } }, /^c\.map: must be a non-empty string/],
  [{ ...rule('in', 'out'), backoff: '0' }, /^c\.backoff: /],
  [rule('a b', 'out'), /^c\.from\.topic: must be a topic name/],
  [rule('in', '__consumer_offsets'), /^c\.to\.topic\.name: /],
  [rule('in', 'out.*'), /needs route/],
  [{ from, to: { postgress: {} } }, /^c\.to\.postgress: .*postgres/],
  [{ from, to: { constructor: {} } }, /^c\.to\.constructor: expected/],
  [{ from, to: { topic: 'a', http: 'http://localhost/' } }, /^c\.to\.http: expected exactly one/],
  [postgres({ url: '${MISSING}' }), /^c\.to\.postgres\.url: the environment variable MISSING is not set$/],
  [postgres({ url: 'host=db password=hunter2' }), /^c\.to\.postgres\.url: must be a URL[^;]*$/],
  [postgres({ table: 't; DROP TABLE t' }), /^c\.to\.postgres\.table: /],
  [postgres({ tombstones: 'delete' }), /needs upsert/],
  [http({ headers: { a: 'hunter2\n' } }), /^c\.to\.http\.headers: .*\{"a":"\(hidden\)"\}; check .a.$/],
  [http({ secret: 'a', hunter2: null }), /^c\.to\.http: has an unknown option; if a value has a comma/],
  [http({ secret: 'a', hunter2: 'b' }), /^c\.to\.http: has an unknown option/],
  [http({ url: 'http://localhost/?token=a', hunter2: null }), /^c\.to\.http: has an unknown option/],
  [{ from, to: { http: 'http://localhost/?token=a', hunter2: null } }, /^c\.to: expected exactly one/],
  [http({ headers: { a: 'b', hunter2: null } }), /^(?!.*hunter2).*a name has no value/],
  [http({ headers: { a: 2 ** 60 } }), /put it in quotes$/],
  [{ ...http({}), tombstoneKey: 'id' }, /^c\.tombstoneKey: needs/],
  [{ ...http({}), unmatched: 'delete' }, /^c\.unmatched: delete needs/],
  [http({ secret: 1234567890 }), /it is "\(hidden\)"; put it in quotes$/],
  [http({ url: '${NOPE:-http://localhost}' }), /cannot have a default; write \$\{NOPE\}$/],
  [{ ...rule('in', 'out'), map: '{ "a": b ~> $nosuch() }' }, /^c\.map: JSONata has no function \$nosuch$/],
  [{ ...rule('in', 'out'), map: '($f := function($g) { $g($now()) }; $f($string))' }, /^valid$/],
  [{ from, to: { topic: { name: 'a', key: '$lower(a)' } } }, /^c\.to\.topic\.key: .*no function \$lower$/],
  [{ from, to: { mqtt: { url: 'mqtts://localhost', caFile: 'nope.pem' } } }, /caFile: cannot read nope\.pem/],
  [{ from, to: { amqp: { url: 'amqps://localhost', queue: 'q', caFile: 'nope.pem' } } }, /caFile: cannot read/],
  [http({ headers: { 'Content-Length': 1 } }), /cannot set content-length/],
  [http({ refusedStatuses: [{ toString: 1 }] }), /refusedStatuses: .*status codes/],
  [{ ...rule('in', 'out'), backoff: { toString: 1 } }, /backoff: .*a delay/],
  [http({ format: 'single', batchMax: 2 }), /does not apply/],
  [http({ batchMax: '${TOKEN}' }), /it is "\$\{TOKEN\}"$/],
];

test('an invalid definition is refused with the path of its fault', async (t) => {
  for (const [given, expected] of INVALID) {
    const problems = await read(given);
    t.regex(
      Array.isArray(problems)
        ? problems.map(({ path, message }) => `${path.join('.')}: ${message}`).join('\n')
        : 'valid',
      expected,
    );
  }
  t.like(await read(rule('in', 'out'), '../c'), [{ path: ['../c'] }]);
});

test('no value makes the check throw', async (t) => {
  const key = fc.constantFrom(
    'from',
    'to',
    'topic',
    'http',
    'postgres',
    'url',
    'table',
    'headers',
    'map',
    'backoff',
    'name',
  );
  const given = fc.anything({
    key,
    maxDepth: 4,
    values: [fc.constantFrom(null, 1, true, '', 'in', '${PG}', 'http://localhost')],
  });
  await t.notThrowsAsync(
    fc.assert(
      fc.asyncProperty(given, async (one) => void (await read(one))),
      { seed: seedOf(47), numRuns: 500 },
    ),
  );
});

test('variables are replaced once, and shown by name', async (t) => {
  const headers = { a: 'Bearer ${TOKEN}', b: '${NESTED}', c: '$${TOKEN}' };
  const { sink, shown, secrets } = (await read(
    http({ headers, batchMax: '${SIZE}', secret: 'plain-secret' }),
  )) as Definition;
  t.like(sink?.options, { batchMax: 7, headers: { a: 'Bearer tok3n', b: '${TOKEN}', c: '${TOKEN}' } });
  t.like(shown, {
    to: { http: { headers: { a: '(hidden)', b: '${NESTED}' }, batchMax: '${SIZE}', secret: '(hidden)' } },
  });
  t.is(secrets.scrub('tok3n and plain-secret'), '${TOKEN} and (hidden)');
  t.is(
    ((await read(postgres({}))) as Definition).secrets.scrub(`${ENVIRONMENT.PG} pa/ss pa%2Fss`),
    '${PG} (hidden) (hidden)',
  );
});

test('a URL is shown without its login, query and web path', (t) => {
  const urls = [
    'postgres://u:p@ss@db:1/app?password=x',
    'https://host/T0/key',
    'https://u:a/b?c@host',
    'http://host/',
    'text',
  ];
  t.deepEqual(urls.map(withoutUrlSecrets), [
    'postgres://(hidden)@db:1/app?(hidden)',
    'https://host/(hidden)',
    'https://(hidden)',
    'http://host/',
    'text',
  ]);
});

async function refusedOf(given: Record<string, unknown>, before: Record<string, unknown> = {}): Promise<string[]> {
  const running = [...(await readDefinitions(before, {}, settings)).values()] as Definition[];
  const results = await readDefinitions(given, {}, settings, running);
  return [...results].flatMap(([name, result]) =>
    Array.isArray(result) ? `${name} ${result[0]?.message.split(': ')[1]}` : [],
  );
}

test('a connector that would feed itself is refused, and the others are not', async (t) => {
  t.deepEqual(await refusedOf({ a: rule('x', 'x'), b: rule('y*', 'y.copy'), c: rule('x', 'z') }), [
    'a a -> a',
    'b b -> b',
  ]);
  t.deepEqual(await refusedOf({ a: rule('x', 'y'), b: rule('y', 'z'), c: rule(['w', 'z'], 'x') }), [
    'c c -> a -> b -> c',
  ]);
  t.deepEqual(await refusedOf({ a: { ...http({}), deadLetterTopic: 'in' } }), ['a a -> a']);
  t.deepEqual(await refusedOf({ all: { ...http({}), from: { topic: '*' } } }), []);
  t.deepEqual(await refusedOf({ a: rule('y', 'x'), b: rule('x', 'y') }, { b: rule('x', 'y') }), ['a a -> b -> a']);
  t.deepEqual(await refusedOf({ a: rule('y', 'x'), b: rule('y', 'z') }, { a: rule('w', 'x'), b: rule('x', 'y') }), []);
});

test('connectors beyond the limit are refused', async (t) => {
  const many = Object.fromEntries(Array.from({ length: 33 }, (_, index) => [`c${index}`, rule('in', 'out')]));
  t.is((await refusedOf(many)).length, 1);
});

test('the path and the query of a web address are hidden in each form that a server may quote', (t) => {
  const secrets = new Secrets();
  secrets.addPartsOf('http://host/events/Ab3dEf?k=Zy9x+Wv&v=1&n=a"b');
  const quotes = ['/events/Ab3dEf?k=Zy9x+Wv&v=1&n=a%22b', 'no hook Ab3dEf in events', '{"k":"Zy9x Wv"}', 'v=1, HTTP 1'];
  t.deepEqual(
    quotes.map((quote) => secrets.scrub(quote)),
    ['(hidden)?(hidden)', 'no hook (hidden) in events', '{"k":"(hidden)"}', '(hidden), HTTP 1'],
  );
});

test('a variable without quotes in a flow map gives one error that asks for them', (t) => {
  t.deepEqual(parseYaml('a.yaml', 'to: { postgres: { url: ${PG}, table: t } }\n').errors, [
    { where: 'a.yaml:1', message: 'not YAML: inside { } or [ ], put a value with a variable in quotes' },
  ]);
});

test('bridges to one host that could not recognize their own messages get a warning', async (t) => {
  const mqtt = { url: 'mqtt://localhost:1884', topics: 's/#', version: '3.1.1' };
  const countFor = async (change: object) => {
    const pair = [read({ to: { mqtt: { ...mqtt, ...change } } }, 'up'), read({ from: { mqtt } }, 'down')];
    return warningsOf((await Promise.all(pair)) as Definition[]).length;
  };
  for (const change of [{ version: '5' }, { url: 'mqtts://localhost' }]) t.is(await countFor(change), 1);
  for (const change of [{}, { url: 'mqtt://127.0.0.2' }, { version: '5', topics: 't/#' }])
    t.is(await countFor(change), 0);
});
