/** Tests settings resolution: precedence, error locations, suggestions, units and conflicting settings. */

import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test from 'ava';
import fc from 'fast-check';
import { decodeText } from '../../../src/base/text-file.ts';
import { checkTopicSettings, TOPIC_DEFAULTS } from '../../../src/model/topics/topic.ts';
import { TIME_UNITS, unitsOf } from '../../../src/model/units.ts';
import {
  ConfigError,
  effectiveSettings,
  isLoopback,
  loadSettings,
  type Problem,
  resolveSettings,
  type Sources,
  thisMachine,
} from '../../../src/settings/config.ts';
import { minimumMemory, planMemory } from '../../../src/settings/memory.ts';
import {
  environmentName,
  flagName,
  rules,
  settingDescriptions,
  settingKeys,
  topicDefaults,
} from '../../../src/settings/settings.ts';
import { readSettingsFile } from '../../../src/settings/settings-file.ts';
import { parseYaml } from '../../../src/settings/yaml-file.ts';
import { sized } from '../../support/long.ts';
import { codePoint } from '../../support/unicode.ts';

const MIB = 1024 * 1024;
const machine = { cores: 3, memoryBytes: 2048 * MIB, terminal: false };
const file = (text: string): Sources => ({ file: readSettingsFile('callboard.yaml', text), machine });

function problemsOf(run: () => unknown): readonly Problem[] {
  try {
    run();
  } catch (error) {
    if (error instanceof ConfigError) return error.problems;
    throw error;
  }
  return [];
}

test('defaults follow from the machine', (t) => {
  const { settings, origins } = resolveSettings({ machine });
  t.is(settings.shards, 1);
  t.is(settings.memory, 512 * MIB);
  t.is(settings['log.format'], 'json');
  t.is(settings['native.port'], 7625);
  t.is(settings['admin.port'], 7680);
  t.is(settings.data, './data');
  t.deepEqual(origins.shards, { from: 'default', where: 'default' });
  t.is(resolveSettings({ machine: { ...machine, memoryBytes: 100 * MIB } }).settings.memory, minimumMemory(1));
  t.is(resolveSettings({ machine: { ...machine, memoryBytes: 64 * 1024 * MIB } }).settings.memory, 1024 * MIB);
  const real = thisMachine();
  t.true(real.cores >= 1 && real.memoryBytes > 0);
});

test('precedence is flags, environment, file, defaults, and each value records its origin', (t) => {
  const { settings, origins } = resolveSettings({
    ...file('shards: 4\nnative:\n  port: 1111\nadmin.port: 2222\ntopics: { partitions: 9 }\n'),
    environment: { CALLBOARD_SHARDS: '5', CALLBOARD_NATIVE_PORT: '3333', HOME: '/root', CALLBOARD_DATA: '' },
    flags: { shards: '6' },
  });
  t.is(settings.shards, 6);
  t.is(settings['native.port'], 3333);
  t.is(settings['admin.port'], 2222);
  t.is(settings['topics.partitions'], 9);
  t.is(settings.data, './data');
  t.deepEqual(origins.shards, { from: 'flag', where: '--shards' });
  t.deepEqual(origins['native.port'], { from: 'environment', where: 'CALLBOARD_NATIVE_PORT' });
  t.deepEqual(origins['admin.port'], { from: 'file', where: 'callboard.yaml:4' });
  t.deepEqual(origins['topics.partitions'], { from: 'file', where: 'callboard.yaml:5' });
});

test('an unknown key is refused with file, line, key and the nearest known name', (t) => {
  const [problem, ...others] = problemsOf(() => resolveSettings(file('# mine\nnative:\n  prot: 7625\n')));
  t.deepEqual(others, []);
  t.is(problem?.where, 'callboard.yaml:3');
  t.is(problem?.key, 'native.prot');
  t.regex(problem?.message ?? '', /did you mean native\.port\?/);
  t.false(problem?.message.includes('Known settings'), 'the full list would hide the suggestion');
  const [strange] = problemsOf(() => resolveSettings(file('zzzzzzzzzzzz: 1\n')));
  t.regex(strange?.message ?? '', /^unknown setting\. Known settings: data, node, /);
});

