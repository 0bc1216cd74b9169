/** The encryption of signing keys in a cluster, and the rotation of its key. */

import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import test from 'ava';
import { connect } from '../../../../src/client/index.ts';
import { apiClient, basic } from '../../../support/http.ts';
import { startCluster } from '../../../support/start.ts';
import { until } from '../../../support/until.ts';

const [OLD, NEW] = ['a'.repeat(32), 'b'.repeat(32)];
const SIGNING_KEY = 'the-signing-key-of-app';
const AUTH = { 'auth.enabled': true, 'admin.password': 'admin-password' };

test('a cluster rotates its key one node at a time, and a node without the key says so', async (t) => {
  const settings = { ...AUTH, 'auth.encryptionKeys': `${OLD},${NEW}` };
  const cluster = await startCluster({ settings });
  t.teardown(() => cluster.stop());
  const status = async (id: number) =>
    (await apiClient(cluster.node(id).adminUrl, basic('admin', 'admin-password')).attempt('GET /topics')).status;
  const restartWith = async (id: number, keys: string, logged: RegExp): Promise<void> => {
    const node = cluster.node(id);
    await node.stop();
    Object.assign(node, { log: '', settings: { ...node.settings, 'auth.encryptionKeys': keys } });
    await node.start();
    await until(`node ${id} logs ${logged}`, () => logged.test(node.log));
  };
  await until('the first administrator exists', async () => (await status(1)) === 200);
  await restartWith(1, `${NEW},${OLD}`, /"rewritten":1.*use the first of the encryption keys/);
  for (const id of [1, 2]) await until(`node ${id} serves logins`, async () => (await status(id)) === 200);
  await restartWith(3, OLD, /logins are unavailable/);
  t.is(await status(3), 503);
  t.regex(await (await fetch(`${cluster.node(3).adminUrl}/health/ready`)).text(), /lacks the key/);
});

test('once a cluster encrypts, the metadata log of no node holds a plain signing key', async (t) => {
  const settings = { ...AUTH, 'auth.encryptionKeys': `none,${NEW}` };
  const cluster = await startCluster({ settings });
  t.teardown(() => cluster.stop());
  const node = cluster.node(1);
  const api = apiClient(node.adminUrl, basic('admin', 'admin-password'));
  await until('the first administrator exists', async () => (await api.attempt('GET /topics')).status === 200);
  await until('the node reports plain secrets', () => node.log.includes('stored secrets are not encrypted'));
  t.notRegex(node.log, /all stored secrets use/);
  const client = await connect({ server: cluster.servers[0] as string, user: 'admin', password: 'admin-password' });
  await client.access().addUser('app', { signingKey: SIGNING_KEY });
  await client.close();
  const logsWith = (text: string): number =>
    cluster.nodes.filter((one) => readFileSync(join(one.settings.data as string, 'metadata.log')).includes(text))
      .length;
  await until('all logs hold the plain key', () => logsWith(SIGNING_KEY) === 3);

  await cluster.node(3).stop();
  await node.stop();
  for (const one of [node, cluster.node(3)])
    Object.assign(one, { settings: { ...one.settings, 'auth.encryptionKeys': NEW } });
  await node.start();
  await until('only the stopped node holds it', () => logsWith(SIGNING_KEY) === 1);
  await cluster.node(3).start();
  await until('the third node has compacted its log', () => logsWith(SIGNING_KEY) === 0);
  t.is(logsWith('user/app'), 3);
});
