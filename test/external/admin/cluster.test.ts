/** Monitoring a real cluster: Prometheus with the shipped rules and dashboard, and alerts across a failover. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { createServer } from 'node:http';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { json } from 'node:stream/consumers';
import anyTest, { type ExecutionContext } from 'ava';
import { parse, stringify } from 'yaml';
import { issue } from '../../../runtime/net/certificates.ts';
import type { AlertEvent } from '../../../src/admin/alerts/evaluator.ts';
import { errors } from '../../../src/protocols/kafka/faults.ts';
import { freePorts } from '../../../src/testing/free-ports.ts';
import { apiClient } from '../../support/http.ts';
import { sized } from '../../support/long.ts';
import { runCli, site, trim } from '../../support/mirror/support.ts';
import { missing, needs } from '../../support/optional.ts';
import { example } from '../../support/plugins.ts';
import { root } from '../../support/source.ts';
import { startCluster } from '../../support/start.ts';
import { until } from '../../support/until.ts';

const test = anyTest.serial;
const shipped = (file: string): string => join(root, 'deploy', 'monitoring', file);

const received: AlertEvent[] = [];
let posts = 0;
const webhookPort = await freePorts();
/** Fails its first request. */
const webhook = createServer(async (request, response) => {
  const event = (await json(request)) as AlertEvent;
  if (posts++ === 0) response.statusCode = 503;
  else received.push(event);
  response.end();
}).listen(webhookPort, '127.0.0.1');
const folder = await mkdtemp(join(tmpdir(), 'callboard-certificates-'));
const authority = issue('test authority');
const { cert, key } = issue('node', authority);
const files = { 'cluster.tlsCert': cert, 'cluster.tlsKey': key, 'cluster.tlsCa': authority.cert };
for (const [setting, text] of Object.entries(files)) await writeFile(join(folder, setting), text);
const cluster = await startCluster({
  settings: (node) => ({
    // Shipped rules need the metrics of a certificate, a plugin and a connector.
    ...Object.fromEntries(Object.keys(files).map((setting) => [setting, join(folder, setting)])),
    ...(node === 1 &&
      missing('prometheus') === null && {
        plugins: example('redact'),
        connectors: JSON.stringify({ copy: { from: { topic: 'in' }, to: { topic: 'out' } } }),
      }),
    // Each evaluation samples all nodes, also during the tests that need no alert.
    'alerts.intervalMs': sized(2_000, 500),
    'alerts.topic': 'alerts',
    'alerts.webhook': `http://127.0.0.1:${webhookPort}/`,
  }),
});
anyTest.after.always(() => cluster.stop().finally(() => webhook.close()));
anyTest.after.always(() => rm(folder, { recursive: true }));
let api = apiClient(cluster.node(1).adminUrl);

anyTest.before(async () => {
  await api.send('orders', ['a', 'b', 'c']);
  await api('POST /groups/billing/commit', { topic: 'orders', cursor: '0:0,1:0,2:0,3:0' });
});

/** Mirrors a topic of two records, until the test ends. */
async function mirrorOf(t: ExecutionContext, topic: string) {
  const source = await site();
  t.teardown(() => api(`DELETE /mirrors/${topic}?topics=delete`).finally(source.stop));
  await source.send(topic, 'a', 'b');
  await api('POST /mirrors', { name: topic, from: source.from });
  await until('the copy', async () => (await api(`GET /topics/${topic}`)).messages === 2, { retryErrors: true });
  return source;
}

test('a refused deletion of records leaves a replicated copy whole', async (t) => {
  await mirrorOf(t, 'copied');
  const { leader } = (await api('GET /topics/copied/partitions')).items[0];
  const port = cluster.node(leader).settings['kafka.port'] as number;
  t.is(await trim(port, 'copied', 1), errors.TOPIC_AUTHORIZATION_FAILED);
  t.like((await api('GET /topics/copied/partitions')).items, [{ begin: 0, end: 2 }]);
});

async function startPrometheus(t: ExecutionContext) {
  const folder = await mkdtemp(join(tmpdir(), 'callboard-prometheus-'));
  const config = parse(await readFile(shipped('prometheus.yml'), 'utf8'));
  config.global = { scrape_interval: '2s', evaluation_interval: '2s' };
  config.rule_files = config.rule_files.map(shipped);
  config.scrape_configs[0].static_configs = [{ targets: cluster.nodes.map(({ adminUrl }) => new URL(adminUrl).host) }];
  await writeFile(join(folder, 'prometheus.yml'), stringify(config));
  const address = `127.0.0.1:${await freePorts()}`;
  const child = spawn(
    'prometheus',
    ['--config.file=prometheus.yml', '--storage.tsdb.path=data', `--web.listen-address=${address}`],
    { cwd: folder, stdio: 'ignore' },
  );
  const exited = once(child, 'exit');
  t.teardown(async () => {
    child.kill('SIGKILL');
    await exited;
    await rm(folder, { recursive: true });
  });
  return apiClient(`http://${address}`);
}

