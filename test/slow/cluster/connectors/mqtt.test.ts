/** The MQTT bridge between Mosquitto and a cluster with accounts. */

import { bothWays, exchangeWithoutLoops, type Watcher } from '../../../support/connectors/mqtt.ts';
import { startMosquitto, watch } from '../../../support/connectors/peers.ts';
import { needs } from '../../../support/optional.ts';
import { PASSWORD } from '../../../support/secure-node.ts';
import { startCluster } from '../../../support/start.ts';

needs('mosquitto').serial('three nodes with accounts bridge MQTT 3.1.1 both ways without loops', async (t) => {
  const mosquitto = await startMosquitto(t);
  const there = await watch(t, mosquitto.port);
  await there.client.publishAsync('ready', 'yes', { qos: 1, retain: true });
  const connectors = JSON.stringify(bothWays(mosquitto.port, { version: '3.1.1' }));
  const accounts = { 'auth.enabled': true, 'admin.password': PASSWORD };
  const cluster = await startCluster({ settings: { 'mqtt.port': 0, connectors, ...accounts } });
  const watchers: Watcher[] = [];
  t.teardown(() => cluster.stop());
  for (const { settings } of cluster.nodes)
    watchers.push(await watch(t, settings['mqtt.port'] as number, '#', { username: 'admin', password: PASSWORD }));
  for (const watcher of watchers) await watcher.seen('ready yes');
  await exchangeWithoutLoops(t, watchers[2] as Watcher, there);
});
