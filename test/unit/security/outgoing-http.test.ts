/** Every sender of HTTP requests follows the proxy and CA variables, and enforces or refuses each security option. */
import { createHash } from 'node:crypto';
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import type { IncomingMessage, RequestListener } from 'node:http';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setImmediate } from 'node:timers/promises';
import test, { type ExecutionContext } from 'ava';
import { type Identity, issue } from '../../../runtime/net/certificates.ts';
import { notifiersOf } from '../../../src/admin/alerts/notifiers.ts';
import { Provider } from '../../../src/admin/oidc/provider.ts';
import { cli } from '../../../src/cli/index.ts';
import { fetchLimited } from '../../../src/client/http/http-client.ts';
import { followEndpoint } from '../../../src/client/network/bootstrap.ts';
import { websocketTransport } from '../../../src/client/network/websocket.ts';
import { filesSink } from '../../../src/connectors/kinds/files/sink.ts';
import { Endpoint } from '../../../src/connectors/kinds/http/endpoint.ts';
import { httpSink } from '../../../src/connectors/kinds/http/sink.ts';
import { parseMirrorOptions } from '../../../src/model/mirror/spec.ts';
import { httpAuthenticator } from '../../../src/node/security/http-authenticator.ts';
import { JwtKeys } from '../../../src/node/security/jwt-keys.ts';
import { openStore } from '../../../src/object-stores/open.ts';
import { resolveSettings, thisMachine } from '../../../src/settings/config.ts';
import { testConsole, testDependencies } from '../../support/console.ts';
import { serveHttp, startForwardProxy } from '../../support/http-servers.ts';
import { sources } from '../../support/source.ts';

const folder = mkdtempSync(join(tmpdir(), 'callboard-outgoing-'));
test.after.always(() => rmSync(folder, { recursive: true }));
function saved(name: string, text: string): string {
  writeFileSync(join(folder, name), text);
  return join(folder, name);
}

const [authority, stranger] = [issue('authority'), issue('stranger')];
const identity = issue('server', authority);
const [CA_FILE, OTHER_CA_FILE] = [saved('ca.pem', authority.cert), saved('other.pem', stranger.cert)];

/** The servers are on loopback, which only NODE_USE_ENV_PROXY sends to a proxy. */
function setVariables(variables: Record<string, string>): void {
  for (const name of Object.keys(process.env)) if (/_proxy$|^AWS_|^SSL_CERT/i.test(name)) delete process.env[name];
  const none = join(folder, 'none');
  const isolated = { AWS_EC2_METADATA_DISABLED: 'true', AWS_CONFIG_FILE: none, AWS_SHARED_CREDENTIALS_FILE: none };
  Object.assign(process.env, { NODE_USE_ENV_PROXY: '1', ...isolated, ...variables });
}
test.beforeEach(() => setVariables({}));

const settingsOf = (flags: Record<string, unknown>) =>
  resolveSettings({ flags, environment: {}, machine: thisMachine() }).settings;
const quiet = { warn: () => undefined } as never;
const AUTH = { 'auth.enabled': true };
const KEYS = { 'remote.accessKey': 'test', 'remote.secretKey': 'test' };

async function put(flags: Record<string, unknown>): Promise<void> {
  const closed = new AbortController();
  const store = await openStore(settingsOf(flags), closed.signal);
  await store.put('a/b', Buffer.from('content')).finally(() => closed.abort());
}

async function command(args: string[], environment = {}): Promise<void> {
  const console = testConsole('', environment);
  if ((await cli(args, testDependencies(), console)) !== 0) throw new Error(console.err());
}

const hdfsUrl = (url: string): string => url.replace('https', 'swebhdfs').replace('http', 'webhdfs');