test('a wrong value says what is allowed', (t) => {
  const wrong: [string, RegExp][] = [
    ['native.port: 70000', /a whole number from 0 to 65535; it is 70000/],
    ['native.port: "80 80"', /a whole number/],
    ['shards: 0', /from 1 to 64/],
    ['shards: true', /from 1 to 64/],
    ['memory: 1MiB', /bytes from 247MiB to 1024GiB/],
    ['memory: 2 parsecs', /bytes from/],
    ['log.level: loud', /debug or info or warn or error/],
    ['topics.durability: sometimes', /"fsync" or "interval"/],
    ['topics.retentionMs: -2', /from -1 to .*7d/],
    ['topics.autoCreate: maybe', /true or false/],
    ['disk.freeRatioMin: 2', /from 0 to 0\.9/],
    ['data: ""', /non-empty/],
    ['data: [a, b]', /must be a non-empty string/],
    ['data:', /must be a non-empty string/],
  ];
  for (const [text, message] of wrong) {
    const [problem] = problemsOf(() => resolveSettings(file(text)));
    t.is(problem?.where, 'callboard.yaml:1', text);
    t.regex(problem?.message ?? '', message, text);
  }
});

test('all errors from the file, environment and flags are reported together', (t) => {
  const problems = problemsOf(() =>
    resolveSettings({
      ...file('shard: 1\nlog:\n  level: loud\n'),
      environment: { CALLBOARD_MEMROY: '1GiB', CALLBOARD_SHARDS: 'many' },
      flags: { 'native.port': 'x' },
    }),
  );
  t.deepEqual(
    problems.map((problem) => problem.where),
    ['callboard.yaml:1', 'callboard.yaml:3', 'CALLBOARD_MEMROY', 'CALLBOARD_SHARDS', '--native-port'],
  );
  t.regex(problems[2]?.message ?? '', /did you mean CALLBOARD_MEMORY\?/);
});

test('enum values ignore case, and paths do not', (t) => {
  const { settings } = resolveSettings(file('topics.durability: INTERVAL\nlog.level: Warn\ndata: My\u00a0Data'));
  t.like(settings, { 'topics.durability': 'interval', 'log.level': 'warn', data: 'My\u00a0Data' });
});

test('line ends, Unicode spaces and byte order marks do not change the settings or their line numbers', (t) => {
  const plain = 'data: /srv/données # comment\ntopics:\n  durability : interval \n';
  const encoders = [
    (text: string) => Buffer.from(text),
    (text: string) => Buffer.from(text, 'utf16le'),
    (text: string) => Buffer.from(text, 'utf16le').swap16(),
  ];
  for (const end of ['\n', '\r', '\r\n'])
    for (const space of [' ', '\u00a0', '\u202f', '\u3000', '\u200b '])
      for (const encode of encoders) {
        const bytes = encode(`\ufeff${plain.replaceAll('\n', end).replaceAll(' ', space)}`);
        t.deepEqual(resolveSettings(file(decodeText(bytes))), resolveSettings(file(plain)));
      }
});

test('a no-break space is repaired in a list item, and named where it is not repaired', (t) => {
  t.deepEqual(parseYaml('f', '-\u00a0name:\u00a0a\n  x-b:\u00a01\n').document.toJS(), [{ name: 'a', 'x-b': 1 }]);
  t.regex(parseYaml('f', 'a/b:\u00a01\nc: 2\n').errors[0]?.message ?? '', /no-break/);
});

test('typographic quotes and invalid UTF-8 in a value are named in the error', (t) => {
  t.throws(() => resolveSettings(file('data: “/srv”')), { message: /:1: data: .*typographic quote “/ });
  t.throws(() => resolveSettings(file('data: donn\ufffdes')), { message: /:1: data: is not valid UTF-8/ });
});

test('an empty section is ignored', (t) => {
  const { settings } = resolveSettings(file('native:\n  # port: 7000\ntopics.partitions: 2\n'));
  t.deepEqual([settings['native.port'], settings['topics.partitions']], [7625, 2]);
  t.is(problemsOf(() => resolveSettings(file('nativ:\n')))[0]?.key, 'nativ');
});

test('a setting that takes no map refuses one, also in a list and with a member named toString', (t) => {
  for (const key of settingKeys.filter((one) => rules[one].parse({}) === undefined))
    for (const given of [{ toString: 1 }, [{ toString: 1 }]]) t.is(rules[key].parse(given), undefined, key);
});

