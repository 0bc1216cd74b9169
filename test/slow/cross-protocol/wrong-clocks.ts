/**
 * `npm run chaos:clocks`: five protocols and jobs go on while each node in turn runs under `faketime`, a day ahead and a day behind.
 *
 * The run checks the messages and the clients' recovery. It also fails if an AMQP message or an MQTT session expires
 * early, or if a job runs early or twice.
 */
import { execFileSync } from 'node:child_process';
import { setTimeout as sleep } from 'node:timers/promises';
import { connect as connectAmqp } from 'amqplib';
import { connect as connectMqtt } from 'mqtt';
import { connect } from '../../../src/client/index.ts';
import { leadershipsReturned } from '../../../src/testing/chaos/rolling-restart.ts';
import type { TestNode } from '../../../src/testing/test-node.ts';
import { startSecureCluster } from '../../support/cross-protocol/cluster.ts';
import { Load } from '../../support/cross-protocol/load.ts';
import { PASSWORD } from '../../support/secure-node.ts';
import { until } from '../../support/until.ts';

const RATE = 20;
/** Enough for every node to lead some. */
const EXPIRING = 6;
const LIFETIME_SECONDS = 3_600;
const LOGIN = { user: 'admin', password: PASSWORD };

const library = execFileSync('faketime', ['-m', '-f', '+0', 'printenv', 'LD_PRELOAD'], { encoding: 'utf8' }).trim();
const { cluster, admin } = await startSecureCluster();
for (const signal of ['SIGINT', 'SIGTERM']) process.once(signal, () => void exit(['interrupted']));
process.once('uncaughtException', (error) => void exit([String(error.stack)]));
const indexes = [...Array(EXPIRING).keys()];

async function restart(node: TestNode, offset: string | null): Promise<void> {
  await node.stop();
  const faked = { LD_PRELOAD: library, FAKETIME: offset, FAKETIME_DONT_FAKE_MONOTONIC: '1' };
  if (offset !== null) Object.assign(process.env, faked);
  const started = node.start();
  for (const name of Object.keys(faked)) delete process.env[name];
  await started;
  await node.inSync();
  await leadershipsReturned(admin, undefined);
}

const openSession = (node: TestNode, index: number) =>
  new Promise<boolean>((resolve, reject) => {
    const options = {
      protocolVersion: 5,
      username: LOGIN.user,
      password: PASSWORD,
      clientId: `offline-${index}`,
      clean: false,
    } as const;
    const properties = { sessionExpiryInterval: LIFETIME_SECONDS };
    const client = connectMqtt(`mqtts://127.0.0.1:${node.settings['mqtt.port']}`, { ...options, properties });
    client.on('error', reject).on('connect', ({ sessionPresent }) => client.end(() => resolve(sessionPresent)));
  });

/** Adds a message to each AMQP queue with a time to live, and returns how many they hold. */
async function addExpiring(node: TestNode): Promise<number> {
  const connection = await connectAmqp(`amqps://admin:${PASSWORD}@127.0.0.1:${node.settings['amqp.port']}`);
  const channel = await connection.createConfirmChannel();
  let count = 0;
  for (const queue of indexes.map((index) => `expiring-${index}`)) {
    await channel.assertQueue(queue, { messageTtl: 1_000 * LIFETIME_SECONDS });
    channel.sendToQueue(queue, Buffer.from('x'), { persistent: true });
    await channel.waitForConfirms();
    count += (await channel.checkQueue(queue)).messageCount;
  }
  await connection.close();
  return count;
}

async function run(): Promise<string[]> {
  const load = new Load(cluster.nodes);
  await load.start(RATE);
  const failures = await load.progress();
  const client = await connect({ servers: cluster.servers, tls: {}, ...LOGIN });
  const jobs = client.jobs('clock-jobs');
  const runs = new Map<string, number>();
  const worker = jobs.work(async ({ id }) => {
    runs.set(id, (runs.get(id) ?? 0) + 1);
    await sleep(500);
  });
  worker.catch((error) => failures.push(`the worker failed: ${error}`));
  await jobs.add('late', {}, { id: 'late', delayMs: 1_000 * LIFETIME_SECONDS });
  let expiring = await addExpiring(cluster.node(1));
  for (const index of indexes) await openSession(cluster.node(1), index);

  for (const node of cluster.nodes) {
    for (const [offset, seconds] of [
      ['+1d', 86_400],
      ['-1d', -86_400],
    ] as const) {
      console.log(`${new Date().toISOString()} node ${node.id} runs at ${offset}`);
      await restart(node, offset);
      failures.push(...(await load.progress()));
      const check = (holds: boolean, problem: string) =>
        holds || failures.push(`node ${node.id} at ${offset}: ${problem}`);
      const skew = Number([...node.log.matchAll(/"aheadSeconds":([-\d.]+)/g)].at(-1)?.[1]);
      check(Math.abs(skew - seconds) < 5, `it has logged a skew of ${skew} s`);
      expiring += EXPIRING;
      const left = await addExpiring(node);
      check(left === expiring, `${left} of ${expiring} AMQP messages are left`);
      for (const index of indexes) check(await openSession(node, index), `session ${index} has expired`);
      const id = `${node.id}${offset}`;
      const addedAt = performance.now();
      await jobs.add('soon', {}, { id, delayMs: 2_000 });
      await until(`job ${id}`, () => runs.has(id));
      check(performance.now() - addedAt >= 1_900, 'a delayed job ran early');
      await jobs.result(id);
    }
    await restart(node, null);
  }
  for (const [id, count] of runs) if (count > 1 || id === 'late') failures.push(`job ${id} ran ${count} times`);
  return [...failures, ...(await load.finish(admin))];
}

/** Does not close the clients, since a stalled one may never finish closing. */
async function exit(failures: readonly string[]): Promise<never> {
  console.log(failures.length === 0 ? 'PASSED' : 'FAILED');
  for (const failure of failures) console.log(`  ${failure}`);
  await cluster.stop();
  process.exit(failures.length === 0 ? 0 : 1);
}

await exit(await run().catch((error: Error) => [String(error.stack)]));
