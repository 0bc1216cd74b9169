/** The parameters of a URL that choose and check the server, against PostgreSQL. */
import { execFileSync } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync, writeFileSync } from 'node:fs';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';
import { join } from 'node:path';
import { connect as connectTls, createSecureContext, TLSSocket } from 'node:tls';
import type { ExecutionContext } from 'ava';
import { Connections } from '../../../../src/connectors/kinds/postgres/connections.ts';
import { postgresUrl } from '../../../../src/connectors/kinds/postgres/url.ts';
import { folderFor } from '../../../support/connectors/peers.ts';
import { server, urlOf, withServer } from '../../../support/connectors/postgres/fixture.ts';
import { freePort } from '../../../support/node.ts';
import { needs } from '../../../support/optional.ts';
import { Postgres } from '../../../support/postgres.ts';
import { until } from '../../../support/until.ts';

const SESSION = "SELECT coalesce(version, 'plain') AS seen FROM pg_stat_ssl WHERE pid = pg_backend_pid()";
const open = (url: string) => Connections.open(url, { max: 1, timeoutMs: 30_000, onLost: () => undefined });

/** Returns the column `seen`, or the error. */
async function attempt(url: string, sql = SESSION): Promise<string> {
  const pool = await open(url);
  return pool
    .use((client) => client.query(sql))
    .then(
      ({ rows }) => String(rows[0].seen),
      ({ message }) => `fails: ${message}`,
    )
    .finally(() => pool.close());
}

async function check(t: ExecutionContext, cases: readonly (readonly [user: string, query: string, RegExp])[]) {
  for (const [user, query, expected] of cases)
    t.regex(await attempt(`${urlOf(user)}?${query}`), expected, `${user} with ${query}`);
}

async function listen(t: ExecutionContext, serve: (socket: Socket) => void): Promise<string> {
  const listener = createServer((socket) => serve(socket.on('error', () => undefined))).listen(0, '127.0.0.1');
  t.teardown(() => void listener.close());
  await once(listener, 'listening');
  return urlOf('scram').replace(`:${server.port}`, `:${(listener.address() as AddressInfo).port}`);
}

/** Each is named after the login that the tests give it. */
async function createUsers(): Promise<void> {
  const create = (user: string): string => `DROP USER IF EXISTS ${user}; CREATE USER ${user} PASSWORD 'secret-word';`;
  await server.query(`${['scram', 'clear', 'trusted', 'certified'].map(create).join('')}
    SET password_encryption = md5; ${create('md5')}`);
}

withServer('the parameters of a session reach the server', async (t) => {
  await server.query('CREATE DATABASE other');
  const query = 'dbname=other&application_name=mine&options=-c%20search_path%3Dshop&lock_timeout=70&connect_timeout=20';
  const settings = ['application_name', 'search_path', 'lock_timeout'].map((name) => `current_setting('${name}')`);
  const seen = await attempt(
    `${server.url}?${query}`,
    `SELECT concat_ws(' ', current_database(), ${settings}) AS seen`,
  );
  t.is(seen, 'other mine shop 70ms');
});

withServer('of several hosts, the first that can write is used, also after a failover', async (t) => {
  await using second = await Postgres.start();
  const url = server.url.replace(`:${server.port}`, `:${await freePort()},127.0.0.1:${second.port},127.0.0.1$&`);
  const port = 'SELECT inet_server_port() AS seen';
  const pool = await open(url);
  t.teardown(() => pool.close());
  const portOf = async () => (await pool.use((client) => client.query(port))).rows[0].seen;
  t.is(await portOf(), second.port);
  await second.configure({ 'postgresql.auto.conf': 'default_transaction_read_only = on' });
  await until(async () => (await attempt(url, port)) === String(server.port));
  t.regex(await attempt(`${second.url}?target_session_attrs=read-write`), /read-only/);
  for (const attrs of ['any', 'primary'])
    t.is(await attempt(`${url}?target_session_attrs=${attrs}`, port), String(second.port));
  await second.crash();
  t.is(await until(portOf, { retryErrors: true }), server.port);
  t.regex(await attempt(url.replace(`,127.0.0.1:${server.port}`, '')), /ECONNREFUSED.*; .*ECONNREFUSED/);
});

