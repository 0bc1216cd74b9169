/** What `connector test` shows of a bridge. */
import test from 'ava';
import { startConnectors } from '../../support/connectors/harness.ts';
import { freePort } from '../../support/node.ts';

test('a test of an MQTT bridge shows the mapped name, and drops a name that is not covered', async (t) => {
  const mqtt = { url: `mqtt://127.0.0.1:${await freePort()}`, topics: 's/#', remotePrefix: 'plant7' };
  const { admin } = await startConnectors(t, { up: { to: { mqtt } }, down: { from: { mqtt } } });
  const samples = ['s/a', 'plant7/s/a'].map((key) => ({ key, value: '21' }));
  const namesOf = async (name: string) =>
    (await admin.testConnector(name, { samples })).map(({ outcome, outputs }) => outputs[0]?.topic ?? outcome);
  t.deepEqual(await namesOf('up'), ['plant7/s/a', 'filtered']);
  t.deepEqual(await namesOf('down'), ['filtered', 's/a']);
});
