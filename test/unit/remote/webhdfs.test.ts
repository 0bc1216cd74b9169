/** Lists of name nodes, and failures at exact steps of an upload. The stage `slow` tests a real Hadoop. */
import type { RequestListener } from 'node:http';
import test, { type ExecutionContext } from 'ava';
import fc from 'fast-check';
import { openStore } from '../../../src/object-stores/open.ts';
import { resolveSettings, thisMachine } from '../../../src/settings/config.ts';
import { parseHdfsUrl, remoteRules } from '../../../src/settings/remote.ts';
import { serveHttp } from '../../support/http-servers.ts';
import { seedOf } from '../../support/seeds.ts';

async function open(t: ExecutionContext, ...nameNodes: RequestListener[]) {
  const hosts = await Promise.all(nameNodes.map(async (listener) => (await serveHttp(t, listener)).host));
  const flags = { 'remote.url': `webhdfs://${hosts}/`, 'remote.timeoutMs': 600_000 };
  const closed = new AbortController();
  t.teardown(() => closed.abort());
  return openStore(resolveSettings({ flags, environment: {}, machine: thisMachine() }).settings, closed.signal);
}

const refusing =
  (status: number, exception: string, message = exception): RequestListener =>
  (_, response) =>
    response.writeHead(status).end(JSON.stringify({ RemoteException: { exception, message } }));
const standby = refusing(403, 'StandbyException');
const dead: RequestListener = (_, response) => response.destroy();

/** Renames like HttpFS, which never overwrites. `after` runs between an operation and its response, and may drop that. */
const serving =
  (files: Map<string, string>, after = (_op: string, _path: string): unknown => false): RequestListener =>
  async (request, response) => {
    const { pathname, searchParams: query } = new URL(request.url as string, 'http://localhost');
    const [path, op, to] = [
      pathname.slice('/webhdfs/v1'.length),
      String(query.get('op')),
      String(query.get('destination')),
    ];
    const respond = (body: object) =>
      after(op, path) === 'drop' ? response.destroy() : response.end(JSON.stringify(body));
    if (op === 'CREATE' && !query.has('data')) response.writeHead(307, { location: `${request.url}&data` }).end();
    else if (op === 'CREATE') respond(files.set(path, (await request.toArray()).join('')));
    else if (op === 'DELETE') respond({ boolean: files.delete(path) });
    else if (op === 'RENAME')
      respond({ boolean: files.has(path) && !files.has(to) && files.set(to, String(files.get(path))).delete(path) });
    else if (files.has(path)) response.end(op === 'OPEN' ? files.get(path) : '{"FileStatus":{}}');
    else refusing(404, 'FileNotFoundException')(request, response);
  };

test('a URL lists name nodes, and a malformed list is refused', (t) => {
  const host = fc
    .tuple(fc.constantFrom('nn1.test', '127.0.0.1', '[::1]'), fc.integer({ min: 1, max: 65_535 }))
    .map((parts) => parts.join(':'));
  const property = fc.property(
    fc.array(host, { minLength: 1 }),
    fc.constantFrom(',', ', '),
    fc.string(),
    (hosts, comma, noise) => {
      t.deepEqual(parseHdfsUrl(`swebhdfs://${hosts.join(comma)}/a,b//c d/`), {
        scheme: 'swebhdfs',
        hosts,
        path: '/a,b/c%20d',
      });
      for (const url of [`webhdfs://${noise}`, `webhdfs://${hosts}/${noise}`])
        t.notThrows(() => decodeURIComponent(parseHdfsUrl(url)?.path ?? ''));
    },
  );
  fc.assert(property, { seed: seedOf(1) });
  t.deepEqual(parseHdfsUrl('webhdfs://a'), { scheme: 'webhdfs', hosts: ['a'], path: '' });
  for (const rest of [
    '/p',
    'a:1,/p',
    'a,b:1',
    'a:1,b:99999',
    'a:1;b:1',
    'a:1,u@b:1',
    'a:1/p,webhdfs://b:1/p',
    'a:1,webhdfs://b:1/p',
    'a:1/p,b:1/p',
    'a:1/%',
  ])
    t.is(remoteRules['remote.url'].parse(`webhdfs://${rest}`), undefined, rest);
});

test('requests follow the active name node, past hanging ones and other web servers', async (t) => {
  const active = serving(new Map([['/a/b', 'content']]));
  const bystanders: RequestListener[] = [
    () => {},
    (_, response) => response.end('hello'),
    refusing(404, 'no such page'),
  ];
  const roles = [active, standby];
  const pair = [0, 1].map(
    (index): RequestListener =>
      (request, response) =>
        roles[index]?.(request, response),
  );
  const store = await open(t, ...bystanders, ...pair);
  t.is(String(await store.get('a/b')), 'content');
  for (const fate of [standby, dead, refusing(403, 'SecurityException', 'InvalidToken: StandbyException')]) {
    roles.splice(0, 2, ...roles.map((role) => (role === active ? fate : active)));
    t.is(String(await store.get('a/b')), 'content');
  }
});

test('the lack of an active name node is an outage, and a refused login is not', async (t) => {
  const message = /no name node accepts requests \(127.*StandbyException; 127/;
  for (const [other, kind] of [
    [dead, 'unavailable'],
    [refusing(403, 'InvalidToken'), 'rejected'],
  ] as const)
    t.like(await t.throwsAsync((await open(t, standby, other)).list('a'), { message }), { kind });
});

test('an upload starts over if a response or its temporary file is lost, and leaves only the object', async (t) => {
  for (const fault of ['CREATE', 'RENAME', 'DELETE', 'cleanup']) {
    const files = new Map([['/a/b', 'cont']]);
    let faults = 0;
    const store = await open(
      t,
      serving(files, (op, path) => {
        if (op === 'CREATE' && fault === 'cleanup' && faults++ === 0) files.delete(path);
        return op === fault && faults++ === 0 && 'drop';
      }),
    );
    await store.put('a/b', Buffer.from('content'));
    t.deepEqual([...files], [['/a/b', 'content']], fault);
  }
});

test('an upload that keeps failing leaves the earlier object and nothing else', async (t) => {
  const files = new Map([['/a/b', 'earlier']]);
  const store = await open(
    t,
    serving(files, (op) => op === 'CREATE' && 'drop'),
  );
  await t.throwsAsync(store.put('a/b', Buffer.from('content')));
  t.deepEqual([...files], [['/a/b', 'earlier']]);
});

test("a gateway's 404 is not an empty folder", async (t) => {
  t.like(await t.throwsAsync((await open(t, refusing(404, 'no such page'))).list('a')), { kind: 'rejected' });
});
