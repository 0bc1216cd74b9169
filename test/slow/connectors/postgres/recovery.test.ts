/** The connector continues in another cluster: one that is restored from a backup, or a promoted mirror. */

import { startConnectors } from '../../../support/connectors/harness.ts';
import { folderFor } from '../../../support/connectors/peers.ts';
import { server, start } from '../../../support/connectors/postgres/fixture.ts';
import { callboard } from '../../../support/node.ts';
import { needs } from '../../../support/optional.ts';
import { read } from '../../../support/plugins.ts';
import { until } from '../../../support/until.ts';

const long = needs('postgres').serial;
const stored = async (table: string) => (await server.query(`SELECT id FROM ${table} ORDER BY id`)).join('');

long('no record of a restored topic is skipped when compaction has removed the marked message', async (t) => {
  await server.query('CREATE TABLE latest (id text PRIMARY KEY); CREATE TABLE history (id text)');
  const target = await folderFor(t);
  const connectorTo = (table: string, options = {}) => ({
    from: { topic: 'in' },
    to: { postgres: { url: server.url, table, ...options } },
  });
  const connectors = { latest: connectorTo('latest', { upsert: 'id' }), history: connectorTo('history') };
  const both = (action: (name: string) => Promise<unknown>) => Promise.all(Object.keys(connectors).map(action));
  const startSite = async () => {
    const site = await startConnectors(t, connectors);
    const address = `${site.node.native.host}:${site.node.native.port}`;
    return {
      ...site,
      pause: () => both((name) => site.admin.pauseConnector(name)),
      resume: () => both((name) => site.admin.resumeConnector(name)),
      put: (ids: string) =>
        site.producer.sendBatch([...ids].map((id) => ({ topic: 'in', key: id, value: JSON.stringify({ id }) }))),
      backup: async (...args: string[]) =>
        t.like(await callboard(['backup', ...args, target], { server: address }), { code: 0 }),
    };
  };
  const lost = await startSite();
  await lost.admin.createTopic('in', {
    settings: { engine: 'local', cleanup: 'compact', segmentMs: 1_000, dirtyRatioMin: 0 },
  });
  await lost.put('a');
  await both(lost.caughtUp);
  await lost.pause();
  await lost.backup('create', '--to');
  await lost.put('bc');
  await lost.resume();
  await both(lost.caughtUp);
  await lost.pause();

  const restored = await startSite();
  await restored.pause();
  await restored.backup('restore', '--from');
  await restored.put('xyy');
  await until('compaction', async () => (await read(restored.client, 'in', 3))[2]?.offset === 3);
  await restored.resume();
  await restored.caughtUp('latest');
  t.is(await stored('latest'), 'abcxy');
  await restored.status('history', ({ problems }) => /restore from a backup/.test(problems.join()));
  t.is(await stored('history'), 'abc');
});

long('a promoted mirror continues after the rows that the primary wrote, although its offsets lag', async (t) => {
  await server.query('CREATE TABLE events (id int)');
  const [primary, standby] = [await start(t, 'events', {}), await start(t, 'events', {})];
  await standby.admin.pauseConnector('events');
  await primary.send('events', [{ id: 0 }, { id: 1 }, { id: 2 }]);
  await primary.caughtUp('events');
  await primary.admin.pauseConnector('events');
  await primary.admin.resetGroup('plugin.connector-events', 'events', { offset: 1 });
  // The database has seen this reset, so the offset merely lags.
  await server.query(
    `UPDATE callboard_offsets SET last_message = last_message::jsonb || '{"resetAt": 9e15}' WHERE connector = 'events'`,
  );
  await primary.send('events', [{ id: 3 }]);
  await standby.admin.mirrors.create('site', { from: [`127.0.0.1:${primary.node.kafka?.port}`] });
  await read(standby.client, 'events', 4);
  await standby.admin.mirrors.promote('site');
  await standby.admin.resumeConnector('events');
  await standby.send('events', [{ id: 4 }]);
  await standby.caughtUp('events');
  t.is(await stored('events'), '01234');
});
