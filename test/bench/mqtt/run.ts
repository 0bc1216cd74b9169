/** `npm run bench:mqtt`: MQTT throughput in turns with other brokers, or the memory of many sessions. */
import { execFileSync } from 'node:child_process';
import { parseArgs } from 'node:util';
import { freePorts } from '../../../src/testing/free-ports.ts';
import { TestNode } from '../../support/node.ts';
import { createSessions, measureRate } from './load.ts';

const HELP = `Usage: npm run bench:mqtt -- [options]
Ten publishers send 100-byte messages to one subscriber each. Callboard runs with one shard and fsync.

  --peer NAME=PORT  also measure a broker that listens on 127.0.0.1; may be given several times
  --seconds N       length of a run (default 1.2)
  --runs N          runs per broker and QoS (default 3)
  --window N        undelivered messages per publisher (default 100)
  --sessions N      instead, create N offline sessions with ten subscriptions each and print the resident memory`;

const { values } = parseArgs({
  options: {
    peer: { type: 'string', multiple: true, default: [] },
    seconds: { type: 'string', default: '1.2' },
    runs: { type: 'string', default: '3' },
    window: { type: 'string', default: '100' },
    sessions: { type: 'string' },
    help: { type: 'boolean' },
  },
});

async function compare(ownPort: number): Promise<void> {
  const brokers = [`Callboard=${ownPort}`, ...values.peer]
    .map((text) => text.split('='))
    .map(([name, port]) => ({ name, port: Number(port) }));
  console.log('| Broker | QoS | Messages/s, median | Range |\n|---|---|---|---|');
  for (const qos of [0, 1] as const) {
    const load = { pairs: 10, qos, window: Number(values.window), seconds: Number(values.seconds) };
    const series = brokers.map((broker) => ({ ...broker, rates: [] as number[] }));
    for (let run = 0; run <= Number(values.runs); run++)
      for (const { port, rates } of series) rates.push(Math.round(await measureRate(port, load)));
    for (const { name, rates } of series) {
      // The first run is the warm-up.
      const sorted = rates.slice(1).sort((a, b) => a - b);
      console.log(`| ${name} | ${qos} | ${sorted[sorted.length >> 1]} | ${sorted[0]} to ${sorted.at(-1)} |`);
    }
  }
}

if (values.help) console.log(HELP);
else {
  const port = await freePorts();
  const node = await TestNode.start({ shards: 1, flags: ['--mqtt-port', String(port), '--log-level', 'warn'] });
  const residentMib = (): number =>
    Math.round(Number(execFileSync('ps', ['-o', 'rss=', '-p', String(node.pid)])) / 1_024);
  try {
    if (values.sessions === undefined) await compare(port);
    else {
      let created = 0;
      // The steps separate the cost of a session from that of buffers, which fill only once.
      for (const share of [0, 0.25, 0.5, 0.75, 1]) {
        const count = Math.round(share * Number(values.sessions));
        await createSessions(port, created, count);
        created = count;
        console.log(`${count} sessions: ${residentMib()} MiB resident`);
      }
    }
  } finally {
    await node.dispose();
  }
}
