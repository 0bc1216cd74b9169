/** What each app has used: what counts, who sees it, and that it outlasts a restart. */

import { randomBytes } from 'node:crypto';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import test from 'ava';
import type { AppTotal } from '../../../src/model/activity/app-report.ts';
import { appNode } from '../../support/apps/node.ts';
import { type ApiClient, basic } from '../../support/http.ts';
import { ignore } from '../../support/stock-clients/client.ts';
import { until } from '../../support/until.ts';

const store = mkdtempSync(join(tmpdir(), 'callboard-totals-'));
const settings = { shards: 2, 'remote.url': pathToFileURL(store).href, 'remote.intervalMs': 100 };
let site = await appNode(undefined, settings);
const shop = await site.create('shop');

test.after.always(async () => {
  await site.stop();
  rmSync(store, { recursive: true });
});

const rowsOf = async (http: ApiClient, query = ''): Promise<AppTotal[]> =>
  (await http(`GET /app-usage?${query}`)).items;

/** Adds up the months, because one may end during the test. */
async function sumOf(app: string, field: Exclude<keyof AppTotal, 'period' | 'app' | 'deleted'>): Promise<number> {
  const counts = (await rowsOf(site.admin.http)).filter((row) => row.app === app).map((row) => row[field]);
  return field === 'storedBytes' ? Math.max(0, ...counts) : counts.reduce((sum, count) => sum + count, 0);
}

test.serial('the stored bytes include the tier and archives, and replies and archive reads count', async (t) => {
  const value = randomBytes(50_000).toString('hex');
  const [tiers, archives] = [await site.create('tiers'), await site.create('archives')];
  await tiers.http('POST /topics', { name: 'tiers.t', settings: { tiered: true } });
  await archives.http('POST /topics', { name: 'archives.t', settings: { archive: true } });
  await tiers.http.send('tiers.t', [value]);
  await archives.http.send('archives.t', [value]);
  await until(async () => (await archives.http.attempt('GET /archives/archives.t/messages')).body.items?.length === 1);

  await tiers.http('POST /topics', { name: 'tiers.asks' });
  const stop = new AbortController();
  const options = { queue: 'tiers.answers', topics: ['tiers.asks'], from: 'earliest', signal: stop.signal } as const;
  const responding = tiers.client.respond(options, () => 'pong');
  await tiers.client.request({ topic: 'tiers.asks', value: 'ping' });
  stop.abort();
  await responding;

  for (const app of ['tiers', 'archives']) {
    const local: number = (await site.admin.http(`GET /apps/${app}`)).usage.storedBytes;
    await until(() => sumOf(app, 'storedBytes'), { accept: (bytes) => bytes > local + 40_000 });
  }
  await until(async () => (await sumOf('archives', 'messagesOut')) > 0 && (await sumOf('tiers', 'messagesOut')) >= 2);
  t.deepEqual([await sumOf('archives', 'messagesOut'), await sumOf('archives', 'bytesOut')], [1, value.length]);
  t.deepEqual([await sumOf('tiers', 'messagesIn'), await sumOf('tiers', 'messagesOut')], [3, 2]);
});

test.serial('a stop loses no message that is acknowledged while the node shuts down', async (t) => {
  const wire = await shop.mqtt();
  await wire.publish('shop/a', 'ten bytes.', { qos: 1 });
  let sent = 1;
  const sending = (async () => {
    for (;;) if ((await wire.publish('shop/a', 'ten bytes.', { qos: 1 })) < 0x80) sent++;
  })();
  sending.catch(ignore);
  await until(() => sent > 20);
  await site.node.stop();
  await site.halt();
  site = await appNode(site.data, settings);
  const counted = await until(() => sumOf('shop', 'messagesIn'), { accept: (count) => count >= sent });
  // The acknowledgement of the last message may not have arrived.
  t.true(counted <= sent + 1, `${counted} counted, ${sent} sent`);
  t.is(await sumOf('shop', 'bytesIn'), 10 * counted);
});

test.serial('the command and the route give the same CSV, and refuse bad periods', async (t) => {
  const { admin, run, node } = site;
  const url = `http://127.0.0.1:${node.admin.port}/api/v1/app-usage?format=csv&by=day&app=archives`;
  const response = await fetch(url, { headers: basic('admin', admin.password) });
  t.is(response.headers.get('content-type'), 'text/csv; charset=utf-8');
  const csv = await response.text();
  t.regex(csv, /^period,app,deleted,messagesIn,.*\r\n\d{4}-\d\d-\d\d,archives,false,1,/);
  t.deepEqual(await run('app usage archives --by day --csv'), { code: 0, text: csv });
  t.regex((await run('app usage')).text, /^PERIOD +APP.*archives.*shop.*tiers/s);
  t.regex((await run('app usage --to 2020-01')).text, /No usage/);
  for (const flags of ['--by week', '--from 2027-13', '--to yesterday', '--from 2027-02 --to 2027-01', 'none'])
    t.not((await run(`app usage ${flags}`)).code, 0, flags);
});

test.serial('an app sees only its own totals, and not those of a deleted app that had its name', async (t) => {
  const { http } = await site.logIn('shop', shop.password);
  t.deepEqual([...new Set((await rowsOf(http)).map(({ app }) => app))], ['shop']);
  const [existing, absent] = [
    await http.attempt('GET /app-usage?app=tiers'),
    await http.attempt('GET /app-usage?app=none'),
  ];
  t.deepEqual([existing.status, existing.body], [403, absent.body]);

  const before = await sumOf('shop', 'messagesIn');
  await site.admin.http('DELETE /apps/shop?data=true');
  const successor = await site.create('shop');
  await successor.http('POST /topics', { name: 'shop.t' });
  await successor.http.send('shop.t', ['one']);
  const own = await until(() => rowsOf(successor.http), { accept: (rows) => rows.some((row) => row.messagesIn > 0) });
  t.like(own.at(-1), { deleted: false, messagesIn: 1 });
  t.false(own.some(({ deleted }) => deleted));
  t.is(await sumOf('shop', 'messagesIn'), before + 1);
});
