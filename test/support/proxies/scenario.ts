/** The program that run.ts starts: real clients use nodes behind a real proxy. It exits with 1 if a check fails. */
import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { setTimeout as sleep } from 'node:timers/promises';
import { connectAsync } from 'mqtt';
import { issue } from '../../../runtime/net/certificates.ts';
import { HttpClient } from '../../../src/client/http/http-client.ts';
import { connect } from '../../../src/client/index.ts';
import { basic } from '../http.ts';
import { launchChromium } from '../portal/browser.ts';
import { root } from '../source.ts';
import { until } from '../until.ts';
import { clientsOf, FORGED, Traffic } from './clients.ts';
import type { Scenario } from './run.ts';
import { LOGIN, NAME, PUBLIC, type Site, startSite } from './site.ts';

const scenario: Scenario = JSON.parse(process.argv[2] as string);
const say = (text: string): void => console.log(`${(performance.now() / 1_000).toFixed(1)} s: ${text}`);

/** Calls the admin API through the proxy, with forged headers. */
async function callApi({ ca }: Site, method: string, path: string, body?: object) {
  const headers = { ...FORGED, ...basic(LOGIN.user, LOGIN.password) };
  const request = { method, headers, body: JSON.stringify(body), signal: AbortSignal.timeout(60_000) };
  const response = await new HttpClient({ tls: { ca } }).send(`https://${NAME}/api/v1${path}`, request);
  return { status: response.statusCode, body: JSON.parse(await text(response)) };
}

async function checkAddresses(site: Site): Promise<void> {
  const { items } = (await callApi(site, 'GET', '/clients?limit=500')).body;
  const protocols = (items as { protocol: string; remote: string; client: string }[])
    .filter(({ remote, client }) => client !== 'callboard-admin' && remote.startsWith(`${PUBLIC}:`))
    .map(({ protocol }) => protocol);
  assert.deepEqual(new Set(protocols), new Set(['native', 'native_ws', 'kafka', 'mqtt', 'mqtt_ws', 'amqp']));
  assert.equal((await callApi(site, 'POST', '/topics', { name: 'audited' })).status, 201);
  const isAudited = (entry: object): boolean => JSON.stringify(entry).includes('audited');
  const entry = await until(async () => (await callApi(site, 'GET', '/audit')).body.items.find(isAudited));
  assert.equal(entry.address, PUBLIC);
}

/** TLS ends at the proxy, so the node reports an admin port without TLS. */
function checkCommand({ caFile }: Site): void {
  const login = { CALLBOARD_USER: LOGIN.user, CALLBOARD_PASSWORD: LOGIN.password };
  const env = { ...process.env, ...login, NODE_EXTRA_CA_CERTS: caFile };
  const listApps = (...flags: string[]) =>
    spawnSync(process.execPath, [join(root, 'bin/callboard.js'), 'app', 'list', ...flags], { env, encoding: 'utf8' });
  assert.match(listApps('--server', `wss://${NAME}/broker`).stderr, /uses TLS, but the admin port/);
  assert.equal(listApps('--server', `tls://${NAME}:7625`, '--admin', `https://${NAME}`).status, 0);
}

async function checkCertificates({ ca, devices }: Site): Promise<void> {
  const open = (more: object) => connectAsync(`mqtts://${NAME}:8883`, { ca, reconnectPeriod: 0, ...more }, false);
  const { cert, key } = issue('sensor', devices);
  await (await open({ cert, key, clientId: 'sensor' })).endAsync();
  await assert.rejects(open({ clientId: 'sensor' }), /Not authorized|Bad username/i);
}

async function openPortal() {
  const browser = await launchChromium();
  const page = await browser.newPage({ ignoreHTTPSErrors: true, extraHTTPHeaders: FORGED });
  await page.goto(`https://${NAME}/`);
  await page.getByLabel('User').fill(LOGIN.user);
  await page.getByLabel('Password').fill(LOGIN.password);
  await page.keyboard.press('Enter');
  await page.getByLabel('Password').waitFor({ state: 'detached' });
  /** Loads the portal again, with the one login from above. */
  const waitFor = (text: string) =>
    until(
      `the portal to show "${text}"`,
      async () => {
        await page.goto('about:blank');
        await page.goto(`https://${NAME}/#/topics`);
        await page.getByText(text).first().waitFor({ timeout: 10_000 });
        return true;
      },
      { retryErrors: true },
    );
  return { waitFor };
}

