/** The certificates that deploy/ and the manual create with OpenSSL, and TLS between nodes. */
import { execFileSync } from 'node:child_process';
import { X509Certificate } from 'node:crypto';
import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { connect } from '../../../src/client/index.ts';
import { startNatsServers } from '../../support/nats-servers.ts';
import { needs } from '../../support/optional.ts';
import { startCluster } from '../../support/start.ts';

const pathOf = (name: string) => join(import.meta.dirname, '../../../deploy', name);
const read = (name: string) => readFileSync(pathOf(name), 'utf8');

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
  needs('openssl', need)(`two nodes replicate with a token and TLS: ${transport}`, async (t) => {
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
