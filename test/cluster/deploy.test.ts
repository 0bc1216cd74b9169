/** Checks the files in deploy/ as far as possible without a container engine, and TLS between nodes. */
import { execFileSync } from 'node:child_process';
import { X509Certificate } from 'node:crypto';
import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test from 'ava';
import { parse, parseAllDocuments } from 'yaml';
import { connect } from '../../src/client/index.ts';
import { loadSettings, resolveSettings, thisMachine } from '../../src/settings/config.ts';
import { VERSION } from '../../src/version.ts';
import { startNatsServers } from '../support/nats-servers.ts';
import { needs } from '../support/optional.ts';
import { startCluster } from '../support/start.ts';

const pathOf = (name: string) => join(import.meta.dirname, '../../deploy', name);
const read = (name: string) => readFileSync(pathOf(name), 'utf8');
const image = Object.fromEntries([...read('Dockerfile').matchAll(/^ENV (\w+)=(.*)$/gm)].map((match) => match.slice(1)));
const settingsOf = (environment: object) =>
  resolveSettings({ environment: { ...image, ...environment }, machine: thisMachine() }).settings;

test('the chart and the manifest name the version of the package', (t) => {
  t.like(parse(read('chart/Chart.yaml')), { version: VERSION, appVersion: VERSION });
  t.true(read('kubernetes.yaml').includes(`image: callboard:${VERSION}\n`));
});

test('the Compose nodes have valid settings and different ids', (t) => {
  // Only the required variables are set, as in an .env without TLS.
  const text = read('compose.yaml')
    .replace(/\$\{\w+:\+.*\}$/gm, '""')
    .replace(/\$\{\w+:-([^}]*)\}/g, (_, fallback) => fallback || '""')
    .replace(/\$\{[^}]+\}/g, 'long-enough-secret');
  const { services } = parse(text, { merge: true });
  for (const node of [1, 2, 3])
    t.like(settingsOf(services[`node-${node}`].environment), { node, 'auth.enabled': true });
});

test('each Kubernetes pod has valid settings and finds itself in cluster.join', (t) => {
  const [container] = parseAllDocuments(read('kubernetes.yaml'))[3]?.toJS().spec.template.spec.containers ?? [];
  for (const node of [1, 2, 3]) {
    const environment: Record<string, string> = {
      POD: `callboard-${node - 1}`,
      NAMESPACE: 'default',
      CALLBOARD_CLUSTER_TOKEN: 'secret',
    };
    for (const { name, value } of container.env)
      environment[name] ??= value.replace(/\$\((\w+)\)/g, (_: string, key: string) => environment[key]);
    t.like(settingsOf(environment), { node, 'auth.enabled': true });
  }
});

test('the production settings file is valid, and the manual shows all of it', async (t) => {
  const environment = { CALLBOARD_CLUSTER_TOKEN: 'secret', CALLBOARD_CLUSTER_ADVERTISED: 'b.example.com' };
  const { settings } = await loadSettings({}, environment, pathOf('production.yaml'));
  t.like(settings, { node: 2, 'auth.enabled': true, 'kafka.host': '0.0.0.0', 'topics.replicas': 3 });
  t.true(read('../docs/guides/production.md').includes(read('production.yaml')));
});

test('the images from the sources and from the package run a node in the same way', (t) => {
  const runtimeOf = (name: string) => /^USER .*/ms.exec(read(name))?.[0];
  t.truthy(runtimeOf('Dockerfile'));
  t.is(runtimeOf('Dockerfile.package'), runtimeOf('Dockerfile'));
});

needs('posix', 'openssl')('make-secrets.sh keeps the passwords, the authority and the host when it runs again', (t) => {
  const cwd = mkdtempSync(join(tmpdir(), 'callboard-deploy-'));
  t.teardown(() => rmSync(cwd, { recursive: true }));
  const make = (...host: string[]) => {
    execFileSync(pathOf('make-secrets.sh'), host, { cwd, stdio: 'ignore' });
    return ['.env', 'certs/ca.crt'].map((name) => readFileSync(join(cwd, name), 'utf8').split('\n').sort());
  };
  t.deepEqual(make('broker.test'), make());
  t.truthy(new X509Certificate(readFileSync(join(cwd, 'certs/tls/tls.crt'))).checkHost('broker.test'));
  for (const wrong of ['not a host', '999.1.1.1', '1234']) t.throws(() => make(wrong));
  t.deepEqual(readdirSync(join(cwd, 'certs')).sort(), ['ca.crt', 'ca.key', 'cert.pem', 'key.pem', 'tls']);
});

