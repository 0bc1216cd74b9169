/** Behaviour of real stores that the test servers cannot be made to show: a skewed clock, silence, and tokens that end. */
import { mkdirSync, readdirSync, rmSync, statSync, writeFileSync } from 'node:fs';
import type { RequestListener } from 'node:http';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { pathToFileURL } from 'node:url';
import test, { type ExecutionContext } from 'ava';
import { pruneBackups } from '../../../src/backup/prune.ts';
import { RunProgress } from '../../../src/backup/run.ts';
import { openTarget } from '../../../src/backup/target.ts';
import { MIB } from '../../../src/model/limits.ts';
import { probeStore } from '../../../src/node/remote/probe.ts';
import { openStore } from '../../../src/object-stores/open.ts';
import { resolveSettings, thisMachine } from '../../../src/settings/config.ts';
import { serveHttp } from '../../support/http-servers.ts';
import { temporaryFolder } from '../../support/object-stores.ts';
import { startNode } from '../../support/start.ts';
import { until } from '../../support/until.ts';

const settingsOf = (flags: Record<string, unknown>, environment = {}) =>
  resolveSettings({ flags, environment, machine: thisMachine() }).settings;

function open(t: ExecutionContext, flags: Record<string, unknown>) {
  const closed = new AbortController();
  t.teardown(() => closed.abort());
  return openStore(settingsOf(flags), closed.signal);
}

const serve = async (t: ExecutionContext, listener: RequestListener) => (await serveHttp(t, listener)).host;

const s3 = async (t: ExecutionContext, listener: RequestListener) => ({
  'remote.url': 's3://bucket',
  'remote.endpoint': `http://${await serve(t, listener)}`,
  'remote.accessKey': 'test',
  'remote.secretKey': 'test-secret',
});
const s3Error = (code: string): string => `<Error><Code>${code}</Code><Message>refused</Message></Error>`;

function folder(t: ExecutionContext): string {
  const path = temporaryFolder();
  t.teardown(() => rmSync(path, { recursive: true }));
  return path;
}

test('S3: deleting succeeds if the key is missing, but not if the bucket is', async (t) => {
  const flags = await s3(t, ({ url = '' }, response) =>
    response.writeHead(404).end(s3Error(url.includes('gone') ? 'NoSuchKey' : 'NoSuchBucket')),
  );
  const store = await open(t, flags);
  await t.notThrowsAsync(store.delete('a/gone'));
  t.like(await t.throwsAsync(store.delete('a/b')), { kind: 'rejected' });
});

test('S3: a request is signed again with the clock of the store, and carries the session token', async (t) => {
  const storeTime = new Date(Date.now() + 20 * 60_000);
  const flags = await s3(t, ({ headers }, response) => {
    const signedAt = Date.parse(String(headers['x-amz-date']).replace(/(....)(..)(..)T(..)(..)/, '$1-$2-$3T$4:$5:'));
    response.setHeader('date', storeTime.toUTCString());
    if (storeTime.getTime() - signedAt > 15 * 60_000) response.writeHead(403).end(s3Error('RequestTimeTooSkewed'));
    else response.end(headers['x-amz-security-token']);
  });
  const store = await open(t, { ...flags, 'remote.sessionToken': 'session' });
  t.is(String(await store.get('a/b')), 'session');
});

for (const kind of ['S3', 'HDFS'])
  test(`${kind}: a download into given memory starts over after a broken or stalled response`, async (t) => {
    let requests = 0;
    const listener: RequestListener = (_request, response) => {
      response.writeHead(206, { 'content-length': 6 });
      if (++requests === 1) response.write('xxx', () => response.destroy());
      else if (requests === 2) response.write('yyyy');
      else response.end('intact');
    };
    const flags =
      kind === 'S3' ? await s3(t, listener) : { 'remote.url': `webhdfs://${await serve(t, listener)}/root` };
    const store = await open(t, { ...flags, 'remote.timeoutMs': 2_000 });
    const memory = Buffer.alloc(7, '.');
    t.is(String(await store.get('a/b', [10, 6], memory)), 'intact');
    t.is(String(memory), 'intact.');
  });

