/** The outbox after a restore, and after the promotion of a mirror. */
import { outbox } from '../../../src/client/index.ts';
import { startConnectors } from '../../support/connectors/harness.ts';
import { connectDatabase, database, definitionOf, RECREATE, start, texts } from '../../support/connectors/outbox.ts';
import { folderFor } from '../../support/connectors/peers.ts';
import { caughtUp as mirrored, recordsIn, site } from '../../support/mirror/support.ts';
import { callboard } from '../../support/node.ts';
import { needs } from '../../support/optional.ts';
import { read } from '../../support/plugins.ts';
import { until } from '../../support/until.ts';

needs('postgres').serial('a restored broker stores each staged batch and each waiting row once', async (t) => {
  const [lost, target] = [await start(t), await folderFor(t)];
  const backup = async ({ native }: typeof lost.node, ...args: string[]) =>
    t.like(await callboard(['backup', ...args, target], { server: `${native.host}:${native.port}` }), { code: 0 });
  // Copies of the staged batches are put back later, as if the relay had failed before it could delete them.
  await lost.db.query(`CREATE TABLE copies AS TABLE callboard_outbox_batches;
    CREATE FUNCTION keep() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN INSERT INTO copies SELECT OLD.*; RETURN OLD; END';
    CREATE TRIGGER keep BEFORE DELETE ON callboard_outbox_batches FOR EACH ROW EXECUTE FUNCTION keep()`);
  await lost.put('saved');
  await read(lost.client, 'shop.a', 1);
  await backup(lost.node, 'create', '--to');
  await lost.put('staged');
  await read(lost.client, 'shop.a', 2);
  await lost.drained();
  await lost.admin.pauseConnector('box');
  const putBack = 'INSERT INTO callboard_outbox_batches OVERRIDING SYSTEM VALUE TABLE copies';
  t.is((await lost.db.query(putBack)).rowCount, 2);
  await lost.put('waiting');
  const restored = await startConnectors(t, { box: definitionOf() });
  await backup(restored.node, 'restore', '--from');
  const others = ['0', '1', '2'];
  for (const value of others) await restored.producer.send({ topic: 'shop.a', value });
  await lost.db.query('DELETE FROM callboard_outbox_owner');
  await lost.drained();
  t.deepEqual(texts(await restored.readAll('shop.a')), ['saved', ...others, 'staged', 'waiting']);
});

needs('postgres').serial(
  'a promoted mirror takes the outbox over, and drops the batch that it has copied',
  async (t) => {
    await database.query(RECREATE);
    const db = await connectDatabase(t);
    const options = { connectors: { box: definitionOf() } };
    const east = await site(options);
    t.teardown(east.stop);
    await db.query(`CREATE FUNCTION veto() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NULL; END';
    CREATE TRIGGER veto BEFORE DELETE ON callboard_outbox_batches FOR EACH ROW EXECUTE FUNCTION veto()`);
    await outbox(db).send({ topic: 'shop.a', value: 'copied' });
    await read(east.client, 'shop.a', 1);
    const west = await site(options);
    t.teardown(west.stop);
    t.like(await west.run('create', 'standby', '--from', `${east.from}`), { code: 0 });
    await read(west.client, 'shop.a', 1);
    await mirrored(west.client, 'standby');
    await east.admin.pauseConnector('box');
    await db.query('DROP TRIGGER veto ON callboard_outbox_batches');
    await outbox(db).send({ topic: 'shop.a', value: 'waiting' });
    t.like(await west.run('promote', 'standby', '--force'), { code: 0 });
    const records = await until('the takeover', () => recordsIn(west.client, 'shop.a'), {
      accept: ({ length }) => length > 1,
      timeoutMs: 90_000,
    });
    t.deepEqual(
      records.map((record) => record.split(':')[1]),
      ['copied', 'waiting'],
    );
    await east.admin.resumeConnector('box');
    await until(async () => /belongs to/.test((await east.admin.describeConnector('box')).lastError));
  },
);