needs('prometheus').serial(
  'Prometheus scrapes every node, evaluates the rules, and has data for every dashboard query',
  async (t) => {
    const server = await startPrometheus(t);
    const hasData = async (query: string): Promise<boolean> =>
      (await server(`GET /query?query=${encodeURIComponent(query)}`)).data.result.some(
        ({ value }: { value: string[] }) => value[1] !== 'NaN',
      );
    await api('POST /queues', { name: 'work', topics: ['orders'] });
    await api('POST /topics', { name: 'work.dlq', partitions: 1 });
    await api('POST /topics', {
      name: 'brief',
      partitions: 1,
      settings: { retentionMs: 1_000, keepUnconsumed: false },
    });
    await api('POST /queues', { name: 'brief', topics: ['brief'], settings: { lengthMax: 1, deadLetterTopic: '' } });
    await api.send('brief', ['pushed out', 'expired']);
    await api('GET /topics/orders/messages');
    // Erasure makes the broker give up the undo of a topic's dead letters.
    await api('POST /topics', { name: 'erased.dlq', partitions: 1 });
    await api.send('erased.dlq', ['secret']);
    await api('DELETE /topics/erased.dlq');
    await api('POST /topics', { name: 'erased', partitions: 1, settings: { eraseWithinMs: 3_600_000 } });
    const backups = await mkdtemp(join(tmpdir(), 'callboard-backups-'));
    t.teardown(() => rm(backups, { recursive: true }));
    t.like(await runCli(['backup', 'create', '--to', backups, '--server', cluster.servers.join()]), { code: 0 });
    const source = await mirrorOf(t, 'mirrored');
    await source.admin.deleteTopic('mirrored');
    await until('three scraped nodes', () => hasData('count(callboard_disk_used_ratio) == 3'), { retryErrors: true });
    await api.send('orders', ['d']);
    await until(
      'the message count',
      () => hasData('sum(callboard_topic_enqueued_messages_total{topic="orders"}) == 4'),
      { retryErrors: true },
    );

    const { panels } = JSON.parse(await readFile(shipped('grafana-dashboard.json'), 'utf8'));
    // This cluster has no logins, and so no apps. test/slow/cluster/apps/on-call.test.ts checks that their metrics exist.
    const needsApps = (query: string): boolean => query.includes('callboard_app_');
    // Nor has it a store. test/node/remote/store-faults.test.ts checks this metric.
    const needsStore = (metric: string): boolean => metric === 'callboard_remote_store_failing_seconds';
    for (const { title, targets = [] } of panels)
      for (const { expr } of targets) {
        const query = expr.replaceAll('$job', 'callboard').replaceAll('$__rate_interval', '5m');
        await t.notThrowsAsync(
          until(title, async () => (await hasData(query)) || needsApps(query), { retryErrors: true }),
        );
      }

    const [{ rules }] = (await server('GET /rules')).data.groups;
    t.true(rules.length > 5);
    for (const { name, health, query } of rules) {
      t.is(health, 'ok', name);
      for (const metric of query.match(/callboard_\w+/g) ?? [])
        if (!needsApps(metric) && !needsStore(metric))
          await until(metric, () => hasData(`last_over_time(${metric}[5m])`));
    }
  },
);

test('any node shows and changes the whole cluster', async (t) => {
  await until(
    'all nodes',
    async () => (await api('GET /overview')).nodes.filter(({ storage }: { storage: unknown }) => storage).length === 3,
    { retryErrors: true },
  );
  t.is((await api('GET /cluster/tree')).nodes.length, 3);
  t.true(Array.isArray((await api('POST /cluster/rebalance', { dryRun: true })).moves));
  await api('PUT /topics/orders/partitions/0/replicas', { replicas: [3, 2, 1] });
  await until('the move', async () => (await api('GET /topics/orders/partitions')).items[0].replicas[0] === 3, {
    retryErrors: true,
  });
  t.like(await api.attempt('POST /cluster/nodes/9/drain'), { status: 400 });
  t.like(await api.attempt('DELETE /cluster/nodes/9'), { status: 400 });
});

test('an alert fires once and clears once, although the webhook and then the controller fail', async (t) => {
  const statesOf = (rule: string, events: AlertEvent[]) =>
    events.filter((event) => event.rule === rule).map(({ state }) => state);
  const published = async (): Promise<AlertEvent[]> =>
    (await api('GET /topics/alerts/messages')).items.map(({ value }: { value: string }) => JSON.parse(value));
  const notified = (rule: string, state: AlertEvent['state']) =>
    until(
      `${rule} ${state}`,
      async () => [received, await published()].every((events) => statesOf(rule, events).includes(state)),
      { retryErrors: true },
    );
  const lag = { measure: 'lagMessages', subject: 'bill*', above: 2, forMs: 0 };
  await api('PUT /alerts/rules/lag', lag);
  // Once a later event has arrived, the delivery of the first has been recorded.
  await api('PUT /alerts/rules/later', lag);
  await notified('later', 'firing');
  await api('PUT /alerts/rules/missing-replicas', { measure: 'underReplicatedPartitions', above: 0, forMs: 0 });

  const { controller } = (await api('GET /cluster')).quorum;
  const killedAt = Date.now();
  await cluster.kill(controller);
  if (controller === 1) api = apiClient(cluster.node(2).adminUrl);
  await notified('missing-replicas', 'firing');
  const killed = async () =>
    (await api('GET /cluster')).nodes.find(({ node }: { node: number }) => node === controller);
  await until('the node to be down', async () => !(await killed()).alive);
  const { downSince } = await killed();
  t.true(downSince >= killedAt && downSince <= Date.now());
  await api('DELETE /alerts/rules/later');
  await notified('later', 'cleared');
  t.deepEqual(statesOf('lag', (await api('GET /alerts')).items), ['firing']);
  await until(
    'the reset',
    async () =>
      !JSON.stringify(await api('POST /groups/billing/reset', { topic: 'orders', to: 'end' })).includes('error'),
    { retryErrors: true },
  );
  await notified('lag', 'cleared');
  for (const events of [received, await published(), (await api('GET /alerts/events')).items.reverse()]) {
    t.deepEqual(statesOf('lag', events), ['firing', 'cleared']);
    const manual = 'docs/guides/troubleshooting.md#a-group-falls-behind';
    t.like(
      events.findLast(({ rule }: AlertEvent) => rule === 'lag'),
      { manual },
    );
  }
});
