/** Each parameter of a connector's URL is honoured or refused. postgres/connections.test.ts has those that need a server. */
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { createServer } from 'node:https';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import test from 'ava';
import fc from 'fast-check';
import { issue } from '../../../runtime/net/certificates.ts';
import { connectTls } from '../../../runtime/net/tls-client.ts';
import { readDefinition } from '../../../src/connectors/definition.ts';
import { connectAmqp } from '../../../src/connectors/kinds/amqp/connection.ts';
import { connectBridge } from '../../../src/connectors/kinds/mqtt/connection.ts';
import { postgresUrl, type Target, targetOf } from '../../../src/connectors/kinds/postgres/url.ts';
import { resolveSettings, thisMachine } from '../../../src/settings/config.ts';
import { folderFor } from '../../support/connectors/peers.ts';
import { seedOf } from '../../support/seeds.ts';

const { settings } = resolveSettings({ machine: thisMachine() });
const PG = 'postgres://app:hunter2@db/shop';

/** The problems of both directions, which must let the node start and must not show the password. */
async function problemsOf(url: string): Promise<string[]> {
  const topic = { topic: 'a' };
  const [kind, options] = url.startsWith('amqp') ? ['amqp', { url, queue: 'q' }] : ['mqtt', { url }];
  const definitions = url.startsWith('postgres')
    ? [{ from: topic, to: { postgres: { url, table: 't' } } }, { from: { outbox: { url, topics: 'a' } } }]
    : [
        { from: topic, to: { [kind]: options } },
        { from: { [kind]: options }, to: topic },
      ];
  const results = await Promise.all(definitions.map((one) => readDefinition('c', one, {}, settings)));
  return results.map((result) =>
    Array.isArray(result) ? result.map(({ message, isTolerated }) => (isTolerated ? message : 'fatal')).join() : '',
  );
}

const REFUSED: readonly (readonly [string, RegExp])[] = [
  [`${PG}?sslMode=verify-full`, /parameter sslMode, which is not supported; did you mean sslmode\?/],
  [`${PG}?sslaccept=strict`, /parameter sslaccept/],
  [`${PG}?oauth_issuer=x`, /parameter oauth_issuer/],
  [`${PG}?replication=database`, /parameter replication/],
  [`${PG}?constructor=x`, /parameter constructor/],
  [`${PG}?password=a&hunter3=b`, /percent-encoded/],
  ['postgres://app:12?hunter3=b@db/shop', /percent-encoded/],
  [`${PG}?gssencmode=require`, /gssencmode must be disable or prefer/],
  [`${PG}?requirepeer=postgres`, /requirepeer is not supported/],
  [`${PG}?service=shop`, /service is not supported/],
  [`${PG}?passfile=/p`, /PGPASSFILE/],
  [`${PG}?sslcrldir=/crls`, /sslcrldir is not supported/],
  [`${PG}?sslcertmode=require`, /sslcertmode must be disable or allow/],
  [`${PG}?sslsni=0`, /sslsni must be 1/],
  [`${PG}?sslmode=`, /sslmode must be/],
  [`${PG}?channel_binding=required`, /channel_binding must be/],
  [`${PG}?require_auth=md5,!password`, /require_auth must list/],
  [`${PG}?ssl_min_protocol_version=1.3`, /must be TLSv1/],
  [`${PG}?min_protocol_version=3.2`, /must be 3\.0/],
  [`${PG}?target_session_attrs=standby`, /the connector writes/],
  [`${PG}?load_balance_hosts=random`, /in their order/],
  [`${PG}?schema=shop`, /option table/],
  [`${PG}?sslmode=disable&channel_binding=require`, /channel_binding needs TLS/],
  [`${PG}?sslmode=disable&sslrootcert=ca`, /sslrootcert needs TLS/],
  [`${PG}?ssl=0&ssl_min_protocol_version=TLSv1.3`, /ssl_min_protocol_version needs TLS/],
  [`${PG}?sslmode=prefer&sslrootcert=system`, /sslrootcert demands TLS/],
  [`${PG}?sslmode=allow&sslnegotiation=direct`, /sslnegotiation demands TLS/],
  [`${PG}?sslmode=prefer&ssl=true`, /ssl demands TLS/],
  [`${PG}?sslmode=disable&requiressl=1`, /requiressl demands TLS/],
  [`${PG}?sslmode=no-verify&sslrootcert=ca`, /sslrootcert has no effect/],
  [`${PG}?sslmode=require&sslcrl=crl`, /sslcrl needs sslrootcert/],
  [`${PG}?sslcert=cert`, /given together/],
  [`${PG}?hostaddr=db`, /IP addresses/],
  [`${PG}?hostaddr=::1,::2`, /one address for each host/],
  [`${PG}?port=1,2`, /one for each host/],
  [`${PG}?port=65536`, /from 1 to 65535/],
  ['mqtt://u:hunter2@broker?ssl=true', /parameter ssl.*the scheme turns TLS on/],
  ['mqtts://broker?cafile=ca.pem', /parameter cafile.*caFile/],
  ['mqtts://broker?password=hunter2', /parameter password, which is not supported/],
  ['ws://broker/mqtt?tls=1', /parameter tls/],
  ['wss://broker/mqtt?rejectUnauthorized=false', /parameter rejectUnauthorized/],
  ['amqp://u:hunter2@broker?verify=verify_peer', /the scheme turns TLS on/],
  ['amqp://broker?ssl_options=x', /parameter ssl_options/],
  ['amqps://broker?cacertfile=/ca.pem', /parameter cacertfile.*caFile/],
  ['amqps://broker?certfile=/c.pem&keyfile=/k.pem', /parameter certfile/],
  ['amqps://broker?verify=verify_none', /verify must be verify_peer/],
  ['amqps://broker?server_name_indication=other', /server_name_indication must be broker/],
  ['amqps://u:hunter2@broker?auth_mechanism=external', /auth_mechanism must be plain/],
  ['amqps://broker?heartbeat=often', /heartbeat must match/],
  ['amqps://broker?hartbeat=5', /did you mean heartbeat/],
];