test('a file that is not a map of settings is rejected with a line number', (t) => {
  t.is(problemsOf(() => resolveSettings(file('data: a\ndata: b\n')))[0]?.where, 'callboard.yaml:2');
  t.is(problemsOf(() => resolveSettings(file('data: a\nnative: {port: \n')))[0]?.where.split(':')[0], 'callboard.yaml');
  t.regex(problemsOf(() => resolveSettings(file('- data\n')))[0]?.message ?? '', /map of settings/);
  t.regex(problemsOf(() => resolveSettings(file('data: &a x\nnative.host: *a\n')))[0]?.message ?? '', /no alias/);
  t.deepEqual(
    problemsOf(() => resolveSettings(file('__proto__: 1\nconstructor: {prototype: 2}\ntoString: 3\n'))).map(
      (p) => p.key,
    ),
    ['__proto__', 'constructor.prototype', 'toString'],
  );
  t.deepEqual(
    problemsOf(() => resolveSettings(file('# nothing yet\n'))),
    [],
  );
});

test('units are understood in every source', (t) => {
  const { settings } = resolveSettings({
    ...file('memory: 1GiB\ntopics:\n  retentionMs: 7d\n  segmentBytes: 64MiB\n  segmentMs: 90 s\n'),
    environment: { CALLBOARD_LIMITS_FRAME_BYTES: '8MiB', CALLBOARD_TOPICS_AUTO_CREATE: 'no' },
    flags: { 'disk.freeBytesMin': '0', insecure: true },
  });
  t.is(settings.memory, 1024 * MIB);
  t.is(settings['topics.retentionMs'], 604_800_000);
  t.is(settings['topics.segmentBytes'], 64 * MIB);
  t.is(settings['topics.segmentMs'], 90_000);
  t.is(settings['limits.frameBytes'], 8 * MIB);
  t.is(settings['topics.autoCreate'], false);
  t.is(settings['disk.freeBytesMin'], 0);
  t.true(settings.insecure);
});

test('every duration setting accepts units', (t) => {
  for (const key of settingKeys.filter((one) => unitsOf(one) === TIME_UNITS))
    t.is(rules[key].parse('60 s'), 60_000, key);
  const flags = { 'groups.offsetRetentionMs': '30d', 'transactions.timeoutMsMax': '15min' };
  const { settings } = resolveSettings({ machine, flags });
  t.deepEqual([settings['groups.offsetRetentionMs'], settings['transactions.timeoutMsMax']], [2_592_000_000, 900_000]);
  const [wrong] = problemsOf(() => resolveSettings({ machine, flags: { 'groups.offsetRetentionMs': '1ms' } }));
  t.regex(wrong?.message ?? '', /a whole number from 1000 to \d+ \(ms, or like 500ms, 90s, 12h, 7d\)/);
});

test('a non-loopback address requires insecure', (t) => {
  for (const host of ['0.0.0.0', '::', '192.168.1.4', 'broker.example', '']) {
    const [problem] = problemsOf(() => resolveSettings({ machine, flags: { 'native.host': host } }));
    t.is(problem?.where, '--native-host', host);
  }
  for (const key of ['admin.host', 'kafka.host'])
    t.regex(
      problemsOf(() => resolveSettings({ machine, flags: { [key]: '0.0.0.0' } }))[0]?.message ?? '',
      /no authentication.*--insecure/,
    );
  for (const host of ['127.0.0.1', '127.9.9.9', '::1', 'localhost', '::ffff:127.0.0.1']) t.true(isLoopback(host), host);
  for (const host of ['127.0.0.1.example', '128.0.0.1', '::2', '::ffff:10.0.0.1', 'localhost.example'])
    t.false(isLoopback(host), host);
  const open = resolveSettings({ machine, flags: { 'native.host': '0.0.0.0', insecure: true } });
  t.is(open.settings['native.host'], '0.0.0.0');
  const off = { 'kafka.host': '0.0.0.0', 'kafka.enabled': false };
  t.notThrows(() => resolveSettings({ machine, flags: off }), 'the listener is disabled');
});

