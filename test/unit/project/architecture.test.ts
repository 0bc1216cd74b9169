/**
 * Enforces the architecture: layers, import rules between folders, no import cycles, one wrapper per runtime package,
 * and no I/O or nondeterminism in state machines and actors.
 */
import { posix } from 'node:path';
import test from 'ava';
import { importsOf, lineOf, parseSource, type Source, sources, walk } from '../../support/source.ts';

interface ImportRule {
  /** The first rule that matches a file's path applies. */
  readonly from: RegExp;
  /** Patterns of project files that may be imported. `$1` is the first capture group of `from`. */
  readonly ours: readonly string[];
  /** Allowed packages: a name, `node:` for built-in modules, or `*` for any. */
  readonly others: readonly string[];
  readonly why: string;
}

const PRODUCT = /^(src|actors|runtime)\//;
const EVERYTHING = ['bin/', 'src/', 'actors/', 'runtime/', 'package.json'];
/** Any folder that may import the model may also import these. */
const MODEL = 'src/(base|model|records|filter)/';
/** The internal request API and the session interface, which all protocols share. */
const COMMON = 'src/(requests/|protocols/[^/]+$)';

const BROKER_NOW = 'runtime/platform/broker-now\\.ts$';

/** From the bottom up. A file imports only from its own layer and those below, and the import rules narrow that. */
const LAYERS: readonly RegExp[] = [
  /^src\/(base\/|version\.ts$)/,
  /^src\/(model|records|filter)\//,
  /^(src\/(core|requests|protocols)|runtime)\//,
  /^(src\/(client|compression|schemas|settings)|actors)\//,
  /^src\/plugins\//,
  /^src\/(admin|connectors|object-stores)\//,
  /^src\/(backup|cli|portal)\//,
  /^src\/node(\/|\.ts$)/,
  /^src\/(testing\/|main\.ts$)/,
];

