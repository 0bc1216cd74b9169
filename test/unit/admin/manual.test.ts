/** How the manual is served while it is built, when it cannot be built, and across an upgrade. */
import { mkdirSync, mkdtempSync, readFileSync, rmSync, utimesSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import test, { type ExecutionContext } from 'ava';
import { fastify } from 'fastify';
import { Manual } from '../../../src/admin/manual.ts';
import { until } from '../../support/until.ts';

/** `builder` is the code of the child process. It runs in `work`, where site/ is the folder that is served. */
function serve(t: ExecutionContext, { page, builder }: { page?: string; builder?: string }) {
  const work = mkdtempSync(join(tmpdir(), 'callboard-manual-'));
  const folder = join(work, 'site');
  if (page !== undefined) {
    mkdirSync(folder);
    writeFileSync(join(folder, 'index.html'), page);
    utimesSync(join(folder, 'index.html'), 1, 1);
  }
  const script = join(work, 'builder.mjs');
  writeFileSync(script, `import fs from 'node:fs'; process.chdir(import.meta.dirname); ${builder}`);
  const stopping = new AbortController();
  t.teardown(() => {
    stopping.abort();
    rmSync(work, { recursive: true });
  });
  const logged: string[] = [];
  const source = builder === undefined ? { folder } : { folder, builder: pathToFileURL(script) };
  const manual = new Manual(stopping.signal, (reason) => logged.push(reason), source);
  const app = fastify().get<{ Params: { '*': string } }>('/docs/*', ({ params }, reply) =>
    manual.serve(params['*'], reply),
  );
  const get = (url = '/docs/', headers = {}) => app.inject({ url, headers });
  const afterBuild = () => until(() => get(), { accept: ({ body }) => !body.includes('being built') });
  return { work, logged, stopping, get, afterBuild };
}

test('a cached page is kept until its content changes, even if its size and date do not', async (t) => {
  const { headers } = await serve(t, { page: 'release 1' }).get();
  t.is(headers['cache-control'], 'no-cache');
  const cached = { 'if-none-match': headers.etag };
  t.like(await serve(t, { page: 'release 1' }).get('/docs/', cached), { statusCode: 304, body: '' });
  t.like(await serve(t, { page: 'release 2' }).get('/docs/', cached), { statusCode: 200, body: 'release 2' });
});

test('requests during the only build get a page that reloads itself', async (t) => {
  const builder = `fs.appendFileSync('runs', 'x');
    setInterval(() => {
      if (!fs.existsSync('go')) return;
      fs.mkdirSync('site', { recursive: true });
      fs.writeFileSync('site/index.html', 'built');
      process.send({});
    }, 50);`;
  const { work, get, afterBuild } = serve(t, { builder });
  const [index, page] = await Promise.all([get(), get('/docs/guides/jobs.html')]);
  t.is(index.statusCode, 503);
  t.regex(page.body, /being built.*src="\.\.\/reload\.js"/s);
  t.regex((await get('/docs/reload.js')).body, /location\.reload/);
  writeFileSync(join(work, 'go'), '');
  t.is((await afterBuild()).body, 'built');
  t.is(readFileSync(join(work, 'runs'), 'utf8'), 'x');
});

for (const [cause, builder, advice] of [
  ['its tools are absent', "process.send({ failure: '/private', code: 'ERR_MODULE_NOT_FOUND' })", /npm ci/],
  ['its folder is read-only', "process.send({ failure: '/private', code: 'EROFS' })", /may not write/],
  ['its process ends', 'process.exit(3)', /the node's log/],
] as const)
  test(`a build that fails because ${cause} is explained and logged once`, async (t) => {
    const { logged, get, afterBuild } = serve(t, { builder });
    const { statusCode, body } = await afterBuild();
    t.is(statusCode, 503);
    t.regex(body, advice);
    t.notRegex(body, /private/);
    t.is((await get()).body, body);
    t.is(logged.length, 1);
  });

test('stopping the node ends the build', async (t) => {
  const { logged, stopping, afterBuild } = serve(t, { builder: 'setInterval(() => {}, 1000)' });
  stopping.abort();
  t.is((await afterBuild()).statusCode, 503);
  t.deepEqual(logged, []);
});

test('a package without the site says so', async (t) => {
  t.regex((await serve(t, {}).get()).body, /packed without it/);
});
