/** A real node reports a cluster certificate that expires soon. */
import test from 'ava';
import { issue } from '../../../runtime/net/certificates.ts';
import { certificateFiles, cli, DAY_MS } from '../../support/cluster/rotation.ts';
import { startNode } from '../../support/start.ts';
import { until } from '../../support/until.ts';

test('a certificate that expires soon is in the status, the metrics and an alert until it is renewed', async (t) => {
  const files = certificateFiles(t);
  const authority = issue('authority');
  files.install(issue('node', authority, 3 * DAY_MS));
  const node = await startNode({
    engine: 'memory',
    'tls.cert': files.settings['cluster.tlsCert'],
    'tls.key': files.settings['cluster.tlsKey'],
    'tls.except': 'native,admin',
    'alerts.intervalMs': 100,
  });
  t.teardown(node.stop);
  const get = async (path: string) => (await fetch(`http://127.0.0.1:${node.admin.port}${path}`)).text();
  const status = () => cli('status', '--server', `127.0.0.1:${node.native.port}`);
  const isFiring = async () => (await get('/api/v1/alerts')).includes('"subject":"node-1/tls.cert"');
  await until(isFiring);
  t.regex(await get('/metrics'), /^callboard_certificate_expiry_seconds\{setting="tls.cert",node="1"\} 259\d{3}$/m);
  t.regex(await status(), /^certificate tls\.cert EXPIRES SOON, in 2 d 23 h/m);

  files.install(issue('node', authority, 90 * DAY_MS));
  await until(async () => !(await isFiring()));
  t.regex(await status(), /^certificate tls\.cert expires in 89 d/m);
});
