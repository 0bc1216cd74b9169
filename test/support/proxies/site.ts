/** Builds the site of docs/guides/proxies.md from the page's own blocks. It needs fresh network and mount namespaces. */
import { execFileSync, spawn } from 'node:child_process';
import { mkdirSync, readFileSync, readlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { parse } from 'yaml';
import { issue } from '../../../runtime/net/certificates.ts';
import { resolveSettings } from '../../../src/settings/config.ts';
import { TestNode } from '../../../src/testing/test-node.ts';
import { root } from '../source.ts';
import type { Scenario } from './run.ts';

export const NAME = 'broker.example.com';
/** The proxy's public address. Local connections to it also come from it, so it is the address of every client. */
export const PUBLIC = '203.0.113.10';
export const LOGIN = { user: 'admin', password: 'correct-horse-battery' };
const PROXY = '10.0.0.2';
const hostOf = (id: number): string => `10.0.0.1${id}`;

const guide = readFileSync(join(root, 'docs/guides/proxies.md'), 'utf8');
const blocksOf = (language: string): string[] =>
  [...guide.matchAll(new RegExp(`^\`\`\`${language}\n(.*?)^\`\`\``, 'gms'))].map(([, text]) => text as string);
const run = (line: string): void => void execFileSync('sh', ['-ec', line], { stdio: 'pipe' });

class GuideNode extends TestNode {
  override get server(): string {
    return `${hostOf(this.id)}:7625`;
  }

  override get adminUrl(): string {
    return `http://${hostOf(this.id)}:7680`;
  }
}

function createNetwork(folder: string): void {
  if (readlinkSync('/proc/self') !== '1') throw new Error('start the scenario with runScenario()');
  run('ip link set lo up');
  for (const address of [PUBLIC, PROXY]) run(`ip address add ${address}/32 dev lo`);
  for (const host of [1, 2, 3].map(hostOf)) run(`ip route add local ${host} dev lo src ${PROXY}`);
  writeFileSync(join(folder, 'hosts'), `127.0.0.1 localhost\n${PUBLIC} ${NAME}\n`);
  run(`mount --bind ${folder}/hosts /etc/hosts`);
}

function createCertificates(folder: string) {
  run(`cd ${folder}; openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 2 -subj /CN=${NAME} \
    -addext subjectAltName=DNS:${NAME} -keyout key.pem -out cert.pem; cat cert.pem key.pem >broker.pem`);
  const devices = issue('devices');
  writeFileSync(join(folder, 'devices.pem'), devices.cert);
  const caFile = join(folder, 'cert.pem');
  return { caFile, ca: readFileSync(caFile, 'utf8'), devices };
}

function startProxy(proxy: Scenario['proxy'], folder: string): void {
  const file = join(folder, 'proxy.conf');
  writeFileSync(file, blocksOf(proxy).join('').replaceAll('/etc/ssl/callboard', folder));
  if (proxy === 'nginx') run('mount -t tmpfs none /var/log/nginx; mount -t tmpfs none /var/lib/nginx');
  const nginx = ['-c', file, '-g', `daemon off; master_process off; user root; pid ${folder}/pid;`];
  spawn(proxy, proxy === 'nginx' ? nginx : ['-q', '-db', '-n', '1000', '-f', file], { stdio: 'inherit' });
}

function settingsOf(proxy: Scenario['proxy']): object {
  const blocks = blocksOf('yaml').slice(0, proxy === 'haproxy' ? 2 : 1);
  const sections = blocks.flatMap((block) => Object.entries<object>(parse(block)));
  return Object.fromEntries(
    sections.flatMap(([section, values]) =>
      Object.entries(values).map(([key, value]) => [`${section}.${key}`, `${value}`]),
    ),
  );
}

/** The site's nodes have one shard and other cluster ports, so they would hide a collision with the default ports. */
function checkWithDefaults(proxy: Scenario['proxy']): void {
  const cluster = { 'cluster.join': '127.0.0.1:7626', shards: 16 };
  const flags = { ...settingsOf(proxy), ...cluster, 'mqtt.enabled': true, 'amqp.enabled': true, 'auth.enabled': true };
  resolveSettings({ flags, environment: {}, machine: { cores: 16, memoryBytes: 2 ** 36, terminal: false } });
}

export async function startSite({ proxy, full }: Scenario, folder: string) {
  checkWithDefaults(proxy);
  createNetwork(folder);
  const certificates = createCertificates(folder);
  const ids = full ? [1, 2, 3] : [1];
  const peerOf = (id: number): string => `127.0.0.1:${7700 + 20 * id}`;
  const nodes = ids.map((id) => {
    mkdirSync(join(folder, `node-${id}`));
    return new GuideNode(id, {
      ...settingsOf(proxy),
      ...(full && {
        'cluster.host': '127.0.0.1',
        'cluster.port': 7700 + 20 * id,
        'cluster.advertised': peerOf(id),
        'cluster.join': ids.map(peerOf).join(),
        'cluster.token': 'a-test-token-of-at-least-32-characters',
        'cluster.failureTimeoutMs': 20_000,
      }),
      ...(!full && { 'groups.initialRebalanceMs': 0 }),
      data: join(folder, `node-${id}`),
      host: hostOf(id),
      shards: 1,
      'mqtt.enabled': true,
      'amqp.enabled': true,
      'auth.enabled': true,
      'admin.password': LOGIN.password,
    });
  });
  await Promise.all(nodes.map((node) => node.start()));
  await Promise.all(nodes.map((node) => node.ready()));
  startProxy(proxy, folder);
  return { nodes, ...certificates };
}

export type Site = Awaited<ReturnType<typeof startSite>>;