const importRules: readonly ImportRule[] = [
  {
    from: /^src\/base\/(address-range|json-file|sha256|text-file)\.ts$/,
    ours: ['src/base/'],
    others: ['node:', '@exodus/bytes', 'ipaddr.js', 'jsonc-parser'],
    why: 'these wrap parsers and a hash, which do no I/O',
  },
  { from: /^src\/base\//, ours: ['src/base/'], others: [], why: 'these helpers know nothing of brokers' },
  { from: /^src\/(model|records|filter)\//, ours: [MODEL], others: [], why: 'the model has no dependencies' },
  {
    from: /^src\/(core\/[^/]+)\//,
    ours: ['src/$1/', MODEL],
    others: [],
    why: 'state machines depend only on the model',
  },
  {
    from: /^src\/protocols\/([^/]+)\//,
    ours: ['src/protocols/$1/', MODEL, COMMON],
    others: [],
    why: 'protocols do not import each other',
  },
  {
    from: /^src\/(protocols|requests)\//,
    ours: [MODEL, COMMON],
    others: [],
    why: 'the internal request API is independent of any protocol',
  },
  {
    from: /^src\/cli\//,
    ours: [
      'src/cli/',
      'src/backup/',
      'src/client/',
      'src/compression/',
      MODEL,
      'src/admin/rabbitmq/[^/]+$',
      COMMON,
      'src/core/log/',
      'src/settings/yaml-file.ts',
    ],
    others: ['node:', '*'],
    why: 'the CLI reaches the broker through the public client',
  },
  {
    from: /^src\/backup\//,
    ours: ['src/', 'actors/state/record\\.ts$', 'runtime/transport/envelope\\.ts$'],
    others: ['node:'],
    why: 'backups reach the broker through the client, and share only its formats',
  },
  {
    from: /^src\/admin\/rabbitmq\/[^/]+$/,
    ours: ['src/admin/rabbitmq/[^/]+$', 'src/client/', MODEL, 'src/protocols/amqp/', COMMON],
    others: [],
    why: "RabbitMQ's concepts are built on the public client",
  },
  {
    from: /^src\/admin\//,
    ours: [
      'src/admin/',
      'src/core/access/',
      'src/client/',
      'runtime/platform/cron.ts',
      BROKER_NOW,
      'runtime/processes/worker-process.ts',
      MODEL,
      'src/schemas/',
      'src/settings',
      COMMON,
    ],
    others: ['node:', '*'],
    why: 'the admin server reaches the broker through the client or injected functions',
  },
  {
    from: /^src\/(client|compression)\//,
    ours: ['src/$1/', 'src/client/', 'src/compression/', MODEL, 'src/protocols/native/', COMMON, 'src/core/log/'],
    others: ['node:', '*'],
    why: 'these reach the broker through its protocol or injected functions',
  },
  {
    from: /^src\/settings\//,
    ours: ['src/settings/', MODEL, BROKER_NOW],
    others: ['node:', 'yaml'],
    why: 'settings depend only on the model',
  },
  {
    from: /^src\/(node\/(remote|security)|object-stores)\//,
    ours: ['src/', 'runtime/', 'actors/([^/]+/contract|requests/security)\\.ts$'],
    others: ['node:', '*'],
    why: 'services reach actors only by message',
  },
  {
    from: /^src\/((node|testing)\/.+|[^/]+\.ts)$/,
    ours: EVERYTHING,
    others: ['node:', '*'],
    why: 'entry points wire everything together',
  },
  {
    from: /^src\/schemas\//,
    ours: ['src/schemas/', MODEL],
    others: ['node:', '*'],
    why: 'the registry is independent of where it runs',
  },
  {
    from: /^src\/plugins\//,
    ours: ['src/', 'runtime/', 'actors/[^/]+/contract\\.ts$'],
    others: ['node:', 'sucrase', 'ajv', 'ajv-formats'],
    why: 'the plugin host reaches actors only by message',
  },
  {
    from: /^src\/connectors\/host\//,
    ours: ['src/', 'runtime/', 'actors/[^/]+/contract\\.ts$'],
    others: ['node:'],
    why: 'the connector host is part of the plugin host',
  },
  {
    from: /^src\/connectors\/(?:kinds\/outbox\/|inbound\.ts$|kind\.ts$)/,
    ours: [
      'src/connectors/(?!host/)',
      'src/plugins/(index|broker|job-setup|worker/(publisher|records|singleton|sink))\\.ts$',
      MODEL,
      'src/(settings|protocols/mqtt/|client/(checksum|errors|received-message|jobs/record))',
      'actors/queue-coordinator/contract\\.ts$',
    ],
    others: ['node:', 'pg'],
    why: 'the outbox numbers its own batches and adds jobs, and topic deletes former keys; the public plugin API offers neither',
  },
  {
    from: /^src\/connectors\//,
    ours: [
      'src/connectors/(?!host/)',
      'src/plugins/index\\.ts$',
      MODEL,
      'src/(settings|schemas/|object-stores/|compression/|protocols/(mqtt|amqp)/|client/(http/|received-message))',
      'runtime/(processes/|json-parse\\.ts$)',
    ],
    others: ['node:', '*'],
    why: 'connectors reach the broker only through the public plugin API',
  },
  {
    from: /^docs\/examples\//,
    ours: [],
    others: ['node:', 'callboard', 'libsql'],
    why: 'examples use only the public API',
  },
  {
    from: /^actors\/mirror\//,
    ours: [
      'actors/(?!(mqtt|amqp|rocketmq)/)',
      'actors/\\w+/(contract|coordinator/translation)\\.ts$',
      MODEL,
      'src/(requests|protocols|core)/',
      'runtime/(actor|ask|ports)\\.ts$',
    ],
    others: [],
    why: 'each protocol translates its own records for a mirror',
  },
  {
    from: /^actors\//,
    ours: [
      'actors/',
      MODEL,
      'src/(requests|protocols|core)/',
      'runtime/(actor|ask|ports|address|bridge|broker-time|undeliverable)\\.ts$',
    ],
    others: [],
    why: 'actors use Node and packages only through ports',
  },
  {
    from: /^runtime\//,
    ours: ['runtime/', MODEL],
    others: ['node:', '*'],
    why: 'the runtime is independent of broker logic',
  },
  {
    from: /^src\/portal\//,
    ours: ['src/portal/', 'src/admin/', MODEL],
    others: ['node:', 'preact', 'vite'],
    why: "the portal shares only the model and the API's types",
  },
  {
    from: /^bin\/[^/]+$/,
    ours: [...EVERYTHING, 'dist/'],
    others: ['node:', 'rolldown'],
    why: 'the launcher only selects what to load',
  },
  {
    from: /^(test|bin\/tools|deploy)\//,
    ours: [''],
    others: ['node:', '*'],
    why: 'tests and tools may import anything',
  },
];

/** Packages that only one runtime file may import, so that they are easy to replace. */
const WRAPPED_PACKAGES = ['piscina', '@msgpack/msgpack', 'comlink', 'pino', 'nats'];

/** Returns one message per forbidden import. */
function checkImports(files: readonly Source[]): string[] {
  const violations: string[] = [];
  for (const file of files) {
    const rule = importRules.find((one) => one.from.test(file.path));
    if (!rule) {
      if (file.path.includes('/')) violations.push(`${file.path}: no import rule covers this folder`);
      continue;
    }
    const group = rule.from.exec(file.path)?.[1] ?? '';
    const ours = rule.ours.map((pattern) => pattern.replace('$1', group));
    for (const { specifier, line } of importsOf(file)) {
      if (allowed(file.path, specifier, ours, rule.others)) continue;
      const may = [...ours, ...rule.others].join(', ');
      violations.push(`${file.path}:${line}: imports ${specifier}; may import: ${may} (${rule.why})`);
    }
  }
  return violations;
}

function allowed(path: string, specifier: string, ours: readonly string[], others: readonly string[]): boolean {
  if (specifier.startsWith('.')) {
    const target = posix.join(posix.dirname(path), specifier);
    return ours.some((pattern) => new RegExp(`^${pattern}`).test(target));
  }
  if (specifier.startsWith('node:')) return others.includes('node:');
  return others.includes('*') || others.includes(packageOf(specifier));
}

const packageOf = (specifier: string): string =>
  specifier
    .split('/')
    .slice(0, specifier.startsWith('@') ? 2 : 1)
    .join('/');

/** Returns the broker files that import a package. The client is exempt because it has its own codec. */
function packageImporters(files: readonly Source[], name: string): string[] {
  const node = files.filter(
    (file) => /^(runtime|actors|src)\//.test(file.path) && !file.path.startsWith('src/client/'),
  );
  return node
    .filter((file) => importsOf(file).some(({ specifier }) => packageOf(specifier) === name))
    .map((file) => file.path);
}

/** Returns the source files outside a protocol's folder that import from it. */
const protocolImporters = (files: readonly Source[], protocol: string): string[] => {
  const folder = `src/protocols/${protocol}/`;
  const node = files.filter(({ path }) => /^(bin|src|actors|runtime)\//.test(path) && !path.startsWith(folder));
  return node
    .filter((file) =>
      importsOf(file).some(({ specifier }) => posix.join(posix.dirname(file.path), specifier).startsWith(folder)),
    )
    .map(({ path }) => path);
};

/** Matches process spawning and code evaluation, which could turn a request or setting into code injection. */
const SPAWNS = /['"`](?:node:)?child_process['"`]/;
const EVALUATES = /\beval\(|\beval: true|\bnew Function\(/;

/** Returns the files that run code without permission. The CLI, the test harness and one runtime file may spawn processes. */
function runners(files: readonly Source[]): string[] {
  const wrapper = files.find(({ path, text }) => path.startsWith('runtime/') && SPAWNS.test(text));
  const maySpawn = (file: Source): boolean => file === wrapper || /^src\/(cli|testing)\//.test(file.path);
  return files
    .filter(
      (file) => PRODUCT.test(file.path) && (EVALUATES.test(file.text) || (SPAWNS.test(file.text) && !maySpawn(file))),
    )
    .map(({ path }) => path);
}

const importedPaths = (file: Source): string[] =>
  importsOf(file).flatMap(({ specifier }) =>
    specifier.startsWith('.') ? [posix.join(posix.dirname(file.path), specifier)] : [],
  );

function upwardImports(file: Source): string[] {
  const layerOf = (path: string): number => LAYERS.findIndex((layer) => layer.test(path));
  const layer = layerOf(file.path);
  if (layer < 0) return [`${file.path} is in no layer`];
  return importedPaths(file).flatMap((path) => (layerOf(path) > layer ? `${file.path} imports ${path}` : []));
}

/** Finds cycles by depth-first search. */
function cyclesIn(edges: ReadonlyMap<string, Iterable<string>>): string[] {
  const unvisited = new Map(edges);
  const cycles: string[] = [];
  const visit = (node: string, stack: readonly string[]): void => {
    if (stack.includes(node)) cycles.push([...stack.slice(stack.indexOf(node)), node].join(' -> '));
    const targets = unvisited.get(node) ?? [];
    unvisited.delete(node);
    for (const target of targets) visit(target, [...stack, node]);
  };
  for (const node of edges.keys()) visit(node, []);
  return cycles;
}

/** Includes cycles through type imports. */
const importCycles = (files: readonly Source[]): string[] =>
  cyclesIn(new Map(files.map((file) => [file.path, importedPaths(file)])));

/** A contract is left out, because any actor may send to any other. */
function actorFolderCycles(files: readonly Source[]): string[] {
  const folderOf = (path: string) => (path.endsWith('/contract.ts') ? undefined : /^actors\/([\w-]+)/.exec(path)?.[1]);
  const edges = new Map<string, Set<string>>();
  for (const file of files) {
    const from = folderOf(file.path);
    if (from === undefined) continue;
    const targets = importedPaths(file)
      .flatMap((path) => folderOf(path) ?? [])
      .filter((to) => to !== from);
    edges.set(from, new Set([...(edges.get(from) ?? []), ...targets]));
  }
  return cyclesIn(edges);
}

/** Globals that would bypass the injected ports and make the simulation nondeterministic. */
const IMPURE_GLOBALS = new Set([
  ...['Date', 'process', 'performance', 'crypto', 'globalThis', 'console', 'fetch', 'Promise', 'Worker', 'Atomics'],
  ...['setTimeout', 'setInterval', 'setImmediate', 'queueMicrotask'],
]);
const PURE = /^src\/(base|model|records|filter|core|protocols|requests)\//;

function checkPurity(file: Source): string[] {
  if (!PURE.test(file.path) && !file.path.startsWith('actors/')) return [];
  const violations: string[] = [];
  const found = (line: number, what: string): void => {
    violations.push(`${file.path}:${line}: ${what}; use the injected ports for time, randomness and asynchronous work`);
  };
  const { program } = parseSource(file);
  const ownNames = namesBoundIn(program);
  walk(program, (node) => {
    if (node.async === true) found(lineOf(node), 'an async function');
    if (node.type === 'Identifier' && IMPURE_GLOBALS.has(String(node.name)) && !ownNames.has(node))
      found(lineOf(node), String(node.name));
    const of = node.type === 'MemberExpression' ? `${name(node.object)}.${name(node.property)}` : '';
    if (of === 'Math.random') found(lineOf(node), of);
  });
  // A shorthand property is visited twice, as key and as value.
  return [...new Set(violations)];
}

/** Returns the identifiers that do not refer to globals: property names and names declared in the file. */
function namesBoundIn(program: unknown): Set<unknown> {
  const bound = new Set<unknown>();
  const own = new Set<string>();
  walk(program, (node) => {
    if (node.type === 'MemberExpression' && node.computed === false) bound.add(node.property);
    if (/^Property$|Definition$/.test(node.type) && node.computed === false && node.shorthand !== true)
      bound.add(node.key);
    const params = Array.isArray(node.params) ? node.params : [];
    for (const pattern of [node.type === 'VariableDeclarator' ? node.id : node.local, ...params])
      walk(pattern, (part) => void (part.type === 'Identifier' && own.add(String(part.name))));
  });
  walk(program, (node) => void (node.type === 'Identifier' && own.has(String(node.name)) && bound.add(node)));
  return bound;
}

const name = (node: unknown): string =>
  typeof node === 'object' && node !== null && 'name' in node ? String(node.name) : '';

const all = sources();

test('every import follows the import rules', (t) => {
  t.true(all.length > 10);
  t.deepEqual(checkImports(all), []);
});

test('every source file is in a layer, and no import runs upward', (t) => {
  t.deepEqual(all.filter(({ path }) => PRODUCT.test(path)).flatMap(upwardImports), []);
  t.deepEqual(upwardImports({ path: 'src/plugins/a.ts', text: "import type { A } from '../node/shard.ts';" }), [
    'src/plugins/a.ts imports src/node/shard.ts',
  ]);
  t.deepEqual(upwardImports({ path: 'src/plugins/a.ts', text: "await import('../admin/app.ts');" }), [
    'src/plugins/a.ts imports src/admin/app.ts',
  ]);
  t.deepEqual(upwardImports({ path: 'src/loose.ts', text: '' }), ['src/loose.ts is in no layer']);
});

test('the source has no import cycles', (t) => {
  t.deepEqual(importCycles(all.filter(({ path }) => PRODUCT.test(path))), []);
});

test('the cycle check follows type imports and accepts a shared dependency', (t) => {
  const a = { path: 'a.ts', text: "import './b.ts';\nimport './c.ts';" };
  const b = { path: 'b.ts', text: "export * from './c.ts';" };
  t.deepEqual(importCycles([a, b, { path: 'c.ts', text: '' }]), []);
  t.deepEqual(importCycles([a, b, { path: 'c.ts', text: "import type { A } from './a.ts';" }]), [
    'a.ts -> b.ts -> c.ts -> a.ts',
  ]);
});

test('the folders of actors/ do not import each other in a loop', (t) => {
  t.deepEqual(actorFolderCycles(all), []);
  const a = { path: 'actors/a.ts', text: "import './b/one.ts';" };
  const b = (text: string) => ({ path: 'actors/b/two.ts', text });
  t.deepEqual(actorFolderCycles([a, b("import '../a/part.ts';")]), ['a -> b -> a']);
  t.deepEqual(actorFolderCycles([a, b("import '../a/contract.ts';")]), []);
});

test('each runtime package has exactly one wrapper', (t) => {
  for (const name of WRAPPED_PACKAGES) {
    const importers = packageImporters(all, name);
    t.is(importers.length, 1, `${name} is imported by ${importers.join(', ') || 'nobody'}`);
    t.regex(importers[0] ?? '', /^runtime\//);
  }
});

test("only the Kafka listener and the mirrors' client import the Kafka protocol", (t) => {
  const importers = protocolImporters(all, 'kafka').filter((path) => !path.startsWith('actors/mirror/kafka/'));
  t.deepEqual(importers, ['actors/listener/kafka.ts']);
  const text = "import type { ErrorCode } from '../../src/protocols/kafka/faults.ts';";
  t.deepEqual(protocolImporters([{ path: 'actors/metadata-cache/metadata-cache.ts', text }], 'kafka'), [
    'actors/metadata-cache/metadata-cache.ts',
  ]);
});

test('the broker evaluates no code and spawns processes from at most one runtime file', (t) => {
  t.deepEqual(runners(all), []);
  const spawning = ['src/cli/a.ts', 'runtime/a.ts', 'runtime/b.ts'].map((path) => ({
    path,
    text: "import 'node:child_process';",
  }));
  t.deepEqual(runners(spawning), ['runtime/b.ts']);
  const planted = [
    "import 'node:child_process';",
    "process.getBuiltinModule('child_process')",
    'eval(text)',
    'new Function(text)',
  ];
  for (const text of planted) t.deepEqual(runners([{ path: 'src/admin/a.ts', text }]), ['src/admin/a.ts'], text);
});

test('state machines and actors use no nondeterministic globals', (t) => {
  t.deepEqual(all.flatMap(checkPurity), []);
});

/** The broker's files that may read the machine's wall clock, and why. All others use the broker's time. */
const WALL_CLOCK_READERS = {
  'runtime/platform/broker-now.ts': "the source of the broker's time",
  'runtime/platform/clock.ts': 'the port',
  'runtime/platform/logger.ts': "log lines are compared with the machine's other logs",
  'runtime/disk/timed-lock.ts': 'only a change of the file time matters',
  'runtime/disk/write-fence.ts': 'it notices that the machine has slept',
  'runtime/net/certificates.ts': "TLS judges certificates by the machine's clock",
  'src/admin/metrics.ts': "Prometheus compares the process's start with the machine's other metrics",
  'src/connectors/kinds/http/endpoint.ts': 'it exchanges dates with another server',
  'src/connectors/kinds/outbox/rows.ts': "a database's date may follow a step that is still pending",
  'src/connectors/map/sandbox-process.ts': 'a time slice in a sandbox, which has no other clock',
  'src/node/security/audit-log.ts': 'as for log lines',
};
/** These run in clients and commands. */
const OUTSIDE_THE_BROKER = /^src\/(backup|cli|client|portal|testing)\//;

function readsWallClock(file: Source): boolean {
  if (!/\bDate\b|clock\.now/.test(file.text)) return false;
  const isPort = /^runtime\/(kernel|remote|threads|net)\//.test(file.path);
  const code = file.text.replace(/\/\*[\s\S]*?\*\/|^\s*\/\/.*$/gm, '');
  return /\bDate\.now\b|\bnew Date\(\)/.test(code) || (isPort && /\bclock\.now\(/.test(code));
}

test("only the listed files of the broker read the machine's wall clock", (t) => {
  const readers = all.filter(({ path }) => PRODUCT.test(path) && !OUTSIDE_THE_BROKER.test(path)).filter(readsWallClock);
  t.deepEqual(readers.map(({ path }) => path).sort(), Object.keys(WALL_CLOCK_READERS).sort());
  t.true(readsWallClock({ path: 'src/admin/a.ts', text: 'const options = { now: Date.now };' }));
  t.true(readsWallClock({ path: 'runtime/kernel/a.ts', text: 'ports.clock.now();' }));
  t.false(readsWallClock({ path: 'src/admin/a.ts', text: '/** Unlike Date.now. */ new Date(at);' }));
});

test('the import check detects violations in every import syntax', (t) => {
  const planted: [string, string, boolean][] = [
    ['src/model/a.ts', "import { x } from './b.ts';", true],
    ['src/model/a.ts', "import type { X } from '../log/entry.ts';", false],
    ['src/core/log/a.ts', "import {\n  type X,\n  y,\n} from '../group/machine.ts';", false],
    ['src/core/log/a.ts', "export * from '../../model/ids.ts';", true],
    ['src/core/log/a.ts', "import { readFileSync } from 'node:fs';", false],
    ['src/core/log/a.ts', "import 'yaml';", false],
    ['src/core/log/a.ts', "type T = import('../catalog/state.ts').State;", false],
    ['src/protocols/native/a.ts', "import { x } from '../../requests/request.ts';", true],
    ['src/protocols/native/a.ts', "import { x } from '../kafka/frame.ts';", false],
    ['src/client/a.ts', "import { x } from '../protocols/native/frame.ts';", true],
    ['src/client/a.ts', "import { x } from '../cli/index.ts';", false],
    ['src/client/a.ts', "const x = await import('../../runtime/system.ts');", false],
    ['src/cli/a.ts', "import { connect } from '../client/index.ts';", true],
    ['src/admin/a.ts', "import { fastify } from 'fastify';", true],
    ['actors/a.ts', "import type { Context } from '../runtime/actor.ts';", true],
    ['actors/a.ts', "import { x } from '../src/settings/config.ts';", false],
    ['actors/a.ts', "import { Shard } from '../runtime/kernel/shard.ts';", false],
    ['actors/a.ts', "import { connect } from '../src/client/index.ts';", false],
    ['actors/a.ts', "import { encode } from '@msgpack/msgpack';", false],
    ['actors/mirror/a.ts', "import { x } from '../mqtt/coordinator/translation.ts';", true],
    ['actors/mirror/a.ts', "import type { X } from '../mqtt/coordinator/extension.ts';", false],
    ['runtime/a.ts', "new Worker(new URL('../actors/node.ts', import.meta.url));", false],
    ['runtime/a.ts', "import pino from 'pino';", true],
    ['runtime/a.ts', "import { x } from '../test/support/source.ts';", false],
    ['src/main.ts', "import { x } from '../actors/node.ts';", true],
    ['src/settings/config.ts', "import { x } from '../../runtime/threads/system.ts';", false],
    ['attic/a.ts', '', false],
  ];
  for (const [path, text, fine] of planted)
    t.is(checkImports([{ path, text }]).length, fine ? 0 : 1, `${path}: ${text}`);
  t.deepEqual(checkImports([{ path: 'src/model/a.ts', text: " * import { connect } from 'callboard';" }]), []);
  const [line] = checkImports([{ path: 'src/model/a.ts', text: "\nimport '../log/x.ts';" }]);
  t.is(line, `src/model/a.ts:2: imports ../log/x.ts; may import: ${MODEL} (the model has no dependencies)`);
});

test('the wrapper check detects a second importer', (t) => {
  const importer = (path: string): Source => ({ path, text: "import { encode } from '@msgpack/msgpack/dist/x';" });
  const files = [
    importer('runtime/a.ts'),
    importer('runtime/b.ts'),
    importer('src/client/c.ts'),
    importer('test/d.ts'),
  ];
  t.deepEqual(packageImporters(files, '@msgpack/msgpack'), ['runtime/a.ts', 'runtime/b.ts']);
});

test('the purity check detects globals and async functions', (t) => {
  const impure = [
    'const a = Date.now();',
    'const b = Math.random();',
    'setTimeout(() => 1, 1);',
    'async function f() {}',
    'const g = { async h() {} };',
    'export const p = Promise.resolve(1);',
    'const c = process.env;',
    'const d = fetch(f);',
    'const e = { Date };',
  ];
  for (const text of impure) t.is(checkPurity({ path: 'src/core/log/a.ts', text }).length, 1, text);
  t.deepEqual(checkPurity({ path: 'src/client/a.ts', text: 'const a = Date.now();' }), []);
  const named = "import { fetch } from './fetch.ts'; const f = (process) => fetch(process); const { Date } = f();";
  t.deepEqual(checkPurity({ path: 'src/core/log/a.ts', text: named }), []);
  const pure = 'const Math2 = Math.floor(1); const d = { process: 1, Date() { return this.process; } }; d.Date();';
  t.deepEqual(checkPurity({ path: 'src/core/log/a.ts', text: pure }), []);
});