/** The tests look only at what reaches the server, so a sender may fail afterwards. */
const SENDERS: Record<string, (url: string) => Promise<unknown>> = {
  S3: (url) => put({ 'remote.url': 's3://bucket', 'remote.endpoint': url, ...KEYS }),
  HDFS: (url) => put({ 'remote.url': hdfsUrl(url), 'remote.token': 'secret' }),
  'the http connector': (url) =>
    new Endpoint({ url, method: 'POST', headers: {}, secret: 'secret', timeoutMs: 60_000, refusedStatuses: [] }).send({
      id: '1',
      contentType: 'text/plain',
      body: Buffer.from('a'),
    }),
  'alerts.webhook': async (url) =>
    notifiersOf({ settings: settingsOf({ 'alerts.webhook': url }) } as never, new AbortController().signal)[0]?.send(
      '{}',
    ),
  'auth.httpUrl': async (url) =>
    httpAuthenticator(settingsOf({ ...AUTH, 'auth.httpUrl': url }), quiet)(
      { type: 'password', user: 'ada', password: 'secret' },
      { address: '127.0.0.1', encrypted: true },
    ),
  'auth.jwtKeys': (url) => new JwtKeys(url, quiet).candidates({}),
  'oidc.issuer': async (url) => {
    const portal = 'https://portal.test/';
    const settings = settingsOf({ ...AUTH, 'oidc.issuer': url, 'oidc.clientId': 'portal', 'oidc.portalUrls': portal });
    return new Provider(settings, quiet).begin(portal, false);
  },
  'callboard health': (url) => command(['health', '--admin', url]),
  'callboard archive': (url) => command(['archive', 'find', 'orders', '--admin', url]),
  'the bootstrap URL': async (url) => followEndpoint(new URL(url), 60_000),
  WebSocket: (url) =>
    new Promise((closed) => {
      const { protocol, port } = new URL(url);
      websocketTransport(protocol === 'https:' ? 'wss' : 'ws', {}).open({ host: '127.0.0.1', port: Number(port) }, {
        closed,
      } as never);
    }),
};
const TAKE_LOGINS = [
  'the http connector',
  'alerts.webhook',
  'auth.httpUrl',
  'auth.jwtKeys',
  'callboard health',
  'callboard archive',
];

const refuse: RequestListener = (_, response) => response.writeHead(400).end();

async function recorder(t: ExecutionContext, tls?: Identity, respond = refuse) {
  const requests: IncomingMessage[] = [];
  const record: RequestListener = (request, response) => {
    requests.push(request.resume());
    respond(request, response);
  };
  return { requests, ...(await serveHttp(t, record, tls)) };
}

for (const [name, sender] of Object.entries(SENDERS)) {
  const send = (url: string): Promise<string> => sender(url).then(String, ({ message }) => message);

  test.serial(`${name} follows the proxy and CA variables`, async (t) => {
    const [plainProxy, secureProxy] = [await startForwardProxy(t), await startForwardProxy(t, identity)];
    for (const proxy of [plainProxy, secureProxy])
      for (const tls of [undefined, identity]) {
        const server = await recorder(t, tls);
        setVariables({ [tls ? 'HTTPS_PROXY' : 'http_proxy']: proxy.url, SSL_CERT_FILE: CA_FILE });
        const outcome = await send(server.url);
        t.like(server.requests[0]?.headers, { host: server.host, 'proxy-authorization': undefined }, outcome);
        const [method, target] = String(proxy.seen.at(-1)).split(' ');
        t.deepEqual([method === 'CONNECT', target], [tls !== undefined || name === 'WebSocket', server.host]);
      }
    const HTTPS_PROXY = plainProxy.url;
    for (const [variables, arrives, isProxied] of [
      [{ HTTPS_PROXY, SSL_CERT_FILE: CA_FILE, NO_PROXY: '127.0.0.0/8' }, true, false],
      [{ HTTPS_PROXY, SSL_CERT_FILE: CA_FILE, NODE_USE_ENV_PROXY: '' }, true, false],
      [{ HTTPS_PROXY }, false, true],
      [{ HTTPS_PROXY: HTTPS_PROXY.replace('p%40ss', 'wrong'), SSL_CERT_FILE: CA_FILE }, false, false],
      [{ HTTPS_PROXY: secureProxy.url }, false, false],
      [{ SSL_CERT_FILE: join(folder, 'none') }, false, false],
      [{ AWS_CA_BUNDLE: CA_FILE }, name === 'S3', false],
      [{ AWS_CA_BUNDLE: OTHER_CA_FILE, SSL_CERT_FILE: CA_FILE }, name !== 'S3', false],
    ] as const) {
      const server = await recorder(t, identity);
      setVariables(variables);
      await send(server.url);
      const seen = [server.requests.length > 0, plainProxy.seen.includes(`CONNECT ${server.host}`)];
      t.deepEqual(seen, [arrives, isProxied], JSON.stringify(variables));
    }
  });

  test.serial(
    `${name} sends or refuses a login in its URL, and takes no secret to where it is redirected`,
    async (t) => {
      setVariables({ SSL_CERT_FILE: CA_FILE });
      const server = await recorder(t, identity);
      t.notRegex(await send(server.url.replace('//', '//ada:hunter2%40@')), /hunter2/);
      t.deepEqual(
        server.requests.map(({ headers }) => headers.authorization),
        TAKE_LOGINS.includes(name) ? [`Basic ${btoa('ada:hunter2@')}`] : name === 'WebSocket' ? [undefined] : [],
      );
      for (const tls of [undefined, identity]) {
        const other = await recorder(t, tls);
        const first = await recorder(t, identity, (_, response) =>
          response.writeHead(307, { location: other.url }).end(),
        );
        await send(first.url);
        // Redirects to data nodes are a part of WebHDFS.
        t.deepEqual(
          [first.requests.length > 0, other.requests.length > 0],
          [true, name === 'HDFS' && tls !== undefined],
        );
      }
    },
  );
}

