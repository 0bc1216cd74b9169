/** Fills a site with a seeded mix of all kinds of state, kills a node, and checks the state. */
import { readFileSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { inspect } from 'node:util';
import type { ExecutionContext } from 'ava';
import { SeededRandom } from '../../../runtime/simulated/random.ts';
import { connect } from '../../../src/client/index.ts';
import { needs } from '../optional.ts';
import { until } from '../until.ts';
import { amqpKinds, BASE, type Kind, mqttKinds, nativeKinds } from './kinds.ts';
import { MEMORY_MIB, type Site, standaloneSite } from './site.ts';

/** MQTT.js shows only the name of a reason code, and the listener closes a refused MQTT connection without one. */
const REFUSAL =
  /memory is full|has memory for|SCHEDULER_FULL|registry is full|Quota exceeded|connection refused|ECONNRESET/;
/** These make room by forgetting, or are too small to fill a node soon. */
const ENDLESS = ['producers', 'transactions', 'topics'];

async function fill(kinds: Record<string, Kind>, random: SeededRandom): Promise<void> {
  const open = new Map(Object.keys(kinds).map((name) => [name, 0.01 + random.next() ** 4]));
  const add = (name: string) =>
    kinds[name]?.add().catch((error) => {
      if (!REFUSAL.test(inspect(error))) throw new Error(`adding ${name} failed: ${inspect(error)}`);
      open.delete(name);
    });
  for (;;) {
    const most = Math.max(...[...open].map(([name, weight]) => (ENDLESS.includes(name) ? 0 : weight)), 0);
    if (most === 0) return;
    await Promise.all([...open].map(([name, weight]) => random.next() < weight / most && add(name)));
  }
}

/** Without the pages of Node's executable, which processes share and the kernel can drop. */
function peakMibOf(pid: number): number {
  const status = readFileSync(`/proc/${pid}/status`, 'utf8');
  const kib = (field: string) => Number(new RegExp(`${field}:\\s*(\\d+)`).exec(status)?.[1]);
  return Math.ceil((kib('VmHWM') - kib('RssFile')) / 1_024);
}

const peakMib = (site: Site) => Math.max(...site.pids().map(peakMibOf));

const STEP_MS_MAX = 180_000;

/** Clients retry many failures for ever. */
async function within(step: string, work: Promise<unknown>): Promise<void> {
  const late = sleep(STEP_MS_MAX, null, { ref: false }).then(() => Promise.reject('no result'));
  await Promise.race([work, late]).catch((error) => Promise.reject(new Error(`${step} failed: ${inspect(error)}`)));
}

export async function run(t: ExecutionContext, site: Site, seed: number): Promise<void> {
  t.teardown(async () => {
    if (!t.passed)
      t.log(
        site
          .log()
          .match(/.*"level":"(warn|error).*/g)
          ?.slice(-20)
          .join('\n'),
      );
    await site.stop();
  });
  const client = await connect({ server: site.server, requestTimeoutMs: 120_000 });
  const impatient = await connect({ server: site.server, requestTimeoutMs: 8_000 });
  for (const one of [client, impatient])
    t.teardown(() => one.close({ signal: AbortSignal.abort() }).catch(() => undefined));
  for (const topic of [BASE, 'jobs', 'later', 'once']) {
    await client.admin().createTopic(topic, { partitions: 1 });
    await client.producer().send({ topic, value: 'first' });
  }
  const kinds = { ...nativeKinds(site, client, impatient), ...(await mqttKinds(site)), ...(await amqpKinds(site)) };
  await fill(kinds, new SeededRandom(seed));
  t.log(
    Object.entries(kinds)
      .map(([name, { added }]) => `${added.length} ${name}`)
      .join(', '),
  );
  const get = async (path: string) => (await fetch(site.adminUrl + path)).text();
  await until(() => /memory is full.*raise the memory setting/.test(site.log()));
  t.regex(await get('/metrics'), /^callboard_heap_refusals_total\{.*\} [1-9]/m);
  await until(() => get('/api/v1/alerts'), { accept: (text) => /memory-full firing: node-\d+\/\w+/.test(text) });
  await Promise.all(Object.entries(kinds).map(([name, kind]) => kind.load && within(`loading ${name}`, kind.load())));
  const peakBefore = peakMib(site);

  await site.crash();
  for (const [name, kind] of Object.entries(kinds)) await within(`checking ${name}`, kind.check());
  t.is(/.*(a shard died|out of heap|crashed).*/.exec(site.log())?.[0], undefined);
  t.log(`at most ${peakBefore} MiB were resident before the kill, and ${peakMib(site)} MiB after it`);
  t.true(Math.max(peakBefore, peakMib(site)) <= MEMORY_MIB);
}

// The first start from a clone also compiles the sources, which takes memory that the plan does not have.
needs('linux').before(async () => {
  const site = await standaloneSite();
  await using client = await connect({ server: site.server });
  const kinds = { ...nativeKinds(site, client, client), ...(await mqttKinds(site)), ...(await amqpKinds(site)) };
  for (const kind of Object.values(kinds)) await kind.add();
  for (const kind of Object.values(kinds)) await kind.load?.();
  await client.close();
  await site.stop();
});
