/** Renders the chart with Helm, and starts a node from each example of the Kubernetes guide. */
import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { rootCertificates } from 'node:tls';
import type { ExecutionContext } from 'ava';
import fc from 'fast-check';
import { parse } from 'yaml';
import { DEPLOY, renderManifest } from '../../../bin/tools/manifest.ts';
import { resolveSettings, type Sources } from '../../../src/settings/config.ts';
import { flagName, type Settings, settingKeys } from '../../../src/settings/settings.ts';
import { readSettingsFile } from '../../../src/settings/settings-file.ts';
import { compileCacheOfNodes } from '../../../src/testing/test-node.ts';
import { Pod, parseResources, type Resource, render, ZONE } from '../../support/chart.ts';
import { parsePage } from '../../support/docs/page.ts';
import { BIN, freePort } from '../../support/node.ts';
import { needs } from '../../support/optional.ts';
import { seedOf } from '../../support/seeds.ts';
import { takeSlots } from '../../support/slots.ts';
import { until } from '../../support/until.ts';
import { http } from '../hosts/deploy/deployment.ts';

const test = needs('posix', 'helm');
const read = (path: string): string => readFileSync(join(DEPLOY, path), 'utf8');
const blocksOf = (name: string) =>
  parsePage(name, read(`../docs/guides/${name}`)).steps.filter((step) => step.kind !== 'stop');

/** Creating certificates is the slow part of rendering. */
const WITHOUT_TLS = ['--set', 'tls.enabled=false'];
/** Nothing listens here. It takes the place of the database and the object store. */
const ABSENT = `127.0.0.1:${await freePort()}`;
const SUPPLIED = {
  callboard: { CALLBOARD_CLUSTER_TOKEN: 'a-token-for-tests', CALLBOARD_ADMIN_PASSWORD: 'a-password-for-tests' },
  'shop-database': { url: `postgres://app:test@${ABSENT}/shop` },
  'callboard-plugins': {
    'require-key.ts': blocksOf('plugins.md').find(({ code }) => code.includes("name: 'require-key'"))?.code as string,
  },
  'company-ca': { 'ca.crt': rootCertificates[0] as string },
};

/** In YAML 1.1, the character U+0085 is a line break unless it is escaped. */
const podOf = async (values: object): Promise<Pod> =>
  new Pod(await render(JSON.stringify(values).replaceAll('\x85', '\\u0085'), ...WITHOUT_TLS), SUPPLIED);

const resolve = (sources: Omit<Sources, 'machine'>): Settings =>
  resolveSettings({ ...sources, machine: { cores: 2, memoryBytes: 2 ** 31, terminal: false } }).settings;

/** The settings that the node gets from the pod's variables and from the flags of its command. */
function settingsOf(pod: Pod): Settings {
  const script = pod.script((flags) => `printf '%s\\n' ${flags}`);
  const env = { ...pod.environment, PATH: process.env.PATH };
  const words = execFileSync('sh', ['-c', script], { env, encoding: 'utf8', stdio: 'pipe' }).split('\n');
  const given = settingKeys.filter((key) => words.includes(flagName(key)));
  const flags = Object.fromEntries(given.map((key) => [key, words[words.indexOf(flagName(key)) + 1]]));
  return resolve({ environment: pod.environment, flags });
}