test('settings that contradict each other are refused', (t) => {
  const both = problemsOf(() => resolveSettings(file('native.port: 7680\n')));
  t.regex(both[0]?.message ?? '', /must differ from native\.port/);
  t.deepEqual(
    problemsOf(() => resolveSettings(file('native.port: 0\nadmin.port: 0\n'))),
    [],
  );
  const frame = problemsOf(() => resolveSettings(file('limits.frameBytes: 512KiB\n')));
  t.is(frame[0]?.where, 'callboard.yaml:1');
  t.regex(frame[0]?.message ?? '', /batchBytesMax/);
});

test('a frame limit that exceeds the memory of a shard is rejected', (t) => {
  const flags = { shards: 7, 'limits.frameBytes': '64MiB' };
  const [problem] = problemsOf(() => resolveSettings({ machine, flags }));
  t.is(problem?.where, '--limits-frame-bytes');
  t.regex(problem?.message ?? '', /must be at most 16MiB with .* of memory for 7 shards/);
  t.deepEqual(
    problemsOf(() => resolveSettings({ machine, flags: { ...flags, memory: '4GiB' } })),
    [],
  );
  for (let shards = 1; shards <= 64; shards++)
    t.deepEqual(
      problemsOf(() => resolveSettings({ machine, flags: { shards } })),
      [],
    );
});

test('conflicting topic defaults are rejected at startup', (t) => {
  const memory = problemsOf(() => resolveSettings(file('topics.engine: memory\ntopics.cleanup: compact\n')));
  t.is(memory[0]?.where, 'callboard.yaml:1');
  t.regex(memory[0]?.message ?? '', /cleanup must be "delete"/);
  const lag = problemsOf(() =>
    resolveSettings({ machine, flags: { 'topics.compactionLagMsMin': '2h', 'topics.compactionLagMsMax': '1h' } }),
  );
  t.is(lag[0]?.where, '--topics-compaction-lag-ms-min');
  t.regex(lag[0]?.message ?? '', /above compactionLagMsMax/);
});

test('group timeouts must be within their bounds and consistent', (t) => {
  const messages = (yaml: string) => problemsOf(() => resolveSettings(file(yaml))).map((one) => one.message);
  t.deepEqual(messages('groups.sessionMsMin: 6000\ngroups.sessionMs: 6000\n'), []);
  t.deepEqual(messages('groups.sessionMs: 6000\n'), [
    'must be at least groups.sessionMsMin, which is 45000; it is 6000',
  ]);
  t.deepEqual(messages('groups.heartbeatMsMax: 4000\n'), [
    'must be at most groups.heartbeatMsMax, which is 4000; it is 5000',
  ]);
  const slow = 'groups.heartbeatMsMax: 60000\ngroups.heartbeatMs: 45000\n';
  t.deepEqual(messages(slow), ['must be less than groups.sessionMs, which is 45000']);
});

test('enabled listeners must have distinct ports', (t) => {
  const same = problemsOf(() => resolveSettings({ machine, environment: { CALLBOARD_KAFKA_PORT: '7625' } }));
  t.is(same[0]?.where, 'CALLBOARD_KAFKA_PORT');
  t.regex(same[0]?.message ?? '', /must differ from native\.port/);
  const [outside] = problemsOf(() => resolveSettings({ machine, flags: { 'kafka.outsidePort': 9092 } }));
  t.regex(outside?.message ?? '', /must differ from kafka\.port/);
  const flags = { 'kafka.port': 7625, 'kafka.enabled': false };
  t.deepEqual(
    problemsOf(() => resolveSettings({ machine, flags })),
    [],
  );
});

test('an advertised address is a host with an optional port', (t) => {
  for (const given of ['', 'broker.example', 'broker.example:9092', '10.0.0.1:1', '[::1]:9092', '[::1]'])
    t.is(resolveSettings({ machine, flags: { 'kafka.advertised': given } }).settings['kafka.advertised'], given);
  for (const given of ['a:0', 'a:70000', 'a b', '::1', 'a:', ':9092', 'http://a:9092', 9092])
    t.is(
      problemsOf(() => resolveSettings({ machine, flags: { 'kafka.advertised': given } }))[0]?.key,
      'kafka.advertised',
      String(given),
    );
});

