/** `callboard health` against a node with TLS. */
import { execFileSync } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { health } from '../../support/admin/health.ts';
import { needs } from '../../support/optional.ts';
import { startNode } from '../../support/start.ts';

needs('openssl')('callboard health finds TLS by itself, and verifies the certificate of a URL', async (t) => {
  const folder = mkdtempSync(join(tmpdir(), 'callboard-health-'));
  t.teardown(() => rmSync(folder, { recursive: true }));
  const [cert, key] = [join(folder, 'cert.pem'), join(folder, 'key.pem')];
  const request = 'req -x509 -newkey rsa:2048 -nodes -subj /CN=test -addext subjectAltName=IP:127.0.0.1'.split(' ');
  execFileSync('openssl', [...request, '-out', cert, '-keyout', key], { stdio: 'ignore' });
  const { admin, stop } = await startNode({ engine: 'memory', 'tls.cert': cert, 'tls.key': key });
  t.teardown(stop);
  const url = `https://127.0.0.1:${admin.port}`;
  t.is(await health(admin.port, '--in-sync'), '0 in sync');
  t.is(await health(1, '--admin', url, '--ca', cert), '0 ready');
  t.regex(await health(1, '--admin', url), /^3 no answer: .*self.signed/);
});
