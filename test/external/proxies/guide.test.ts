/** The configurations of docs/guides/proxies.md, with one node. */
import { needs } from '../../support/optional.ts';
import { runScenario } from '../../support/proxies/run.ts';

for (const proxy of ['haproxy', 'nginx'] as const)
  needs(
    'namespaces',
    'openssl',
    proxy,
  )(`behind ${proxy}, every client has its own address, and a ban stops it`, async (t) => {
    const { code, output } = await runScenario({ proxy });
    t.is(code, 0, output);
  });
