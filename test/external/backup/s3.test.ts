/** `callboard backup` with SeaweedFS as its S3 store. */

import { backup, contentsOf, messages, start } from '../../support/backup/support.ts';
import { startSeaweed } from '../../support/object-stores.ts';
import { needs } from '../../support/optional.ts';

needs('weed').serial('a backup goes to S3 and comes back', async (t) => {
  const s3 = await startSeaweed();
  t.teardown(s3.stop);
  const [source, restored] = [await start(t), await start(t)];
  const { 'remote.accessKey': key, 'remote.secretKey': secret, 'remote.endpoint': endpoint } = s3.settings;
  const run = (server: string, ...args: string[]) =>
    backup([...args, s3.settings['remote.url'], '--endpoint', endpoint], {
      CALLBOARD_SERVER: server,
      CALLBOARD_REMOTE_ACCESS_KEY: key,
      CALLBOARD_REMOTE_SECRET_KEY: secret,
    });
  for (const basedOn of [/null/, /Z-/]) {
    await source.producer.sendBatch(messages('orders', 100));
    t.regex(String((await run(source.server, 'create', '--to')).json.basedOn), basedOn);
  }
  t.like((await run('', 'prune', '--keep', '1', '--from')).json, { removed: { length: 1 }, notes: { length: 0 } });
  t.is((await run('', 'verify', '--from')).code, 0);
  t.is((await run(restored.server, 'restore', '--from')).code, 0);
  t.deepEqual(await contentsOf(restored.client, 'orders'), await contentsOf(source.client, 'orders'));
});
