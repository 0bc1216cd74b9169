/** A new cluster creates its first administrator in the background, and must not report that it is ready before that. */
import { basic } from '../support/http.ts';
import { needs } from '../support/optional.ts';
import { PASSWORD } from '../support/secure-node.ts';
import { startCluster } from '../support/start.ts';

needs('ci')('each node of a new cluster accepts a login as soon as it is ready', async (t) => {
  const cluster = await startCluster({ settings: () => ({ 'auth.enabled': true, 'admin.password': PASSWORD }) });
  t.teardown(() => cluster.stop());
  const logIn = async (adminUrl: string): Promise<number> => {
    const response = await fetch(`${adminUrl}/api/v1/topics`, { headers: basic('admin', PASSWORD) });
    await response.body?.cancel();
    return response.status;
  };
  t.deepEqual(await Promise.all(cluster.nodes.map(({ adminUrl }) => logIn(adminUrl))), [200, 200, 200]);
});