test.serial('an upload or download that takes longer than the timeout succeeds while it moves', async (t) => {
  const transfer = async (kind: string): Promise<void> => {
    let transfers = 0;
    const listener: RequestListener = async (request, response) => {
      if (request.url?.includes('op=CREATE')) return void response.writeHead(307, { location: '/data' }).end();
      if (request.url?.includes('op=RENAME')) return void response.end();
      transfers++;
      let bytes = 0;
      for await (const { length } of request) {
        // The steps are larger than the socket's buffers.
        if ((bytes % (8 * MIB)) + length >= 8 * MIB) await sleep(500);
        bytes += length;
      }
      for (let step = 0; step < 8 && request.method === 'GET'; step++) await sleep(500, response.write('.'));
      response.end();
    };
    const flags =
      kind === 'S3' ? await s3(t, listener) : { 'remote.url': `webhdfs://${await serve(t, listener)}/root` };
    const store = await open(t, { ...flags, 'remote.timeoutMs': 3_000 });
    const [, read] = await Promise.all([store.put('a/b', Buffer.alloc(64 * MIB)), store.get('a/b')]);
    t.deepEqual([String(read), transfers], ['........', 2], kind);
  };
  await Promise.all(['S3', 'HDFS'].map(transfer));
});

test('S3: the bucket moves into the host name if the store or remote.addressing asks for it', async (t) => {
  const seen: string[] = [];
  const flags = await s3(t, ({ headers: { host = '' }, url = '' }, response) => {
    seen.push(host.replace(/:\d+/, '') + url.replace(/\?.*/, ''));
    if (host.startsWith('bucket.')) response.end();
    else response.writeHead(403).end(s3Error('SecondLevelDomainForbidden'));
  });
  const [inPath, inHost] = ['localhost/bucket/a/b', 'bucket.localhost/a/b'];
  const endpoint = flags['remote.endpoint'].replace('127.0.0.1', 'localhost');
  const expected = { auto: [inPath, inHost, inHost], host: [inHost, inHost], path: [inPath, inPath] };
  for (const [addressing, requests] of Object.entries(expected)) {
    const store = await open(t, { ...flags, 'remote.endpoint': endpoint, 'remote.addressing': addressing });
    for (const _ of [1, 2]) await (addressing === 'path' ? t.throwsAsync(store.get('a/b')) : store.get('a/b'));
    t.deepEqual(seen.splice(0), requests);
  }
});

test('WebHDFS: an upload succeeds only if a data node has accepted it', async (t) => {
  for (const [status, message] of [
    [201, /sent no redirect/],
    [307, /redirects more than 5 times/],
  ] as const) {
    const host = await serve(t, (_, response) => response.writeHead(status, { location: '/again' }).end());
    const store = await open(t, { 'remote.url': `webhdfs://${host}/data` });
    await t.throwsAsync(store.put('a/b', Buffer.of(1)), { message });
  }
});

for (const kind of ['S3', 'HDFS'])
  test(`${kind}: the escapes in a key do not lead outside the prefix`, async (t) => {
    const listener: RequestListener = ({ url = '' }, response) =>
      response.end(decodeURIComponent(url.replace(/\?.*/, '')));
    const flags =
      kind === 'S3' ? await s3(t, listener) : { 'remote.url': `webhdfs://${await serve(t, listener)}/root` };
    const key = '%2e./%2e.%2f..%2fetc/a=b?c#d';
    t.is(String(await (await open(t, flags)).get(key)), `${kind === 'S3' ? '/bucket' : '/webhdfs/v1/root'}/${key}`);
  });

test('a store that does not answer does not hold up the start, and is reported although no topic uses it', async (t) => {
  const node = await startNode({ engine: 'memory', ...(await s3(t, () => {})), 'remote.timeoutMs': 600_000 });
  t.teardown(node.stop);
  const get = (path: string) => fetch(`http://127.0.0.1:${node.admin.port}${path}`);
  t.is((await get('/health/ready')).status, 200);
  await until('the metric', async () =>
    /^callboard_remote_store_failing_seconds/m.test(await (await get('/metrics')).text()),
  );
});

