/**
 * Three nodes of the previous release are upgraded one at a time, with one step back. The tests share the cluster, and
 * run in the order of the upgrade.
 */
import type { ExecutionContext } from 'ava';
import { type Client, connect } from '../../../src/client/index.ts';
import { restartInTurn } from '../../../src/testing/chaos/rolling-restart.ts';
import { checkOut, connectOf, PREVIOUS_RELEASE } from '../../support/check-out.ts';
import { recordingLogger } from '../../support/client/embedded.ts';
import { leaveUnfinishedWork } from '../../support/compatibility/actor-work.ts';
import { METERS } from '../../support/compatibility/all-features/releases.ts';
import { useClients } from '../../support/compatibility/client-calls.ts';
import { formatOf } from '../../support/compatibility/fixtures.ts';
import { startNativeLoad } from '../../support/compatibility/native-load.ts';
import { type SecureCluster, startSecureCluster } from '../../support/cross-protocol/cluster.ts';
import { Load } from '../../support/cross-protocol/load.ts';
import { sized } from '../../support/long.ts';
import { needs } from '../../support/optional.ts';
import { PASSWORD } from '../../support/secure-node.ts';
import { until } from '../../support/until.ts';

const test = needs('posix', 'history');

type Release = 'old' | 'new';
/** Each message is delivered to 15 clients. */
const MESSAGES_PER_SECOND = sized(6, 20);
const CLIENT_TIMEOUT_MS = 10_000;

let secure: SecureCluster;
test.before(async () => {
  secure = await startSecureCluster({ plugins: METERS, 'plugin.deadlineMs': 60_000 }, checkOut(PREVIOUS_RELEASE));
});
test.after.always(() => secure?.stop());
test.afterEach.always((t) => {
  for (const { log } of secure.cluster.nodes) t.is(log.match(/.*("level":"(error|fatal)"|crashed).*/g), null);
});

const formats = (): number[] => secure.cluster.nodes.map(({ settings }) => formatOf(settings.data as string));

async function open(t: ExecutionContext, release: Release, servers = secure.cluster.servers): Promise<Client> {
  const connectTo = release === 'old' ? await connectOf(checkOut(PREVIOUS_RELEASE)) : connect;
  const login = { tls: {}, user: 'admin', password: PASSWORD };
  const client = await connectTo({ servers, ...login, connectTimeoutMs: 60_000, logger: recordingLogger() });
  t.teardown(() => client.close({ signal: AbortSignal.abort() }));
  return client;
}

/** An old controller or scheduler would ignore these conditions. */
async function refusesConditions(t: ExecutionContext, client: Client): Promise<void> {
  const refusal = { code: 'INVALID_REQUEST', message: /upgrade all nodes first/ };
  const admin = client.admin();
  await admin.createTopic('conditional');
  t.is((await admin.describeTopic('conditional')).version, undefined);
  await t.throwsAsync(admin.deleteTopic('conditional', { ifVersion: '1' }), refusal);
  const changes = [{ key: 'topics.batchBytesMax', value: '2MiB' }];
  await t.throwsAsync(client.call({ call: 'alterSettings', changes, ifVersion: '1' }), refusal);
  const message = { topic: 'conditional', value: 'tick' };
  await t.throwsAsync(client.schedule(message, { cron: '@daily', ifVersion: 'none' }), refusal);
}

test.serial('the new client works with old nodes', async (t) => {
  const client = await open(t, 'new');
  await useClients(t, 'before', client, client);
});

test.serial('a roll under load of all five protocols, jobs and keyed actors loses nothing', async (t) => {
  t.timeout(600_000);
  const { cluster, admin } = secure;
  const load = new Load(cluster.nodes, { timeoutMs: CLIENT_TIMEOUT_MS });
  t.teardown(() => load.close());
  await load.start(MESSAGES_PER_SECOND);
  const oldClient = await open(t, 'old');
  const finishWork = await leaveUnfinishedWork(t, oldClient);
  const finishNativeLoad = startNativeLoad(oldClient);
  t.deepEqual(await load.progress(), []);

  const install = async (id: number, release: Release): Promise<void> => {
    cluster.node(id).checkout = release === 'old' ? checkOut(PREVIOUS_RELEASE) : undefined;
    await restartInTurn(cluster, id);
    t.deepEqual(await load.progress(), [], `after node ${id} has got the ${release} release`);
  };
  await install(1, 'new');
  await install(2, 'new');
  const [oldAtNew, newAtOld] = [
    await open(t, 'old', [cluster.node(1).server]),
    await open(t, 'new', [cluster.node(3).server]),
  ];
  await useClients(t, 'mixed', newAtOld, oldAtNew);
  const client = await open(t, 'new', [cluster.node(1).server]);
  await refusesConditions(t, client);
  await Promise.all([client.close(), oldAtNew.close(), newAtOld.close()]);
  t.deepEqual(formats(), [10, 10, 10]);
  await install(1, 'old');
  await install(1, 'new');
  await install(3, 'new');

  t.deepEqual(await load.finish(admin), []);
  await until('all folders to have format 11', formats, { accept: (all) => all.every((format) => format === 11) });
  await finishWork(admin);
  await t.notThrowsAsync(finishNativeLoad);
});

test.serial('the old client works with new nodes', async (t) => {
  const client = await open(t, 'old');
  await useClients(t, 'after', client, client);
});

test.serial(
  'once plugins use format 11, the old release neither opens a folder nor joins with an empty one',
  async (t) => {
    const node = secure.cluster.node(3);
    await node.stop();
    node.checkout = checkOut(PREVIOUS_RELEASE);
    await t.throwsAsync(node.start(), { message: /is in format 11; this version reads formats up to 10/ });

    await node.wipe();
    node.log = '';
    await node.start();
    await until(() => node.log.includes('the cluster uses data format 11; upgrade node 3'));
    t.false((await fetch(`${node.adminUrl}/health/ready`)).ok);
  },
);
