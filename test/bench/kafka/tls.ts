/**
 * `npm run bench -- tls`: compares Callboard and Apache Kafka over TLS, with librdkafka and 1 KiB messages.
 *
 * The client writes and reads 250,000 records per round. The brokers do not alternate, and Kafka's first rounds are its
 * slowest. Node allocates a buffer for each TLS record, so a small `memory` adds garbage collection.
 */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { homedir, tmpdir } from 'node:os';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { issue } from '../../../runtime/net/certificates.ts';
import { freePorts } from '../../../src/testing/free-ports.ts';
import { Broker } from './broker.ts';
import { consume, produce } from './clients.ts';
import { install } from './tools.ts';

const PARTITIONS = 6;
const { values } = parseArgs({
  options: {
    records: { type: 'string', default: '250000' },
    rounds: { type: 'string', default: '2' },
    tools: { type: 'string', default: join(homedir(), '.cache', 'callboard-bench') },
  },
});

const tools = install(values.tools, console.error);
const below = mkdtempSync(join(tmpdir(), 'bench-tls-'));
process.once('exit', () => rmSync(below, { recursive: true, force: true, maxRetries: 5 }));
const authority = issue('benchmark authority');
const { key, cert } = issue('broker', authority);
const files = { ca: join(below, 'ca.pem'), keyAndCert: join(below, 'broker.pem') };
writeFileSync(files.ca, authority.cert);
writeFileSync(files.keyAndCert, key + cert);

for (const name of ['callboard', 'kafka'] as const) {
  const broker = new Broker(name, { below, tools, nodeFlags: [], tls: { ...files, port: await freePorts() } });
  try {
    await broker.start();
    for (let round = 0; round <= Number(values.rounds); round++) {
      const load = {
        tools,
        broker,
        topic: `tls-${round}`,
        partitions: PARTITIONS,
        bytes: 1_024,
        records: Number(values.records),
      };
      await broker.createTopic(load.topic, PARTITIONS, {});
      for (const run of [produce, consume]) {
        const { mibPerSecond = 0, brokerCpu = 0 } = await run('C', load);
        console.log(
          `${name} ${run.name} ${round || 'warm-up'}: ${mibPerSecond.toFixed(0)} MiB/s, ${brokerCpu.toFixed(2)} broker CPU s/GB`,
        );
      }
    }
  } finally {
    await broker.dispose('SIGKILL');
  }
}