const checked = (kind: { check?(...args: never[]): unknown }, options: object, flags = {}) =>
  kind.check?.(
    options as never,
    ((option: string, message: string) => {
      throw new Error(`${option} ${message}`);
    }) as never,
    settingsOf(flags) as never,
  );
const S3 = { 'remote.url': 's3://bucket', 'remote.endpoint': 'http://127.0.0.1:1' };
const HDFS = { 'remote.url': 'swebhdfs://127.0.0.1:1/tier', 'remote.token': 'hunter2' };
const ADMIN = ['archive', 'find', 'orders', '--admin'];

const REFUSED: [option: string, use: () => unknown, error: RegExp][] = [
  ['a login in an S3 URL', () => settingsOf({ 'remote.url': 's3://key:hunter2@bucket' }), /remote.url/],
  ['a query in an S3 URL', () => settingsOf({ 'remote.url': 's3://bucket?sse=aws:kms' }), /remote.url/],
  ['a query in an endpoint', () => settingsOf({ 'remote.endpoint': 'https://a.test?key=hunter2' }), /remote.endpoint/],
  ['half of a pair of keys', () => put({ ...S3, 'remote.secretKey': 'hunter2' }), /must be set together/],
  ['a session token alone', () => put({ ...S3, 'remote.sessionToken': 'hunter2' }), /needs remote.accessKey/],
  ['a token in an HDFS URL', () => settingsOf({ 'remote.url': 'webhdfs://a.test/?delegation=hunter2' }), /remote.url/],
  ['two HDFS tokens', () => settingsOf({ ...HDFS, 'remote.tokenFile': 'token' }), /cannot be combined/],
  [
    'S3 keys for a lake in HDFS',
    () => checked(filesSink, { url: HDFS['remote.url'], accessKey: 'a', secretKey: 'hunter2' }),
    /needs an s3/,
  ],
  [
    "the node's token for another HDFS",
    () => checked(filesSink, { url: 'swebhdfs://a.test/lake' }, HDFS),
    /delegation token/,
  ],
  [
    "the node's token for a further name node",
    () => checked(filesSink, { url: 'swebhdfs://127.0.0.1:1,a.test:1/lake' }, HDFS),
    /delegation token/,
  ],
  [
    "the node's token without its TLS",
    () => checked(filesSink, { url: 'webhdfs://127.0.0.1:1/lake' }, HDFS),
    /delegation token/,
  ],
  [
    'two logins of a connector',
    () => checked(httpSink, { url: 'https://a:hunter2@a.test', headers: { authorization: 'b' } }),
    /login in url/,
  ],
  [
    'two logins for auth.httpUrl',
    () => settingsOf({ ...AUTH, 'auth.httpUrl': 'https://a:hunter2@a.test', 'auth.httpToken': 'b' }),
    /login in auth.httpUrl/,
  ],
  ['a plain login service', () => settingsOf({ ...AUTH, 'auth.httpUrl': 'http://a.test' }), /must be an https URL/],
  [
    'plain signing keys',
    () => settingsOf({ ...AUTH, 'auth.jwtKeys': 'http://a.test', 'auth.jwtAudience': 'a' }),
    /must be an https URL/,
  ],
  [
    'an authority for a plain admin port',
    () => command([...ADMIN, 'http://127.0.0.1:1', '--ca', CA_FILE]),
    /need an https URL/,
  ],
  [
    'an authority for a plain health check',
    () => command(['health', '--admin', 'http://127.0.0.1:1', '--ca', CA_FILE]),
    /need an https URL/,
  ],
  [
    'CALLBOARD_CA for a plain remote admin port',
    () => command([...ADMIN, 'http://admin.localhost:1'], { CALLBOARD_CA: CA_FILE }),
    /told to use TLS/,
  ],
  ['a query in an admin URL', () => command([...ADMIN, 'http://127.0.0.1:1?token=hunter2']), /without a query/],
  [
    'two logins for the admin port',
    () => command([...ADMIN, 'http://a:hunter2@127.0.0.1:1'], { CALLBOARD_TOKEN: 'b' }),
    /has a login/,
  ],
  [
    "a registry's password without a user",
    () => {
      const parsed = parseMirrorOptions(
        'alter',
        JSON.stringify({ schemas: { url: 'https://a.test', password: 'hunter2' } }),
      );
      if (!parsed.ok) throw new Error(parsed.fault.message);
    },
    /user/,
  ],
];