test('a parameter that cannot be honoured makes the connector invalid', async (t) => {
  for (const [url, expected] of REFUSED)
    for (const problem of await problemsOf(url)) {
      t.regex(problem, expected, url);
      t.notRegex(problem, /hunter|fatal/, url);
    }
});

test('the parameters that take effect are accepted', async (t) => {
  for (const url of [
    'mqtts://broker?clientId=edge',
    'wss://broker/mqtt?X-Amz-Signature=abc&token=x',
    'amqp://broker/%2F?heartbeat=0&frameMax=8192&channel_max=5&connection_timeout=3000&locale=en_US',
    'amqps://u:p@Broker/v?verify=verify_peer&server_name_indication=broker&auth_mechanism=PLAIN',
  ])
    t.deepEqual(await problemsOf(url), ['', ''], url);
});

test('URLs in the forms of hosted databases are read as pasted', (t) => {
  const cases: [url: string, parameters: object, attempts: string][] = [
    [
      'postgresql://owner:pw@ep-a-pooler.neon.example/neondb?sslmode=require&channel_binding=require&options=endpoint%3Dep-a',
      { dbname: 'neondb', channel_binding: 'require', options: 'endpoint=ep-a' },
      'ep-a-pooler.neon.example:5432 tls',
    ],
    [
      'postgres://postgres.ref:p%40ss@pooler.supabase.example:6543/postgres?sslmode=require&supa=base-pooler.x&pgbouncer=true',
      { user: 'postgres.ref', password: 'p@ss' },
      'pooler.supabase.example:6543 tls',
    ],
    [
      'postgresql://app:a+b%2F%26%@db.rds.example:5432/shop?sslmode=verify-full&sslrootcert=global-bundle.pem\n',
      { password: 'a+b/&%', sslrootcert: 'global-bundle.pem' },
      'db.rds.example:5432 tls',
    ],
    [
      'postgres://me@server:p:w@server.azure.example/postgres?ssl=true',
      { user: 'me@server', password: 'p:w', sslmode: 'verify-full' },
      'server.azure.example:5432 tls',
    ],
    ['postgres://db/a?dbname=b&user=me&sslrootcert=system', { dbname: 'b', sslmode: 'verify-full' }, 'db:5432 tls'],
    ['postgres://db?ssl_min_protocol_version=TLSv1.3', { sslmode: 'require' }, 'db:5432 tls'],
    ['postgres://me@/shop?host=/run/pg&sslmode=require', { user: 'me' }, '/run/pg:5432 plain'],
    ['postgres://%2Frun%2Fpg/shop?schema=public&connection_limit=1', {}, '/run/pg:5432 plain'],
    ['postgres://a:1,[::1]', { target_session_attrs: 'read-write' }, 'a:1 tls,a:1 plain,::1:5432 tls,::1:5432 plain'],
  ];
  for (const [url, expected, tried] of cases) {
    t.is(postgresUrl.parse(url), url);
    const { parameters, attempts } = targetOf(url, {}) as Target;
    t.deepEqual(parameters, { ...parameters, ...expected }, url);
    t.is(attempts.map(({ address, port, usesTls }) => `${address}:${port} ${usesTls ? 'tls' : 'plain'}`).join(), tried);
  }
});