/** Asserts that the pod's settings equal those that a settings file with the same contents gives. */
function assertArrives(t: ExecutionContext, pod: Pod, settings: object): void {
  const file = readSettingsFile('settings', JSON.stringify(settings));
  const [actual, expected] = [settingsOf(pod), resolve({ file })];
  // Helm sorts the keys of maps.
  const comparable = (value: unknown): unknown => (/^[[{]/.test(String(value)) ? JSON.parse(String(value)) : value);
  for (const key of settingKeys.filter((one) => file.given.some(({ key }) => key === one)))
    t.deepEqual(comparable(actual[key]), comparable(expected[key]), key);
}

/** Runs the pod as a cluster of one node on loopback until its probe passes. Returns a reader for its HTTP API. */
async function start(t: ExecutionContext, pod: Pod) {
  const root = mkdtempSync(join(tmpdir(), 'callboard-chart-'));
  const [admin, cluster] = [await freePort(), await freePort()];
  const flags = [`--data data --shards 1 --admin-port ${admin} --remote-endpoint http://${ABSENT}`];
  flags.push(`--cluster-port ${cluster} --cluster-join 127.0.0.1 --cluster-advertised 127.0.0.1`);
  for (const listener of ['native', 'kafka', 'mqtt', 'amqp', 'rocketmq', 'rocketmq-grpc'])
    flags.push(`--${listener}-port ${await freePort()}`);
  if (pod.environment.CALLBOARD_KAFKA_OUTSIDE_PORT) flags.push(`--kafka-outside-port ${await freePort()}`);
  const aws = { AWS_ACCESS_KEY_ID: 'test', AWS_SECRET_ACCESS_KEY: 'test', AWS_EC2_METADATA_DISABLED: 'true' };
  const env = { ...pod.mount(root), ...aws, PATH: process.env.PATH, NODE_COMPILE_CACHE: compileCacheOfNodes() };
  const script = pod.script((own) => `"$0" "$1" start ${own} ${flags.join(' ')}`);
  const release = await takeSlots(1);
  const child = spawn('sh', ['-c', script, process.execPath, BIN], { cwd: root, env });
  const exited = once(child, 'exit');
  t.teardown(async () => {
    child.kill('SIGKILL');
    await exited;
    release();
    rmSync(root, { recursive: true, force: true, maxRetries: 5 });
  });
  let output = '';
  for (const stream of [child.stdout, child.stderr]) stream.on('data', (text) => (output += text));
  const { path, scheme } = pod.container.readinessProbe.httpGet;
  const ca = scheme === 'HTTPS' ? readFileSync(join(root, 'etc/callboard/tls/ca.crt')) : undefined;
  const auth = `admin:${pod.environment.CALLBOARD_ADMIN_PASSWORD}`;
  const get = (at: string, options = {}) =>
    http(`${scheme.toLowerCase()}://127.0.0.1:${admin}${at}`, { ca, ...options });
  const isReady = async () => child.exitCode !== null || (await get(path)).status === 200;
  await until('the readiness probe', isReady, { retryErrors: true });
  t.is(child.exitCode, null, output);
  return (at: string) =>
    until(at, async () => {
      const { status, body } = await get(`/api/v1${at}`, { auth });
      return status === 200 ? JSON.parse(body) : undefined;
    });
}

for (const { line, language, code } of blocksOf('kubernetes.md')) {
  const flags = /^helm .* (--set \S+)$/m.exec(code)?.[1]?.split(' ');
  if (language !== 'yaml' && flags === undefined) continue;
  test.serial(`a node starts with the example in line ${line} of the Kubernetes guide`, async (t) => {
    const { settings = {}, racks, volumes, nodeSelector, tolerations, affinity } = flags ? {} : parse(code);
    // The commands run with TLS, and so do the values that add volumes beside those of the certificates.
    const pod = new Pod(await (flags ? render('', ...flags) : render(code, ...(volumes ? [] : WITHOUT_TLS))), SUPPLIED);
    assertArrives(t, pod, settings);
    t.like(pod.spec, { nodeSelector, tolerations, affinity });
    const get = await start(t, pod);
    t.is((await get('/cluster')).nodes[0].rack, racks ? ZONE : '');
    if (settings.connectors)
      await until('the connector', async () => (await get('/connectors')).items[0]?.name === 'shop');
    if (settings.plugins) await until('the plugin', async () => (await get('/plugins')).items[0]?.state === 'running');
  });
}

test.serial("kubernetes.yaml is the chart's output, and starts a node", async (t) => {
  t.is(read('kubernetes.yaml'), renderManifest(), 'run "npm run generate -- manifest"');
  await start(t, new Pod(parseResources(read('kubernetes.yaml')), SUPPLIED));
});

test.serial('a node starts with an empty list, and its probes follow tls.except', async (t) => {
  const pod = new Pod(await render('settings: { tls.except: [admin, native], amqp.vhosts: [] }'), SUPPLIED);
  t.like(pod.environment, { CALLBOARD_SERVER: undefined, CALLBOARD_CA: undefined });
  await start(t, pod);
});

test('settings of every shape reach the node as they would from a settings file', async (t) => {
  const pieces = [
    '$',
    '$$',
    '$(CALLBOARD_SHARDS)',
    '${',
    '}',
    '{{',
    '"',
    "'",
    '\\',
    '\n',
    ',',
    '#',
    ': ',
    '<no value>',
    'é😀',
    '\x85',
  ];
  const texts = fc.sample(fc.string({ unit: fc.constantFrom(...pieces) }), { seed: seedOf(1), numRuns: 100 });
  const options = {
    texts,
    byText: Object.fromEntries(texts.map((text) => [text, 1])),
    nested: [{ a: null, b: [] }, 1e-7],
  };
  const settings = {
    memory: 1_610_612_736,
    topics: { retentionMs: -1, retentionBytes: Number.MAX_SAFE_INTEGER, autoCreate: false, dirtyRatioMin: 0.25 },
    'amqp.vhosts': ['/', 20_000_000, '{a}', '$$'],
    mqtt: { rewrite: [`a/# => b/\${clientid}`], eventsTopic: '' },
    'auth.allowCleartext': false,
    'auth.jwtIssuer': `a${texts.join('')}`,
    oidc: { groupsClaim: '', scopes: [] },
    plugins: ['a.ts', { file: 'b,c.ts', options }],
    connectors: { 'my-Shop.1': { from: { topic: 'a' }, map: '$$.value & $string($)', to: { http: { url: '$${A}' } } } },
  };
  const pod = await podOf({ settings });
  // A settings file repairs some characters of these texts, so they are compared with the originals.
  const { plugins, 'auth.jwtIssuer': issuer, ...others } = settings;
  assertArrives(t, pod, others);
  t.deepEqual(JSON.parse(settingsOf(pod).plugins), [{ file: 'a.ts' }, plugins[1]]);
  t.is(settingsOf(pod)['auth.jwtIssuer'], issuer);
  const names = pod.container.env.map(({ name }) => name);
  t.deepEqual(names, [...new Set(names)]);
});

test('variables come from Secrets and from the pod, and a setting can be returned to its default', async (t) => {
  const pod = await podOf({
    settings: { shards: null, mqtt: null },
    envFrom: [{ secretRef: { name: 'shop-database' } }],
    env: [{ name: 'CALLBOARD_KAFKA_ADVERTISED', value: '$(POD).example.com' }],
  });
  t.is(pod.environment.url, SUPPLIED['shop-database'].url);
  t.like(settingsOf(pod), { shards: 1, 'kafka.advertised': 'callboard-0.example.com' });
});

test('the pods use a service account that the chart creates or that exists', async (t) => {
  const accountOf = async (values: string) => {
    const resources = await render(`serviceAccount: ${values}`, ...WITHOUT_TLS);
    const { serviceAccountName }: Pod['spec'] & { serviceAccountName?: string } = new Pod(resources, {}).spec;
    return [serviceAccountName, resources.find(({ kind }: Resource) => kind === 'ServiceAccount')?.metadata];
  };
  const metadata = { name: 'callboard', annotations: { a: 'b' } };
  t.deepEqual(await accountOf('{ create: true, annotations: { a: b } }'), ['callboard', metadata]);
  t.deepEqual(await accountOf('{ name: own }'), ['own', undefined]);
  t.deepEqual(await accountOf('{}'), [undefined, undefined]);
});

test('the spread ignores tainted nodes, covers the racks, and can be replaced', async (t) => {
  const labelSelector = { matchLabels: { app: 'callboard' } };
  const over = (topologyKey: string) => ({ topologyKey, nodeTaintsPolicy: 'Honor', labelSelector });
  t.like((await podOf({ racks: { enabled: true } })).spec, {
    topologySpreadConstraints: [over('kubernetes.io/hostname'), over('topology.kubernetes.io/zone')],
  });
  const own = { maxSkew: 2, topologyKey: 'row', whenUnsatisfiable: 'ScheduleAnyway' };
  const selecting = { ...own, labelSelector: { matchLabels: { team: 'a', app: undefined } } };
  t.like((await podOf({ topologySpreadConstraints: [own, selecting] })).spec, {
    topologySpreadConstraints: [{ ...own, labelSelector }, selecting],
  });
});

test('a pod that lacks the label of its rack does not start', async (t) => {
  const pod = await podOf({ racks: { enabled: true, label: 'example.com/row' } });
  t.throws(() => settingsOf(pod), { message: /\nracks.enabled needs the pod label example.com\/row/ });
});

test('the chart renders without the values that the chart of release 0.3.0 lacked', async (t) => {
  const added =
    'env envFrom volumes volumeMounts serviceAccount racks podLabels priorityClassName topologySpreadConstraints';
  const pod = await podOf(Object.fromEntries(added.split(' ').map((name) => [name, null])));
  t.deepEqual(pod.spec, (await podOf({})).spec);
});

test('the chart refuses values that would not take effect as they were given', async (t) => {
  for (const [values, message] of [
    ['settings: { kafka: { port: 1 } }', /settings.kafka.port is set by the chart/],
    ['settings: { kafka_port: 1 }', /not the name of a setting/],
    ['settings: { mqtt.tlsPort: 8883 }', /not supported/],
    ['settings: { log.level: info, log: { level: warn } }', /given twice/],
    ['settings: { connectors.shop: { from: {} } }', /cannot be a dotted key/],
    ['settings: { amqp.vhosts: [{ a: b }] }', /one value or a list of values/],
    ['settings: { plugins: [{ file: a.ts, options: { id: 9007199254740993 } }] }', /plugins.0.options.id is too large/],
    ['settings: { plugins: [{ file: a.ts, options: { on: a } }] }', /put the key in quotes/],
    ['settings: { connectors: { a: { to: { http: { headers: { Version: 1.10 } } } } } }', /Version must be in quotes/],
    ['settings: { kafka.advertised: "$(POD).example.com" }', /give it as CALLBOARD_KAFKA_ADVERTISED in env/],
    [`settings: { connectors: { a: { map: ${'a'.repeat(130_000)} } } }`, /the limit is 130000/],
    ['{ settings: { cluster.rack: a }, racks: { enabled: true } }', /cluster.rack is set by the chart/],
    [
      '{ settings: { native.advertised: a }, external: { enabled: true, domain: a } }',
      /advertised is set by the chart/,
    ],
    ['env: [{ name: CALLBOARD_AUTH_ENABLED, value: "false" }]', /in env is set by the chart/],
    ['env: [{ name: CALLBOARD_SHARDS, value: "4" }]', /repeats settings.shards/],
    ['volumes: [{ name: data, emptyDir: {} }]', /the name data is taken/],
    ['volumeMounts: [{ name: a, mountPath: /a }]', /a is not the name of an entry of volumes/],
    ['{ volumes: [{ name: a }], volumeMounts: [{ name: a, mountPath: /etc/callboard/ }] }', /mounts its own volumes/],
    ['serviceAccount: { annotations: { a: b } }', /needs serviceAccount.create/],
    ['podLabels: { app: other }', /podLabels.app is set by the chart/],
  ] as const)
    await t.throwsAsync(render(values, ...WITHOUT_TLS), { message });
});
