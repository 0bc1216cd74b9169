/** Connectors on a node that is restored from a backup, and gives the offsets of lost messages to new ones. */

import { startConnectors } from '../../support/connectors/harness.ts';
import { folderFor } from '../../support/connectors/peers.ts';
import { callboard } from '../../support/node.ts';
import { needs } from '../../support/optional.ts';
import { readTexts } from '../../support/plugins.ts';
import { Postgres } from '../../support/postgres.ts';
import { startReceiver } from '../../support/receiver.ts';

needs('postgres')('no connector takes a new message for one that it wrote before the restore', async (t) => {
  await using server = await Postgres.start();
  await server.query('CREATE TABLE rows (id int)');
  const [receiver, target] = [await startReceiver(t), await folderFor(t)];
  const common = { from: { topic: 'in' }, backoff: '50ms' };
  const connectors = {
    copy: { ...common, to: { topic: 'out' } },
    db: { ...common, to: { postgres: { url: server.url, table: 'rows' } } },
    hook: { ...common, to: { http: { url: receiver.url, format: 'single' } } },
  };
  const start = async () => {
    const started = await startConnectors(t, connectors);
    const address = `${started.node.native.host}:${started.node.native.port}`;
    return {
      ...started,
      async backup(...args: string[]) {
        const { code, stderr } = await callboard(['backup', ...args, target], { server: address });
        t.is(code, 0, stderr);
      },
      async deliver(ids: readonly number[], names: readonly string[]) {
        await started.send(
          'in',
          ids.map((id) => ({ id })),
        );
        for (const name of names) await started.caughtUp(name);
      },
    };
  };
  const stored = async () => (await server.query('SELECT id FROM rows ORDER BY id')).flat();

  const lost = await start();
  await lost.deliver([0, 1], ['copy', 'db', 'hook']);
  await lost.admin.pauseConnector('db');
  await lost.backup('create', '--to');
  await lost.admin.resumeConnector('db');
  await lost.deliver([2, 3], ['db', 'hook']);
  for (const name of Object.keys(connectors)) await lost.admin.pauseConnector(name);

  const { backup, deliver, admin, client, status, caughtUp } = await start();
  // It would otherwise notice the shorter log before new messages arrive.
  await admin.pauseConnector('db');
  await backup('restore', '--from');
  await deliver([4, 5, 6], ['copy', 'hook']);
  t.deepEqual(
    await readTexts(client, 'out', 5),
    [0, 1, 4, 5, 6].map((id) => JSON.stringify({ id })),
  );
  t.is(new Set(receiver.requests.map(({ key }) => key)).size, 7);
  await admin.resumeConnector('db');
  const { problems } = await status('db', ({ problems }) => /restore from a backup/.test(problems.join()));
  t.deepEqual(await stored(), [0, 1, 2, 3]);
  await server.query(/DELETE FROM .* partition = 0/.exec(problems.join())?.[0] as string);
  await caughtUp('db');
  t.deepEqual(await stored(), [0, 1, 2, 3, 4, 5, 6]);
});
