/** `map`: its direct evaluation agrees with the library, numbers keep their digits, and the sandbox holds. */
import test from 'ava';
import fc from 'fast-check';
import jsonata from 'jsonata';
import { receivedOf } from '../../../src/connectors/inbound.ts';
import { compileDirect, UNUSUAL } from '../../../src/connectors/map/direct.ts';
import { Expression } from '../../../src/connectors/map/expression.ts';
import { replaceInexact, restoreInexact } from '../../../src/connectors/map/numbers.ts';
import { type Outcome, Sandbox } from '../../../src/connectors/map/sandbox.ts';
import { seedOf } from '../../support/seeds.ts';

const sandbox = new Sandbox(200);
test.after.always(() => sandbox.close());

async function evaluate(text: string, values: readonly string[], box = sandbox): Promise<Outcome[]> {
  const expression = await Expression.compile(text);
  const inputs = values.map((value) => ({
    message: receivedOf({ key: 'k', value, headers: { h: 'v' } }, 't', 5, 7),
    ...{ origin: { partition: 0, offset: 7 }, isDeletion: false, keyJson: () => '"k"' },
    ...{ topic: 't', json: () => value, data: () => JSON.parse(value) },
  }));
  const outcomes: Outcome[] = [];
  while (outcomes.length < inputs.length)
    outcomes.push(...(await expression.evaluate(inputs.slice(outcomes.length), box)));
  return outcomes;
}

const name = fc.constantFrom('a', 'b', 'c', 'constructor');
const { expression, data } = fc.letrec<{ expression: string; data: object; value: unknown }>((tie) => ({
  expression: fc.oneof(
    { maxDepth: 3 },
    fc.array(name, { minLength: 1, maxLength: 2 }).map((names) => names.join('.')),
    // The library would read a slash after `a[]` as the start of a regular expression.
    fc.constantFrom('1', '-2.5', '"x"', 'true', 'null', '$', '$$.a', '$key', '$key.a', 'a[0]', '(a[])', 'a{"k":b}'),
    fc
      .tuple(tie('expression'), fc.constantFrom(...'+ - * / % < <= > >= = != and or &'.split(' ')), tie('expression'))
      .map((parts) => `(${parts.join(' ')})`),
    fc.tuple(tie('expression'), tie('expression'), tie('expression')).map(([a, b, c]) => `(${a} ? ${b} : ${c})`),
    fc.tuple(tie('expression'), tie('expression')).map(([one, other]) => `{"x": ${one}, "y": ${other}}`),
    fc
      .tuple(fc.constantFrom('string', 'uppercase', 'lowercase', 'exists', 'fromMillis'), tie('expression'))
      .map(([call, argument]) => `$${call}(${argument})`),
  ),
  value: fc.oneof(
    { maxDepth: 2 },
    fc.constantFrom(0, 1, -3, 0.1, 1e308, 1_700_000_000_000, '', 'x', 'ß', true, false, null),
    fc.array(tie('value'), { maxLength: 2 }),
    tie('data'),
  ),
  data: fc.dictionary(name, tie('value'), { maxKeys: 4, noNullPrototype: true }),
}));

test('the direct evaluation gives the result of the library, or none', async (t) => {
  let compared = 0;
  const agrees = fc.asyncProperty(expression, data, async (text, input) => {
    const compiled = jsonata(text);
    const direct = compileDirect(compiled.ast(), ['key']);
    const result = direct === undefined ? UNUSUAL : direct({ data: input, variable: () => 'k' });
    if (result === UNUSUAL) return true;
    compared++;
    return JSON.stringify(result) === JSON.stringify(await compiled.evaluate(input, { key: 'k' }));
  });
  await fc.assert(agrees, { seed: seedOf(47), numRuns: 3_000 });
  t.true(compared > 500);
});

test('numbers that a double cannot hold come back with their digits', (t) => {
  const integer = fc.oneof(fc.bigInt(-(10n ** 30n), 10n ** 30n), fc.bigInt(2n ** 53n - 3n, 2n ** 53n + 9n));
  const number = fc.oneof(integer.map(String), fc.constantFrom('1e400', '-1e999', '0.12345678901234567890123'));
  const survives = fc.property(fc.array(number), integer, (numbers, text) => {
    const json = `[${[`"${text} \\" 1"`, ...numbers].join()}]`;
    const inexact = replaceInexact(json);
    return restoreInexact(JSON.stringify(JSON.parse(inexact?.json ?? json)), inexact?.originals ?? new Map()) === json;
  });
  t.notThrows(() => fc.assert(survives, { seed: seedOf(47), numRuns: 1_000 }));
});

