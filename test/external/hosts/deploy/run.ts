/**
 * `npm run test:deploy [NAME...]`: runs the files in deploy/ on separate hosts. See docs/contributing/testing.md for what
 * it needs.
 *
 * It first runs the Dockerfile's build steps on the host. To skip those steps, set `DEPLOY_APP=$PWD`, which uses the
 * sources and their already built portal instead. RocketMQ's remoting protocol is covered only with the project's own
 * client.
 */
import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { connect as connectTls } from 'node:tls';
import type { Client } from '../../../../src/client/index.ts';
import { createHosts, runInNamespaces } from '../host.ts';
import { startCompose } from './compose.ts';
import { IMAGE } from './container.ts';
import { type Address, type Deployment, http, say, waitFor } from './deployment.ts';
import { buildImage } from './image.ts';
import { startChart, startChartWithNodePorts, startManifest } from './kubernetes.ts';
import { ACCOUNT, connectNative, Load } from './load.ts';

const KUBERNETES = ['helm', 'etcd', 'kube-apiserver', 'kube-controller-manager', 'openssl'];
const KINDS = {
  compose: { start: startCompose, hosts: 6, programs: ['docker-compose', 'nats-server', 'openssl'] },
  chart: { start: startChart, hosts: 4, programs: KUBERNETES },
  'node-ports': { start: startChartWithNodePorts, hosts: 3, programs: KUBERNETES },
  manifest: { start: startManifest, hosts: 3, programs: KUBERNETES },
};

async function checkHttp({ addresses, ca, password }: Deployment): Promise<void> {
  for (const { host, port } of addresses('admin')) {
    const base = `${ca ? 'https' : 'http'}://${host}:${port}`;
    assert.equal((await http(`${base}/`, { ca })).status, 200);
    const login = await http(`${base}/api/v1/login`, { ca, method: 'POST' }, { user: 'admin', password });
    assert.equal(login.status, 200, login.body);
    await waitFor('labelled metrics', async () =>
      (await http(`${base}/metrics`, { ca, auth: `admin:${password}` })).body.includes('topic="kafka"'),
    );
    const refused = await http(`${base}/metrics`, { ca, auth: 'stranger:wrong' });
    assert.match(`${refused.status} ${refused.body}`, /^403 invalid user name/);
  }
}

async function prepare(deployment: Deployment): Promise<Client> {
  const { addresses, ca, password } = deployment;
  assert.equal((await deployment.exec('id', '-u')).trim(), '1000');
  assert.equal(await deployment.exec(...IMAGE.healthCheck), 'ready\n');
  const client = await connectNative(addresses('native')[0] as Address, deployment, { user: 'admin', password });
  const { user, ...secrets } = ACCOUNT;
  await client.access().addUser(user, { ...secrets, admin: true });
  for (const topic of ['native', 'rocketmq']) await client.admin().createTopic(topic);
  await deployment.exec('callboard', 'topic', 'create', 'kafka');
  for (const route of (await client.call({ call: 'routes', topics: [] })).nodes)
    assert.ok(deployment.isPublished(route), `native clients are sent to ${route.host}:${route.port}`);
  if (ca) {
    const grpc = connectTls({ ...(addresses('rocketmq-grpc')[0] as Address), ca, ALPNProtocols: ['h2'] });
    await once(grpc, 'secureConnect');
    grpc.destroy();
  }
  return client;
}

async function check(name: keyof typeof KINDS, folder: string): Promise<void> {
  const deployment = await KINDS[name].start(createHosts(KINDS[name].hosts, folder), folder);
  say('the nodes have started');
  const client = await prepare(deployment);
  const load = new Load(deployment);
  await load.progress();
  await checkHttp(deployment);
  say('probes, login, scrape and five protocols work');
  for (const [title, operation] of Object.entries(deployment.operations)) {
    say(title);
    await operation();
    await load.progress();
  }
  await checkHttp(deployment);
  await load.stopAndVerify(client);
}

const names = (process.argv.length > 2 ? process.argv.slice(2) : Object.keys(KINDS)) as (keyof typeof KINDS)[];
const folder = process.env.HOSTS_FOLDER;
if (folder !== undefined) {
  // Process 1 ignores signals for which it has no handler.
  for (const signal of ['SIGINT', 'SIGTERM']) process.on(signal, () => process.exit(130));
  await check(names[0] as keyof typeof KINDS, folder);
  process.exit(0);
}
for (const name of names) {
  assert.ok(Object.hasOwn(KINDS, name), `${name} is not one of ${Object.keys(KINDS).join(', ')}`);
  for (const program of KINDS[name].programs)
    assert.equal(spawnSync('sh', ['-c', `command -v ${program}`]).status, 0, `${program} is not installed`);
}
if (process.env.DEPLOY_APP === undefined) {
  const image = mkdtempSync(join(tmpdir(), 'callboard-image-'));
  process.on('exit', () => rmSync(image, { recursive: true }));
  process.env.DEPLOY_APP = buildImage(image);
  say("the Dockerfile's steps have run");
}
for (const name of names) {
  const status = runInNamespaces([name]);
  console.log(`${name}: ${status === 0 ? 'PASSED' : 'FAILED'}`);
  if (status !== 0) process.exit(status);
}
