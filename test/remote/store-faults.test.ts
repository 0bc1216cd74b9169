/** Behaviour of real stores that the test servers cannot be made to show: a skewed clock, silence, and tokens that end. */
import { once } from 'node:events';
import { rmSync, statSync, writeFileSync } from 'node:fs';
import { createServer, type RequestListener } from 'node:http';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import test, { type ExecutionContext } from 'ava';
import { openStore } from '../../src/services/remote/stores/open.ts';
import { resolveSettings, thisMachine } from '../../src/settings/config.ts';
import { temporaryFolder } from '../support/object-stores.ts';
import { startNode } from '../support/start.ts';

const settingsOf = (flags: Record<string, unknown>, environment = {}) =>
  resolveSettings({ flags, environment, machine: thisMachine() }).settings;

function open(t: ExecutionContext, flags: Record<string, unknown>) {
  const closed = new AbortController();
  t.teardown(() => closed.abort());
  return openStore(settingsOf(flags), closed.signal);
}

async function serve(t: ExecutionContext, listener: RequestListener): Promise<string> {
  const server = createServer(listener).listen(0, '127.0.0.1');
  t.teardown(() => void server.close().closeAllConnections());
  await once(server, 'listening');
  return `127.0.0.1:${(server.address() as AddressInfo).port}`;
}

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

test('a store that does not answer does not hold up the start for its timeout', async (t) => {
  const node = await startNode({ engine: 'memory', ...(await s3(t, () => {})), 'remote.timeoutMs': 600_000 });
  t.is((await fetch(`http://127.0.0.1:${node.admin.port}/health/ready`).finally(node.stop)).status, 200);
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