test('CLI and Kubernetes environment variables are not treated as settings', (t) => {
  const environment = {
    CALLBOARD_SERVER: 'localhost:1',
    CALLBOARD_CONFIG: 'x.yaml',
    CALLBOARD_SERVICE_HOST: '10.0.0.1',
    CALLBOARD_SERVICE_PORT_NATIVE: '7625',
    CALLBOARD_PORT: 'tcp://10.0.0.1:7625',
    CALLBOARD_PORT_7625_TCP_ADDR: '10.0.0.1',
    CALLBOARD_KAFKA_PORT: 'tcp://10.0.0.2:9092',
    CALLBOARD_METRICS_PORT: 'tcp://10.0.0.3:7680',
  };
  t.deepEqual(
    problemsOf(() => resolveSettings({ machine, environment })),
    [],
  );
  t.is(resolveSettings({ machine, environment }).settings['kafka.port'], 9092);
  const own = problemsOf(() => resolveSettings({ machine, environment: { CALLBOARD_PORT: '7700' } }));
  t.deepEqual(
    own.map((one) => one.where),
    ['CALLBOARD_PORT'],
  );
});

test('default memory grows with the shard count, and too little memory is rejected', (t) => {
  const least = minimumMemory(16);
  t.true(least > 1024 * MIB);
  const { settings, origins } = resolveSettings({ machine, flags: { shards: 16 } });
  t.is(settings.memory, least);
  t.is(origins.memory.from, 'default');
  const small = problemsOf(() => resolveSettings({ machine, flags: { shards: 16, memory: least - MIB } }));
  t.deepEqual(
    small.map(({ where, key }) => [where, key]),
    [['--memory', 'memory']],
  );
  t.regex(small[0]?.message ?? '', /^must be at least \d+MiB for 16 shards/);
  t.is(resolveSettings({ machine, flags: { shards: 16, memory: least } }).settings.memory, least);
  const memoryOf = (gib: number, shards: number) =>
    resolveSettings({ machine: { ...machine, memoryBytes: gib * 1024 * MIB }, flags: { shards } }).settings.memory /
    MIB;
  t.deepEqual([memoryOf(64, 1), memoryOf(64, 4), memoryOf(8, 6)], [1024, 4096, 4096]);
});

test('setting only memory reduces the shard count to fit', (t) => {
  const large = { cores: 8, memoryBytes: 64 * 1024 * MIB, terminal: false };
  for (const [memory, shards] of [
    ['8GiB', 4],
    ['2560MiB', 2],
    ['1GiB', 1],
    ['247MiB', 1],
  ] as const)
    t.is(resolveSettings({ machine: large, flags: { memory } }).settings.shards, shards, memory);
  t.is(problemsOf(() => resolveSettings({ machine: large, flags: { memory: '1GiB', shards: 7 } })).length, 1);
});

function sizeOf(cores: number, gib: number, more: Partial<Sources> = {}): [shards: number, memoryMib: number] {
  const { settings } = resolveSettings({ machine: { cores, memoryBytes: gib * 1024 * MIB, terminal: false }, ...more });
  return [settings.shards, settings.memory / MIB];
}

test('by default, a shard has two cores and 1 GiB', (t) => {
  t.deepEqual(sizeOf(8, 16), [4, 4096], 'a laptop');
  t.deepEqual(sizeOf(128, 512), [16, 16_384], 'a large server');
  t.deepEqual(sizeOf(64, 4), [2, 2048], 'a container without a CPU limit');
  t.deepEqual(sizeOf(32, 1), [1, 256], 'a small container');
});

test('the connection limit follows the memory, unless it is set', (t) => {
  const limitWith = (flags: Record<string, unknown>) =>
    resolveSettings({ machine, flags }).settings['limits.connections'];
  t.deepEqual(
    ['256MiB', '1GiB', '8GiB', '512GiB'].map((memory) => limitWith({ memory })),
    [20_000, 20_000, 160_000, 1_000_000],
  );
  t.is(limitWith({ memory: '8GiB', 'limits.connections': 500 }), 500);
});

test('the defaults have room for the state of an existing folder', (t) => {
  const holding = (mibs: number[]) => ({ stateSizesOf: () => mibs });
  t.deepEqual(sizeOf(8, 16, holding(new Array(7).fill(100))), [4, 4096]);
  const [shards, memoryMib] = sizeOf(64, 256, holding(new Array(63).fill(120)));
  t.is(shards, 16);
  t.true(shards * planMemory(memoryMib * MIB, shards).heap.accountBytes > 63 * 120 * MIB);
  t.deepEqual(sizeOf(8, 16, { ...holding([900]), flags: { memory: '1GiB' } }), [1, 1024], 'a given value stays');
});