test.serial('a map yields nothing, one result or several, and sees the message', async (t) => {
  t.deepEqual(await evaluate('a', ['{}', '{"a":[1,[2]]}', '{"a":null}', '{"a":[]}']), [[], ['1', '[2]'], ['null'], []]);
  t.deepEqual(await evaluate('[$key, $headers.h, $topic, $offset, $timestamp, $base64]', ['1']), [
    ['"k"', '"v"', '"t"', '7', '5', '"MQ=="'],
  ]);
  t.deepEqual(await evaluate('[id, "#" & id, id > 1]', ['{"id":-9007199254740993}']), [
    ['-9007199254740993', '"#-9007199254740993"', 'false'],
  ]);
  t.regex(String(await evaluate('a + 1', ['{"a":"x"}'])), /must evaluate to a number at position 3/);
  t.regex(String(await evaluate('{"a": 1 / a}', ['{"a":0}'])), /Infinity/);
  t.regex(String(await evaluate('{"f": $sum}', ['{}'])), /function/);
  await t.notThrowsAsync(evaluate('$', [`${'{"a":'.repeat(100_000)}1${'}'.repeat(100_000)}`]));
  await t.throwsAsync(Expression.compile('{"a":'), { message: /at position 5/ });
});

test.serial('a number keeps its digits as text, or the message is refused', async (t) => {
  const id = '1234567890123456789';
  const value = `{"id":${id},"near":1234567890123456790,"text":"9007199254740993","f":0.1234567890123456,"g":0.10000000000000000001,"h":0.1}`;
  for (const [text, expected] of Object.entries({
    '"0" & id & near': `"0${id}1234567890123456790"`,
    '$substring($string(id), 15)': '"6789"',
    '$number($string(id))': id,
    '($ ~> |$|{"a": 1}|).[id, f, g]': `${id},0.1234567890123456,0.10000000000000000001`,
    '$string([id, f, 0.1 + 0.2])': `"[${id},0.1234567890123456,0.3]"`,
    '[$map(["1"], $number), ("2").$number(), $formatBase(?, 16)(255)]': '1,2,"ff"',
  }))
    t.is(String(await evaluate(text, [value])), expected, text);
  for (const text of ['$number(text)', '$formatBase(id, 16)', '$formatNumber(id, "0")', '$formatInteger(id, "0")'])
    t.regex(String(await evaluate(text, [value])), /would change the digits/, text);
});

const SPELLINGS = '1.10 1.1 1.100 -0.0 -0 0 0.0 1 1.0 2E0 1e+2 0.0000001 -2.50'.split(' ');
const LONG = '9007199254740993 0.10000000000000001 0.1 1e400 1.0000000000000000000 100000000000000000000000'.split(' ');

/** The text of an object. */
const objectsOf = (names: string[], numbers: string[]) =>
  fc.letrec<{ object: string; value: string }>((tie) => ({
    value: fc.oneof(
      { maxDepth: 2 },
      fc.constantFrom(...numbers, '"1.0 \\" }"', 'null', 'true'),
      fc.array(tie('value'), { maxLength: 3 }).map((items) => `[${items}]`),
      tie('object'),
    ),
    object: fc
      .uniqueArray(fc.tuple(fc.constantFrom(...names), tie('value')), {
        selector: ([name]) => name,
        minLength: 1,
        maxLength: 3,
      })
      .map((members) => `{${members.map(([name, value]) => `"${name}":${value}`)}}`),
  })).object;

test.serial('a copied value keeps its digits and the order of its members', async (t) => {
  const values = fc.sample(objectsOf(['b', '10', '2', '__proto__'], [...SPELLINGS, ...LONG]), {
    seed: seedOf(67),
    numRuns: 150,
  });
  for (const text of [
    ...['$', '[$][0]', '$merge($spread($))', '$ ~> |$|{}|', '$sift(function($v) { true })', '$distinct([$, $])'],
    ...['$merge($each(function($v, $k) { {$k: $v} }))', 'function($v)<o:o> { $v }($)'],
  ])
    t.deepEqual((await evaluate(text, values)).flat(), values, text);
  for (const number of [...SPELLINGS, ...LONG])
    for (const text of ['a', '[a][0]', 'x ?? a', '$max(a)', '$lookup($, "a")', 'function($v)<n:n> { $v }(a)'])
      t.deepEqual(
        await evaluate(`{"z": ${text}, "1": 0.1}`, [`{"a": ${number}}`]),
        [[`{"z":${number},"1":0.1}`]],
        text,
      );
  t.is(
    String(await evaluate('[$sort(a), a[$ > 1], a^(>$)[0], a[0] * 1]', ['{"a":[2.0,1.0,1]}'])),
    '1.0,1,2.0,2.0,2.0,2',
  );
  const embedded = '{"b":1.10,"1":9007199254740993}';
  t.deepEqual(await evaluate('$eval(a)', [JSON.stringify({ a: embedded })]), [[embedded]]);
});

