/** A new cluster creates its first administrator in the background, and must not report that it is ready before that. */
import test from 'ava';
import { basic } from '../../support/http.ts';
import { PASSWORD } from '../../support/secure-node.ts';
import { startCluster } from '../../support/start.ts';

/** Loaded by the nodes. Hashing the first password then takes longer than forming the cluster, as on a busy machine. */
const SLOW_HASHING = `
  import crypto from 'node:crypto';
  import { syncBuiltinESMExports } from 'node:module';
  const { pbkdf2Sync } = crypto;
  crypto.pbkdf2Sync = (...args) => {
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 2_000);
    return pbkdf2Sync(...args);
  };
  syncBuiltinESMExports();`;

test('each node of a new cluster accepts a login as soon as it is ready', async (t) => {
  const preload = `--import=data:text/javascript,${encodeURIComponent(SLOW_HASHING)}`;
  process.env.NODE_OPTIONS = `${process.env.NODE_OPTIONS ?? ''} ${preload}`;
  const cluster = await startCluster({ settings: () => ({ 'auth.enabled': true, 'admin.password': PASSWORD }) });
  t.teardown(() => cluster.stop());
  const logIn = async (adminUrl: string): Promise<number> => {
    const response = await fetch(`${adminUrl}/api/v1/topics`, { headers: basic('admin', PASSWORD) });
    await response.body?.cancel();
    return response.status;
  };
  t.deepEqual(await Promise.all(cluster.nodes.map(({ adminUrl }) => logIn(adminUrl))), [200, 200, 200]);
});
