/** Three nodes behind one address, as in docs/guides/proxies.md, with the newest Kafka clients and a browser. */
import { mkdirSync } from 'node:fs';
import { homedir } from 'node:os';
import { join } from 'node:path';
import { installNewestClient } from '../../../bench/kafka/tools.ts';
import { needs } from '../../../support/optional.ts';
import { buildPortal } from '../../../support/portal/browser.ts';
import { runScenario } from '../../../support/proxies/run.ts';
import { CONFLUENT_KAFKA, pythonWith } from '../../clients/clients.ts';

const TOOLS = join(homedir(), '.cache', 'callboard-bench');

for (const proxy of ['haproxy', 'nginx'] as const)
  needs('namespaces', 'openssl', 'java', 'chromium', proxy).serial(
    `behind ${proxy}, every client outlasts a rolling restart, and a ban stops it`,
    async (t) => {
      t.timeout(900_000);
      mkdirSync(TOOLS, { recursive: true });
      buildPortal();
      const kafkaJars = installNewestClient(TOOLS, t.log);
      const python = pythonWith(TOOLS, 'confluent-kafka', [`confluent-kafka==${CONFLUENT_KAFKA}`], t.log);
      const { code, output } = await runScenario({ proxy, full: { kafkaJars, python } });
      t.log(output);
      t.is(code, 0);
    },
  );
