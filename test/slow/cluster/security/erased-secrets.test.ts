/** With an encryption key, neither a backup nor a grown cluster holds a plain signing key or a plugin's options. */
import test from 'ava';
import { connect } from '../../../../src/client/index.ts';
import { start, temporaryFolder } from '../../../support/backup/support.ts';
import { TestNode } from '../../../support/node.ts';
import {
  AUTH,
  addPlugin,
  addSecrets,
  erased,
  filesWith,
  hasOptions,
  LOGIN,
  NEW,
  OLD,
  PLUGINS,
} from '../../../support/security/erased-secrets.ts';
import { shardsOr } from '../../../support/shards.ts';
import { startCluster } from '../../../support/start.ts';
import { until } from '../../../support/until.ts';

test.serial('a backup holds options as they are stored, and a restore needs their key', async (t) => {
  const [plainBackup, sealedBackup] = [temporaryFolder(t), temporaryFolder(t)];
  const plain = await start(t, PLUGINS);
  await addPlugin(plain.client);
  await plain.run('create', '--to', plainBackup);
  const sealed = await start(t, { ...PLUGINS, 'auth.encryptionKeys': OLD });
  t.is((await sealed.run('restore', '--from', plainBackup)).code, 0);
  await until('the options are encrypted', () => filesWith(sealed.data, 'sealedOptions').length > 0);
  await sealed.run('create', '--to', sealedBackup);
  t.deepEqual([filesWith(plainBackup).length, filesWith(sealedBackup).length], [1, 0]);

  const rotated = await start(t, { ...PLUGINS, 'auth.encryptionKeys': [NEW, OLD] });
  t.is((await rotated.run('restore', '--from', sealedBackup)).code, 0);
  await hasOptions(t, rotated.client);

  const other = await start(t, { ...PLUGINS, 'auth.encryptionKeys': NEW });
  t.regex((await other.run('restore', '--from', sealedBackup)).error, /plugin password: its options are encrypted/);
  t.is((await other.run('restore', '--from', sealedBackup, '--ignore-mirror-keys')).code, 0);
  await other.stop();
  const { admin, client } = await start(t, { ...PLUGINS, 'auth.encryptionKeys': NEW, data: other.data });
  await until(async () => (await admin.listPlugins())[0]?.lastError.includes('add that key'));
  await addPlugin(client);
  await hasOptions(t, client);
});

test.serial('a cluster erases the secrets of the killed standalone node from which it grew', async (t) => {
  const flags = ['--auth-enabled', '--admin-password', LOGIN.password, '--plugin-folder', PLUGINS['plugin.folder']];
  const standalone = await TestNode.start({ shards: shardsOr(2), flags });
  t.teardown(() => standalone.dispose());
  const before = await connect({ server: standalone.server, ...LOGIN });
  await addSecrets(before).finally(() => before.close());
  await standalone.kill();
  const settings = { ...AUTH, 'auth.encryptionKeys': NEW };
  const cluster = await startCluster({
    settings: (id) => ({ ...settings, ...(id === 1 && { data: standalone.data }) }),
  });
  t.teardown(() => cluster.stop());
  for (const node of cluster.nodes) await erased(node.settings.data as string);
  await cluster.node(1).kill();
  await cluster.node(1).start();
  const client = await connect({ servers: cluster.servers, ...LOGIN });
  t.teardown(() => client.close());
  await hasOptions(t, client);
  t.deepEqual(filesWith(standalone.data), []);
});