async function check(site: Site, traffic: Traffic[]): Promise<void> {
  const { nodes, ca } = site;
  const roundTrips = () => Promise.all(traffic.map((one) => one.roundTrip()));
  const operator = await connect({ servers: nodes.map(({ server }) => server), ...LOGIN, discover: false });
  for (const name of ['native', 'native-ws', 'kafkajs', 'java', 'librdkafka'])
    await operator.admin().createTopic(name, { partitions: 3 });
  await operator.access().addRules([{ user: 'sensor', action: 'all', type: 'mqttClient', name: 'sensor' }]);
  await until(async () => (await callApi(site, 'GET', '/topics')).status === 200, { retryErrors: true });
  checkCommand(site);
  for (const [name, open] of Object.entries(clientsOf(scenario, site))) {
    const one = new Traffic(name);
    traffic.push(one);
    await one.start(open, ca);
  }
  await roundTrips();
  say('every client works');
  await checkAddresses(site);
  const portal = scenario.full && (await openPortal());
  await portal?.waitFor('audited');
  for (const { log } of nodes) assert.doesNotMatch(log, /PROXY|closing an? |connection closed|could not accept/);
  if (scenario.proxy === 'haproxy') await checkCertificates(site);

  for (const node of scenario.full ? nodes : []) {
    for (const other of nodes) await other.inSync();
    await node.stop();
    await roundTrips();
    await portal?.waitFor('audited');
    say(`every client works without node ${node.id}`);
    await node.start();
    await portal?.waitFor('audited');
    await node.inSync();
  }
  await roundTrips();
  for (const one of traffic) {
    await until(`the messages of ${one.name}`, () => one.missing, { accept: ({ length }) => length === 0 });
    say(
      `${one.name}: ${one.acknowledged.length} acknowledged, ${one.failedSends.length} failed, ${one.errors.length} errors`,
    );
    // MQTT and AMQP clients report the loss of their connection. The others hide it.
    if (!/mqtt|amqp/.test(one.name)) assert.deepEqual([...one.failedSends, ...one.errors], [], one.name);
  }

  await operator.access().ban({ type: 'address', name: PUBLIC });
  await until(async () => (await callApi(site, 'GET', '/topics')).body.error?.code === 'BANNED');
  await portal?.waitFor('banned');
  // The other nodes learn of the ban a little later. Reconnecting clients then have time for several attempts.
  await sleep(scenario.full ? 3_000 : 0);
  const latest = traffic.map(({ sent }) => sent);
  await sleep(scenario.full ? 10_000 : 1_000);
  for (const [index, { name, acknowledged, received }] of traffic.entries())
    assert.ok(Math.max(...acknowledged, ...received) <= (latest[index] as number), `the ban stops ${name}`);
  await assert.rejects(connect(`wss://${NAME}/broker`, { ...LOGIN, tls: { ca } }), { code: 'BANNED' });
  say('the ban stops every client');
}

const folder = mkdtempSync(join(tmpdir(), 'callboard-proxies-'));
const traffic: Traffic[] = [];
let site: Site | undefined;
async function finish(error?: unknown): Promise<void> {
  if (error !== undefined) {
    for (const { id, log } of site?.nodes ?? []) console.log(`node ${id}:\n${log.slice(-3_000)}`);
    for (const { name, failedSends, errors } of traffic) console.log(name, failedSends.slice(-3), errors.slice(-3));
    console.log(error);
  }
  await Promise.all(site?.nodes.map((node) => node.kill()) ?? []);
  rmSync(folder, { recursive: true, force: true });
  process.exit(error === undefined ? 0 : 1);
}

process.once('uncaughtException', finish);
site = await startSite(scenario, folder);
await check(site, traffic).then(finish, finish);
