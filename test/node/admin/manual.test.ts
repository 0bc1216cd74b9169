/** A node that requires logins serves the manual without one. */
import { once } from 'node:events';
import { type IncomingMessage, request } from 'node:http';
import { buffer } from 'node:stream/consumers';
import { gunzipSync } from 'node:zlib';
import test from 'ava';
import { readSite } from '../../support/docs/site.ts';
import { startNode } from '../../support/start.ts';
import { until } from '../../support/until.ts';

const node = await startNode({ 'auth.enabled': true, 'admin.password': 'a-test-password' });
test.after.always(() => node.stop());

/** Unlike fetch, this sends the path as it is. */
async function get(path: string, headers = {}, method = 'GET') {
  const sent = request({ host: '127.0.0.1', port: node.admin.port, path, method, headers }).end();
  const [response] = (await once(sent, 'response')) as [IncomingMessage];
  return { status: response.statusCode, headers: response.headers, body: await buffer(response) };
}

test.before(() => until(() => get('/docs/'), { accept: ({ body }) => !body.includes('is being built</h1>') }));

test("pages are served under the portal's policy, compressed if the client accepts that", async (t) => {
  const { status, headers, body } = await get('/docs/guides/jobs.html?from=alert');
  t.is(status, 200);
  t.is(String(body), readSite('guides/jobs.html'));
  t.is(headers['content-security-policy'], (await get('/api/v1/login')).headers['content-security-policy']);
  t.deepEqual(gunzipSync((await get('/docs/guides/jobs.html', { 'accept-encoding': 'gzip' })).body), body);
  const head = await get('/docs/guides/jobs.html', {}, 'HEAD');
  t.like(head, { status, headers: { 'content-length': String(body.length), etag: headers.etag }, body: { length: 0 } });
  t.is(String((await get('/docs/reference/api/')).body), readSite('reference/api/index.html'));
});

test('the path of a source file leads to its page, also behind a prefix', async (t) => {
  for (const [path, page] of Object.entries({
    '/docs': '/docs/',
    '/docs/README.md': '/docs/',
    '/docs/guides/jobs.md': '/docs/guides/jobs.html',
    '/docs/guides/jobs': '/docs/guides/jobs.html',
    '/docs/guides/jobs/': '/docs/guides/jobs.html',
    '/docs/CHANGELOG.md': '/docs/CHANGELOG.html',
    '/docs/reference/api': '/docs/reference/api/',
    '/docs/reference/api/README.md': '/docs/reference/api/',
    '/docs/examples/plugins/route.ts': '/docs/examples/plugins/route.ts.html',
  })) {
    const { status, headers } = await get(path);
    t.is(status, 302, path);
    t.is(new URL(headers.location ?? '', `http://proxy.invalid/mq${path}`).href, `http://proxy.invalid/mq${page}`);
  }
});

test('a missing page links to the index', async (t) => {
  const { status, body } = await get('/docs/guides/%3Cb%3Enone.html');
  t.is(status, 404);
  t.regex(String(body), /<a href="\.\.\/">/);
  t.notRegex(String(body), /none/);
});

test('no path leaves the site', async (t) => {
  const outside = [
    '../../build.js',
    '..%2F..%2Fbuild.js',
    '%2e%2e/%2e%2e/build.js',
    '..%5C..%5Cbuild.js',
    '%252e%252e/build.js',
  ];
  for (const path of [
    ...outside,
    'index.html%00',
    '%c0%ae%c0%ae/build.js',
    '%',
    'build.txt',
    'assets',
    'a'.repeat(5_000),
  ])
    t.true([400, 404].includes((await get(`/docs/${path}`)).status ?? 0), path);
  t.is((await get('/docs/', {}, 'POST')).status, 404);
});

test('another site may link to the manual, but not to the API', async (t) => {
  const headers = { 'sec-fetch-site': 'cross-site' };
  t.is((await get('/docs/', headers)).status, 200);
  t.is((await get('/docs/guides/jobs.html', headers)).status, 200);
  t.is((await get('/api/v1/login', headers)).status, 403);
});