test('a plus in a parameter is a plus, except in options', (t) => {
  t.like(targetOf(`${PG}?password=a+b&options=-c+jit%3Doff`, {}), {
    parameters: { password: 'a+b', options: '-c jit=off' },
  });
});

test("libpq's variables count like its parameters, unless the URL has those", (t) => {
  const honoured = {
    PGCHANNELBINDING: ['require', { channel_binding: 'require' }],
    PGREQUIREAUTH: ['md5', { require_auth: 'md5' }],
    PGREQUIRESSL: ['1', { sslmode: 'require' }],
    PGSSLMODE: ['verify-ca', { sslmode: 'verify-ca' }],
    PGSSLROOTCERT: ['system', { sslmode: 'verify-full' }],
    PGSSLMINPROTOCOLVERSION: ['TLSv1.3', { ssl_min_protocol_version: 'TLSv1.3' }],
    PGHOSTADDR: ['::1', { hostaddr: '::1' }],
    PGUSER: ['other', { user: 'app' }],
  } as const;
  for (const [variable, [value, parameters]] of Object.entries(honoured))
    t.like(targetOf(PG, { [variable]: value }), { parameters }, variable);
  for (const variable of ['PGGSSENCMODE', 'PGREQUIREPEER', 'PGSERVICE', 'PGSSLCRLDIR', 'PGSSLCERTMODE', 'PGSSLSNI'])
    t.regex(String(targetOf(PG, { [variable]: 'require' })), new RegExp(`^the variable ${variable} `));
  t.like(targetOf(`${PG}?gssencmode=disable`, { PGGSSENCMODE: 'require' }), { parameters: { gssencmode: 'disable' } });
});

test('any percent-encoded login is read back, and no text makes the parser throw', (t) => {
  const text = fc.string({ unit: 'binary', minLength: 1 });
  const noise = fc.string({ unit: fc.constantFrom(...'a1:@/?&=,%[]# ', 'port', 'sslmode', 'hostaddr') });
  const property = fc.property(text, text, text, noise, (user, password, dbname, rest) => {
    const [name, secret, path] = [user, password, dbname].map(encodeURIComponent);
    t.like(targetOf(`postgres://${name}:${secret}@db/${path}`, {}), { parameters: { user, password, dbname } });
    if (postgresUrl.parse(`postgres://${rest}`)) t.truthy(targetOf(`postgres://${rest}`, {}));
  });
  fc.assert(property, { seed: seedOf(1), numRuns: 1_000 });
});

test.serial('neither NODE_TLS_REJECT_UNAUTHORIZED nor an empty caFile weakens the check of a broker', async (t) => {
  const server = createServer(issue('stranger', issue('unknown authority'))).listen(0, '127.0.0.1');
  await once(server, 'listening');
  process.env.NODE_TLS_REJECT_UNAUTHORIZED = '0';
  t.teardown(() => {
    delete process.env.NODE_TLS_REJECT_UNAUTHORIZED;
    server.close().closeAllConnections();
  });
  const { port } = server.address() as AddressInfo;
  const caFile = join(folderFor(t), 'ca.pem');
  writeFileSync(caFile, '');
  for (const scheme of ['mqtts', 'wss', 'amqps']) {
    const open = (more: object): Promise<unknown> => {
      const options = { url: `${scheme}://127.0.0.1:${port}`, version: '5', ...more } as never;
      const session = { own: 'own', clientId: 'c', expiry: 0 };
      return scheme === 'amqps' ? connectAmqp(options, 'c') : connectBridge(options, session, {} as never);
    };
    await t.throwsAsync(open({}), { message: /certificate/ }, scheme);
    await t.throwsAsync(open({ caFile }), { message: /caFile must be a PEM file/ }, scheme);
  }
  const ofMirror = await new Promise((done) => connectTls('127.0.0.1', port, {}, {} as never, done));
  t.regex(String(ofMirror), /certificate/);
});