test.serial('a security option that cannot be honoured is refused, and its secret is not shown', async (t) => {
  for (const [option, use, message] of REFUSED)
    t.notRegex((await t.throwsAsync(async () => use(), { message }, option)).message, /hunter2/, option);
});

test.serial("a proxy's refusal is an outage, and never the store's answer", async (t) => {
  const proxy = await startForwardProxy(t);
  const store = await openStore(settingsOf(HDFS), new AbortController().signal);
  setVariables({ HTTPS_PROXY: proxy.url });
  t.like(await t.throwsAsync(store.list('a'), { message: /proxy .* status 404/ }), { kind: 'unavailable' });
});

test.serial(
  "a backup's store reports an unknown authority at once, and the status of a response that is not from S3",
  async (t) => {
    const putTo = async ({ url }: { url: string }) => {
      const settings = settingsOf({ ...KEYS, 'remote.url': 's3://bucket', 'remote.endpoint': url });
      const closing = new AbortController();
      t.teardown(() => closing.abort());
      await (await openStore(settings, closing.signal, 'owner', 3_600_000)).put('a/b', Buffer.from('x'));
    };
    await t.throwsAsync(putTo(await recorder(t, identity)), { message: /^(?!.*--use-system-ca).*certificate/ });
    await t.throwsAsync(putTo(await recorder(t)), { message: /status 400 and no S3 error/ });
  },
);

test.serial('a plain request does not reuse a connection that the proxy may have closed silently', async (t) => {
  const proxy = await recorder(t, undefined, (_, response) =>
    response.writeHead(200, { connection: 'keep-alive' }).end(),
  );
  setVariables({ HTTP_PROXY: proxy.url });
  for (const _ of [1, 2]) await fetchLimited('http://127.0.0.1:1', { bytesMax: 0 }).then(() => setImmediate());
  t.is(new Set(proxy.requests.map(({ socket }) => socket)).size, 2);
});

test.serial("the AWS SDK's credential providers use the proxy and AWS_CA_BUNDLE", async (t) => {
  const expiration = Date.now() + 3_600_000;
  const keys = `<AccessKeyId>issued</AccessKeyId><SecretAccessKey>a</SecretAccessKey><SessionToken>a</SessionToken>`;
  const roleCredentials = { accessKeyId: 'issued', secretAccessKey: 'a', sessionToken: 'a', expiration };
  const issuer = await recorder(t, identity, ({ method }, response) =>
    response.end(
      method === 'GET'
        ? JSON.stringify({ roleCredentials })
        : `<Response><AssumeRoleWithWebIdentityResult><Credentials>${keys}</Credentials></AssumeRoleWithWebIdentityResult></Response>`,
    ),
  );
  mkdirSync(join(folder, '.aws/sso/cache'), { recursive: true });
  const token = JSON.stringify({ accessToken: 'a', expiresAt: new Date(expiration) });
  saved(`.aws/sso/cache/${createHash('sha1').update(issuer.url).digest('hex')}.json`, token);
  const profile = `[default]\nsso_start_url=${issuer.url}\nsso_region=us-east-1\nsso_account_id=1\nsso_role_name=a\n`;
  for (const variables of [
    { AWS_ROLE_ARN: 'arn:aws:iam::1:role/a', AWS_WEB_IDENTITY_TOKEN_FILE: saved('token', 'a') },
    { HOME: folder, AWS_CONFIG_FILE: saved('config', profile) },
  ] as Record<string, string>[]) {
    const [proxy, store] = [await startForwardProxy(t), await recorder(t, undefined, (_, response) => response.end())];
    setVariables({ ...variables, AWS_ENDPOINT_URL: issuer.url, AWS_CA_BUNDLE: CA_FILE, HTTPS_PROXY: proxy.url });
    await put({ 'remote.url': 's3://bucket', 'remote.endpoint': store.url });
    t.regex(String(store.requests[0]?.headers.authorization), /Credential=issued/);
    t.deepEqual(proxy.seen, [`CONNECT ${issuer.host}`]);
  }
});

test('no other module sends HTTP requests', (t) => {
  const SENDS =
    /await fetch\(|'node:https'|import (?!type)(\* as \w+|\w+|\{[^}]*\b(request|get)\b[^}]*\}).* 'node:http'/;
  const senders = sources().filter(({ path, text }) => path.startsWith('src/') && SENDS.test(text));
  t.deepEqual(
    senders.map(({ path }) => path).filter((path) => !/^src\/(client\/http|portal|testing)\//.test(path)),
    [],
  );
});