/** Shell code that gives `openssl` two defaults of LibreSSL: explicit curve parameters, and no extensions for a CA. */
const LIBRESSL = `
printf '[req]\\ndistinguished_name=name\\n[name]\\n' >libressl.cnf
openssl() {
  case "$*" in *ec_param_enc*) ;; *ec_paramgen_curve*) set -- "$@" -pkeyopt ec_param_enc:explicit ;; esac
  OPENSSL_CONF=libressl.cnf command openssl "$@"
}`;

for (const [source, script, authority, leaf] of [
  ['make-secrets.sh', read('make-secrets.sh'), 'certs/ca.crt', 'certs/tls/tls.crt'],
  [
    'the production guide',
    /```sh\n(export HOSTS=.*?)```/s.exec(read('../docs/guides/production.md'))?.[1],
    'ca.crt',
    'hosts/a.example.com/tls.crt',
  ],
] as const)
  needs('posix', 'openssl')(`${source} creates valid certificates with the defaults of macOS's LibreSSL`, (t) => {
    const cwd = mkdtempSync(join(tmpdir(), 'callboard-deploy-'));
    t.teardown(() => rmSync(cwd, { recursive: true }));
    execFileSync('sh', ['-ec', `${LIBRESSL}\n${script}`], { cwd, stdio: 'pipe' });
    const openssl = (...args: string[]) => execFileSync('openssl', args, { cwd, encoding: 'utf8' });
    t.regex(openssl('verify', '-x509_strict', '-CAfile', authority, leaf), /: OK/);
    t.is(openssl('x509', '-text', '-in', authority).match(/CA:TRUE/g)?.length, 1);
    for (const name of readdirSync(cwd, { recursive: true, encoding: 'utf8' }))
      if (/(\.crt|cert\.pem)$/.test(name))
        t.notRegex(openssl('x509', '-text', '-in', name), /Field Type/, `${name} must name its curve`);
  });

for (const [transport, need] of [['embedded'], ['nats.conf', 'nats']] as const) {
  needs(
    'ci',
    'openssl',
    need,
  )(`two nodes replicate with a token and TLS: ${transport}`, async (t) => {
    const folder = mkdtempSync(join(tmpdir(), 'callboard-deploy-'));
    t.teardown(() => rmSync(folder, { recursive: true }));
    execFileSync(pathOf('make-secrets.sh'), { cwd: folder, stdio: 'ignore' });
    const [cert, key, config] = ['certs/cert.pem', 'certs/key.pem', 'nats.conf'].map((name) => join(folder, name)) as [
      string,
      string,
      string,
    ];
    const text = `NATS_NAME: one\nNATS_PASSWORD: secret\n${read('nats.conf').replaceAll('"certs/', `"${folder}/certs/`)}`;
    let servers = '';
    if (transport === 'nats.conf') {
      writeFileSync(config, text);
      execFileSync('nats-server', ['-t', '--config', config], { stdio: 'pipe' });
      // The routes name Compose hosts, so the test runs one server without them.
      writeFileSync(config, text.slice(0, text.indexOf('\ncluster {')));
      const nats = await startNatsServers(1, ['--config', config]);
      t.teardown(nats.stop);
      servers = nats.urls.join().replace('nats://', 'tls://callboard:secret@');
    }
    const tls = { 'cluster.tlsCa': cert, ...(servers === '' && { 'cluster.tlsCert': cert, 'cluster.tlsKey': key }) };
    const cluster = await startCluster({
      nodes: 2,
      settings: { ...tls, 'cluster.nats': servers, 'cluster.token': 'token', 'topics.minInsyncReplicas': 2 },
    });
    t.teardown(() => cluster.stop());
    await using client = await connect({ servers: cluster.servers });
    t.like(await client.producer().send({ topic: 'orders', partition: 1, value: 'hello' }), { partition: 1 });
  });
}
