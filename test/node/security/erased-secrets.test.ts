/** With an encryption key, no file holds a plain signing key or a plugin's options. */
import test from 'ava';
import { id } from '../../../src/model/ids.ts';
import { Broker } from '../../../src/plugins/broker.ts';
import { PluginOptions } from '../../../src/plugins/plugin-options.ts';
import { Keyring } from '../../../src/settings/keyring.ts';
import { start } from '../../support/backup/support.ts';
import {
  AUTH,
  addPlugin,
  addSecrets,
  erased,
  filesWith,
  hasOptions,
  NEW,
  OLD,
  SECRET,
} from '../../support/security/erased-secrets.ts';

test('sealed options open only for their own plugin', (t) => {
  const plugins = new PluginOptions(new Broker(id(1), () => Promise.reject()), new Keyring([OLD]));
  const options = { password: SECRET };
  const sealed = plugins.seal('a', options);
  t.deepEqual([sealed.options, plugins.open('a', sealed)], [{}, options]);
  t.throws(() => plugins.open('b', sealed), { message: /altered/ });
});

test.serial('a standalone node erases earlier secrets when it gets a key, and when the key changes', async (t) => {
  let node = await start(t, AUTH);
  const { data } = node;
  const restartWith = async (...keys: string[]): Promise<void> => {
    await node.stop();
    node = await start(t, { ...AUTH, data, 'auth.encryptionKeys': keys });
    await hasOptions(t, node.client);
  };
  await addSecrets(node.client);
  t.not(filesWith(data).length, 0);
  await restartWith(OLD);
  await erased(data);
  await restartWith(NEW, OLD);
  await erased(data, new Keyring([OLD]).keyIds[0]);
  await node.admin.changePlugin('password', 'reload');
  await addPlugin(node.client);
  t.deepEqual(filesWith(data), []);
  await restartWith('none', NEW);
  await restartWith();
});