withServer('require_auth refuses the other logins', async (t) => {
  await createUsers();
  const methods = { md5: 'md5', clear: 'password', trusted: 'trust', all: 'scram-sha-256' };
  const rules = Object.entries(methods).map(([user, method]) => `host all ${user} 127.0.0.1/32 ${method}\n`);
  await server.configure({ 'pg_hba.conf': rules.join('') });
  await until(async () => (await attempt(`${urlOf('trusted')}?require_auth=none`)) === 'plain');
  const names = { scram: 'scram-sha-256', md5: 'md5', clear: 'password', trusted: 'none' };
  for (const [user, own] of Object.entries(names)) {
    const others = Object.values(names).filter((name) => name !== own);
    await check(t, [
      [user, `require_auth=gss,${own}`, /^plain/],
      [user, `require_auth=!${others.join(',!')}`, /^plain/],
      [user, `require_auth=${others}`, /^fails.*require_auth/],
      [user, `require_auth=!${own}`, /^fails.*require_auth/],
      [user, 'channel_binding=require', /^fails: channel_binding is require/],
      [user, 'channel_binding=prefer&gssencmode=prefer', /^plain/],
    ]);
  }
});

withServer('a server that skips or fakes its proof gets no password and no statement', async (t) => {
  const message = (type: string, body: Buffer): Buffer => {
    const head = Buffer.from(`${type}....`);
    head.writeInt32BE(4 + body.length, 1);
    return Buffer.concat([head, body]);
  };
  const login = (code: number, text = '') => message('R', Buffer.concat([Buffer.of(0, 0, 0, code), Buffer.from(text)]));
  const [ok, ready, sasl] = [login(0), message('Z', Buffer.from('I')), login(10, 'SCRAM-SHA-256\0\0')];
  for (const [messages, expected] of [
    [[login(3), ok, ready], /login with password/],
    [[ready], /not completed a login/],
    [[sasl, ok, ready], /not completed a login/],
    [[sasl, login(12, 'v=AAAA'), ok, ready], /SASL/],
  ] as const) {
    let received: Promise<Buffer[]> | undefined;
    const url = await listen(t, (socket) => {
      const chunks: Buffer[] = [];
      socket.on('data', (chunk: Buffer) => chunks.push(chunk) === 1 && socket.write(Buffer.concat(messages)));
      received = new Promise((resolve) => socket.on('close', () => resolve(chunks)));
    });
    t.regex(await attempt(`${url}?sslmode=disable&require_auth=scram-sha-256`), expected);
    t.notRegex(String(await received), /secret-word|SELECT/);
  }
});