test("no listener may have a port of the shards' links", (t) => {
  const flags = { 'cluster.join': '127.0.0.1', memory: '64GiB' };
  t.notThrows(() => resolveSettings({ machine, flags: { ...flags, shards: 54 } }));
  const [problem, ...others] = problemsOf(() => resolveSettings({ machine, flags: { ...flags, shards: 55 } }));
  t.deepEqual([problem?.key, others], ['admin.port', []]);
  t.regex(problem?.message ?? '', /7626 to 7680/);
});

test('the description of an enum setting lists every value', (t) => {
  for (const [key, { allowed, description }] of Object.entries(rules)) {
    const words = allowed.replaceAll('"', '').split(' or ');
    if (words.length === 1 || words.some((word) => word.includes(' ')) || words.includes('true')) continue;
    for (const word of words) t.true(description.includes(word), `${key}: ${word}`);
  }
});

test('the table is complete: names, flags and topic defaults agree', (t) => {
  t.is(environmentName('topics.autoCreate'), 'CALLBOARD_TOPICS_AUTO_CREATE');
  t.is(flagName('topics.autoCreate'), '--topics-auto-create');
  t.is(new Set(settingDescriptions.map((one) => one.flag)).size, settingKeys.length);
  t.is(new Set(settingDescriptions.map((one) => one.environment)).size, settingKeys.length);
  t.is(settingDescriptions.find((one) => one.key === 'limits.frameBytes')?.defaultText, '16MiB');
  t.is(
    settingDescriptions.find((one) => one.key === 'shards')?.defaultText,
    'half of the cores and at most 16, but no more than can have 1GiB each',
  );
  const defaults = topicDefaults(resolveSettings({ machine, flags: { 'topics.engine': 'memory' } }).settings);
  t.deepEqual(defaults, { ...TOPIC_DEFAULTS, engine: 'memory' });
  t.true(checkTopicSettings({ ...defaults }).ok);
});

test('effective settings are shown with units and origin', (t) => {
  const shown = effectiveSettings(resolveSettings({ ...file('memory: 1GiB\n'), flags: { shards: 2 } }));
  t.is(shown.length, settingKeys.length);
  const of = (key: string): unknown => shown.find((one) => one.key === key);
  t.deepEqual(of('memory'), {
    key: 'memory',
    value: 1024 * MIB,
    text: '1GiB',
    from: 'file',
    where: 'callboard.yaml:1',
  });
  t.deepEqual(of('shards'), { key: 'shards', value: 2, text: '2', from: 'flag', where: '--shards' });
});

test('loadSettings reads the named file and reports a missing one', async (t) => {
  const folder = mkdtempSync(join(tmpdir(), 'callboard-config-'));
  t.teardown(() => rmSync(folder, { recursive: true }));
  const path = join(folder, 'mine.yaml');
  writeFileSync(path, 'shards: 2\n');
  t.is((await loadSettings({}, {}, path)).settings.shards, 2);
  t.is((await loadSettings({}, { CALLBOARD_CONFIG: path })).settings.shards, 2);
  t.is((await loadSettings({}, { CALLBOARD_CONFIG: path })).origins.shards.where, `${path}:1`);
  const missing = join(folder, 'none.yaml');
  const error = await t.throwsAsync(loadSettings({}, {}, missing), { instanceOf: ConfigError });
  t.deepEqual(error.problems, [{ where: missing, key: '', message: 'the settings file cannot be read (ENOENT)' }]);
});

test('any file content yields either settings or a ConfigError', (t) => {
  const anything = fc.oneof(
    fc.string(),
    fc.json(),
    fc.string({ unit: codePoint }),
    fc.constant('a: [1, {b: c}]\n? [x]\n: y'),
  );
  const property = fc.property(anything, (text) => {
    const problems = problemsOf(() => resolveSettings(file(text)));
    return problems.every((problem) => problem.where.startsWith('callboard.yaml:') && problem.message !== '');
  });
  t.notThrows(() => fc.assert(property, { numRuns: sized(125, 500) }));
});