test('S3: a node warns of the lifecycle rules that can harm its objects, and of no others', async (t) => {
  const expiry = '<Expiration><Days>30</Days></Expiration>';
  const moveTo = (name: string) => `<Transition><Days>0</Days><StorageClass>${name}</StorageClass></Transition>`;
  const filter = (content: string) => `<Filter>${content}</Filter>`;
  const harmful = {
    prefix: filter('<Prefix>data/tier/orders-</Prefix>') + expiry,
    size: filter('<ObjectSizeGreaterThan>131072</ObjectSizeGreaterThan>') + expiry,
    both: filter('<And><Prefix>da</Prefix><ObjectSizeLessThan>9000</ObjectSizeLessThan></And>') + expiry,
    date: '<Prefix>data/archive/</Prefix><Expiration><Date>2040-01-01T00:00:00Z</Date></Expiration>',
    glacier: filter('') + moveTo('STANDARD_IA') + moveTo('GLACIER'),
  };
  const harmless = {
    elsewhere: filter('<Prefix>database/</Prefix>') + expiry,
    tagged: filter('<Tag><Key>a</Key><Value>b</Value></Tag>') + expiry,
    readable: filter('') + moveTo('GLACIER_IR'),
    markers: `${filter('')}<Expiration><ExpiredObjectDeleteMarker>true</ExpiredObjectDeleteMarker></Expiration>`,
    disabled: filter('') + expiry,
  };
  const rules = Object.entries({ ...harmless, ...harmful }).map(
    ([id, content]) =>
      `<Rule><ID>${id}</ID><Status>${id === 'disabled' ? 'Disabled' : 'Enabled'}</Status>${content}</Rule>`,
  );
  const flags = await s3(t, (_, response) =>
    response.end(`<LifecycleConfiguration>${rules.join('')}</LifecycleConfiguration>`),
  );
  const [warned, ending] = [[] as unknown[], new AbortController()];
  t.teardown(() => ending.abort());
  const settings = settingsOf({ ...flags, 'remote.url': 's3://bucket/data' });
  await probeStore({ settings, logger: { warn: ({ rule }) => warned.push(rule) } }, 'lifecycle', ending.signal);
  await until('the warnings', () => warned.length > 0);
  t.deepEqual(warned, Object.keys(harmful));
});

test('S3: the region follows AWS_REGION unless it is set, and a port in the URL is refused', (t) => {
  const region = (flags: Record<string, unknown>, environment = {}) => settingsOf(flags, environment)['remote.region'];
  t.is(region({}), 'us-east-1');
  t.is(region({}, { AWS_REGION: 'eu-west-1', AWS_DEFAULT_REGION: 'other' }), 'eu-west-1');
  t.is(region({ 'remote.region': 'us-east-1' }, { AWS_REGION: 'eu-west-1' }), 'us-east-1');
  t.throws(() => settingsOf({ 'remote.url': 's3://host:9000/bucket' }), { message: /remote.endpoint/ });
});

test('WebHDFS: a new token in the file replaces one that has ended', async (t) => {
  const host = await serve(t, ({ url = '' }, response) => {
    if (url.endsWith('delegation=second')) response.end('content');
    else response.writeHead(403).end('{"RemoteException":{"exception":"InvalidToken","message":"token is expired"}}');
  });
  const file = join(folder(t), 'token');
  writeFileSync(file, 'first\n');
  const store = await open(t, { 'remote.url': `webhdfs://${host}/data`, 'remote.tokenFile': file });
  await t.throwsAsync(store.get('a/b'), { message: /token is expired.*remote.tokenFile/ });
  writeFileSync(file, 'second\n');
  t.is(String(await store.get('a/b')), 'content');
});

test('a folder store keeps its objects from other local users', async (t) => {
  const root = join(folder(t), 'store');
  await (await open(t, { 'remote.url': pathToFileURL(root).href })).put('a/b', Buffer.of(1));
  for (const path of ['', 'a', 'a/b']) t.is(statSync(join(root, path)).mode & 0o027, 0, path);
});

test('a prune deletes the temporary files of backups, unless one may be running', async (t) => {
  const root = folder(t);
  const run = { progress: new RunProgress(), signal: new AbortController().signal };
  const target = await openTarget(root, { environment: {}, closed: run.signal });
  await target.start('1');
  mkdirSync(join(root, 'data'));
  for (const path of [`data/.${'a'.repeat(64)}.1`, 'backups/.1.json', 'data/.foreign'])
    writeFileSync(join(root, `${path}.0123456789ab.tmp`), 'part');
  const leftBy = async (options: object) => {
    await pruneBackups(target, run, { keep: 1, ...options });
    return readdirSync(root, { recursive: true, encoding: 'utf8' }).filter((path) => path.endsWith('.tmp'));
  };
  t.is((await leftBy({})).length, 3);
  t.is((await leftBy({ unfinished: true, dryRun: true })).length, 3);
  t.deepEqual(await leftBy({ unfinished: true }), [join('data', '.foreign.0123456789ab.tmp')]);
});