needs('postgres', 'openssl').serial('the TLS parameters mean what they mean to libpq', async (t) => {
  await createUsers();
  const folder = folderFor(t);
  const openssl = (command: string) => execFileSync('openssl', command.split(' '), { cwd: folder, stdio: 'ignore' });
  const certify = (name: string, subject: string, more = '-nodes'): string => {
    const key = `-newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -keyout ${name}.key`;
    openssl(`req -x509 ${key} -subj /CN=${subject} -out ${name} ${more}`);
    return join(folder, name);
  };
  const [ca, other] = [certify('ca', 'authority'), certify('other', 'localhost')];
  const own = certify('own', 'localhost', '-nodes -CA ca -CAkey ca.key');
  const user = certify('user', 'certified', '-passout pass:phrase -CA ca -CAkey ca.key');
  const [empty, clean, revoked] = [join(folder, 'index'), join(folder, 'clean'), join(folder, 'revoked')];
  writeFileSync(empty, '');
  writeFileSync(join(folder, 'config'), '[ca]\ndefault_ca = a\n[a]\ndatabase = db\ndefault_md = sha256\n');
  writeFileSync(join(folder, 'db'), '');
  const asAuthority = (name: string, command: string) =>
    openssl(`ca -config config -cert ${name} -keyfile ${name}.key -crldays 1 ${command}`);
  asAuthority('other', '-gencrl -out first');
  asAuthority('ca', '-gencrl -out second');
  writeFileSync(clean, ['first', 'second'].map((name) => readFileSync(join(folder, name), 'utf8')).join(''));
  asAuthority('ca', '-revoke own');
  asAuthority('ca', '-gencrl -out revoked');

  const modes = ['disable', 'allow', 'prefer', 'require', 'verify-ca', 'verify-full'];
  const outcomes = async (more = '', tried = modes) =>
    (await Promise.all(tried.map((mode) => attempt(`${server.url}?sslmode=${mode}${more}`))))
      .map((seen) => (/sslmode is/.test(seen) ? 'fails' : seen.replace(/^TLS.*/, 'tls')))
      .join(' ');
  t.is(postgresUrl.parse(`${server.url}?sslmode=required`), undefined);
  t.is(await outcomes(), 'plain plain plain fails fails fails');
  const methods = ['certified cert', 'md5 md5', 'clear password', 'trusted trust', 'all scram-sha-256'];
  const rules = methods.map((method) => `hostssl all ${method.replace(' ', ' 127.0.0.1/32 ')}\n`).join('');
  await server.configure({
    'server.crt': readFileSync(own, 'utf8'),
    'server.key': readFileSync(`${own}.key`, 'utf8'),
    'root.crt': readFileSync(ca, 'utf8'),
    'pg_hba.conf': `${rules}host all all 127.0.0.1/32 scram-sha-256`,
    'postgresql.auto.conf': "ssl = on\nssl_ca_file = 'root.crt'",
  });
  await until(async () => (await attempt(server.url)).startsWith('TLS'));
  t.is(await outcomes(), 'plain plain tls tls fails fails');
  t.is(await outcomes(`&sslrootcert=${ca}`, modes.slice(1)), 'plain tls tls tls fails');
  t.is(await outcomes(`&sslrootcert=${other}`, modes.slice(1)), 'plain plain fails fails fails');

  const verified = `sslrootcert=${ca}&host=localhost&hostaddr=127.0.0.1`;
  const certificate = `${verified}&sslcert=${user}&sslkey=${user}.key&sslpassword=phrase`;
  const bound = 'sslmode=require&channel_binding=require';
  await check(t, [
    ['scram', verified, /^TLS/],
    ['scram', `${verified}&host=other.invalid`, /^fails.*other\.invalid/],
    ['scram', 'sslrootcert=system', /^fails.*certificate/],
    ['scram', 'sslmode=require&sslrootcert=system', /^fails.*certificate/],
    ['scram', `sslmode=verify-ca&sslrootcert=${empty}`, /^fails: sslrootcert must be a PEM file/],
    ['scram', `${verified}&sslcrl=${clean}`, /^TLS/],
    ['scram', `${verified}&sslcrl=${revoked}`, /^fails.*revoked/],
    ['scram', 'ssl_max_protocol_version=tlsv1.2', /^TLSv1\.2/],
    ['scram', 'requiressl=1', /^TLS/],
    ['certified', certificate, /^TLS/],
    ['certified', `${certificate}&sslcertmode=disable`, /^fails.*client certificate/],
    ['certified', `${certificate}&channel_binding=require`, /^fails: channel_binding/],
    ['scram', bound, /^TLS/],
    ['scram', 'sslmode=allow&channel_binding=require&require_auth=scram-sha-256', /^TLS/],
    ...['md5', 'clear', 'trusted'].map((name) => [name, bound, /^fails: channel_binding/] as const),
  ]);

  // This proxy ends TLS with its own certificate, and passes the login on.
  const secureContext = createSecureContext({ cert: readFileSync(other), key: readFileSync(`${other}.key`) });
  const proxied = await listen(t, async (socket) => {
    const upstream = connect(server.port, '127.0.0.1');
    upstream.write((await once(socket, 'data'))[0]);
    socket.write((await once(upstream, 'data'))[0]);
    const front = new TLSSocket(socket, { isServer: true, secureContext });
    const back = connectTls({ socket: upstream, rejectUnauthorized: false });
    front.on('error', () => back.destroy()).pipe(back);
    back.on('error', () => front.destroy()).pipe(front);
  });
  t.regex(await attempt(`${proxied}?sslmode=require`), /^TLS/);
  t.regex(await attempt(`${proxied}?${bound}`), /^fails.*channel binding check failed/);

  await server.configure({
    'pg_hba.conf': rules,
    'postgresql.auto.conf': "ssl = on\nssl_max_protocol_version = 'TLSv1.2'",
  });
  await until(async () => (await attempt(`${server.url}?sslmode=disable`)).startsWith('fails'));
  t.is(await outcomes(`&${verified}`, modes.slice(1)), 'tls tls tls tls tls');
  await check(t, [['scram', 'ssl_min_protocol_version=TLSv1.3', /^fails.*protocol version/]]);
});