test.serial('computing with spelled numbers gives the results of the library', async (t) => {
  const values = fc.sample(objectsOf(['a', 'b', 'c'], SPELLINGS), { seed: seedOf(67), numRuns: 40 });
  values.push('{"a":[2.0,0.0,1.10,1.1],"b":1.0}', '{"a":1.0,"b":1}', '{"a":{"c":1.0},"b":{"c":1}}', '0.0');
  const calls = 'sum max min average count boolean not type number abs round sort distinct reverse keys spread merge';
  const texts = [
    ...fc.sample(expression, { seed: seedOf(67), numRuns: 60 }).filter((text) => !/&|string/.test(text)),
    ...calls.split(' ').flatMap((call) => [`$${call}(a)`, `a.$${call}()`, `$map(a, $${call})`]),
    ...['-a', 'a = b', 'b in a', 'a[$$.b]', 'a[1.0]', 'a[$]', 'a^($)', '[0..b]', 'a ?: b', '**', 'a.*', 'a.(%.b < $)'],
    ...['$filter(a, function($v) { $v })', '$reduce(a, function($x, $y) { $x + $y })', '$power(?, 2.0)(b)'],
    ...['$eval("a + 1.0")', 'a ~> $sum', '$zip(a, b)', '$type(b) = "number" ? b & $string(b)', '$ ? 1 : 2'],
    '$sort(a, function($x, $y) { $x < $y })',
  ];
  for (const text of texts) {
    const plain = values.map((value) => JSON.stringify(JSON.parse(value)));
    const outcomes = [await evaluate(text, values), await evaluate(text.replace('.0', ''), plain)];
    const [spelled, expected] = outcomes.map((all) =>
      all.map((one) => (typeof one === 'string' ? 'refused' : JSON.stringify(JSON.parse(`[${one}]`)))),
    );
    t.deepEqual(spelled, expected, text);
  }
});

test.serial('a long literal is copied and compared exactly', async (t) => {
  for (const literal of ['9007199254740993', '-1234567890123456789', '0.12345678901234567890123', '1.50'])
    t.deepEqual(await evaluate(`{"a": ${literal}}`, ['{}']), [[`{"a":${literal}}`]]);
  for (const literal of [2n ** 53n + 1n, -(10n ** 18n), 1234567890123456789n]) {
    const ids = [-2n, -1n, 0n, 1n, 2n].map((step) => `{"id":${literal + step}}`);
    for (const [operator, expected] of Object.entries({ '=': '00100', '<': '11000', '>=': '00111', in: '00100' }))
      t.is((await evaluate(`id ${operator} ${literal} ? 1 : 0`, ids)).join(''), expected, `${operator} ${literal}`);
  }
});

test.serial('a message that makes a map too slow or too large is refused, and its neighbours are not', async (t) => {
  const between = async (text: string, box?: Sandbox) =>
    (await evaluate(`bad ? ${text} : 1`, ['{}', '{"bad":true}', '{}'], box)).join('|');
  t.regex(
    await between('($f := function($n) { $f($n + 1) }; $f(0))'),
    /^1\|it did not finish within its deadline of 200 ms\|1$/,
  );
  t.regex(await between(`$match("${'a'.repeat(60)}!", /(a+)+$/)`), /^1\|it did not finish.*\|1$/);
  const patient = new Sandbox(10_000);
  t.teardown(() => patient.close());
  t.regex(await between('($f := function($n) { 1 + $f($n + 1) }; $f(0))', patient), /^1\|Stack overflow.*\|1$/);
  t.regex(await between('[1..20000]', patient), /^1\|the result has 20000 items.*\|1$/);
  const doubled = (times: number) => `$reduce([1..${times}], function($text, $_) { $text & $text }, "x")`;
  t.regex(await between(doubled(23), patient), /^1\|the result has \d+ characters.*\|1$/);
  t.regex(await between(`$uppercase(${doubled(28)})`, patient), /^1\|it needs more than 384 MiB of memory\|1$/);
});

test.serial('a map reaches neither the host nor later messages', async (t) => {
  for (const text of [
    'constructor',
    '__proto__',
    '$sum.constructor',
    '$lookup($, "constructor")',
    '$process',
    '$eval("$require")',
  ])
    t.deepEqual(await evaluate(`[${text}]`, ['{}']), [[]], text);
  await evaluate('$ ~> |$|{"__proto__": {"toJSON": 1, "leak": 1}}|', ['{"__proto__":{"leak":1}}']);
  t.deepEqual(await evaluate('[leak, 1]', ['{}']), [['1']]);
});
