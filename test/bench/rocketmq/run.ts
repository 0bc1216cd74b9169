/**
 * `npm run bench -- rocketmq`: blocking sends from RocketMQ's Java client, in turns with another broker.
 *
 * On two cores, the client's CPU limits both brokers.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { homedir } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { parseArgs } from 'node:util';
import { freePorts } from '../../../src/testing/free-ports.ts';
import { TestNode } from '../../support/node.ts';
import { compileWith } from '../../support/rocketmq/install.ts';
import { short, showSpread, spread, table } from '../stats.ts';
import { cpuSecondsOf, memoryMib } from '../usage.ts';

const HELP = `Usage: npm run bench -- rocketmq [options]
Threads of one producer send 1 KiB messages and wait for each. Callboard runs with one shard and fsync. Needs Java and Maven.

  --peer PORT     also measure the RocketMQ whose name server listens on this port of 127.0.0.1;
                  PORT,PID adds the CPU time of its broker process
  --senders N     threads (default 64)
  --seconds N     length of a run (default 2.5)
  --runs N        measured runs per broker, after as many for warming up (default 3)
  --tools FOLDER  where the client is installed (default ~/.cache/callboard-bench)`;

const { values } = parseArgs({
  options: {
    peer: { type: 'string' },
    senders: { type: 'string', default: '64' },
    seconds: { type: 'string', default: '2.5' },
    runs: { type: 'string', default: '3' },
    tools: { type: 'string', default: join(homedir(), '.cache', 'callboard-bench') },
    help: { type: 'boolean' },
  },
});

if (values.help) console.log(HELP);
else {
  const classPath = compileWith('rocketmq-5', values.tools, join(import.meta.dirname, 'Senders.java'));
  const port = String(await freePorts());
  const node = await TestNode.start({ shards: 1, flags: ['--rocketmq-port', port, '--log-level', 'warn'] });
  const [peerPort, peerPid] = values.peer?.split(',') ?? [];
  const brokers = [
    { name: 'Callboard', port, pid: node.pid },
    ...(peerPort ? [{ name: 'RocketMQ', port: peerPort, pid: Number(peerPid) }] : []),
  ].map((broker) => ({ ...broker, cpuSeconds: 0, rates: [] as number[], microseconds: [] as number[] }));
  try {
    const runs = Number(values.runs);
    const servers = brokers.map((broker) => `127.0.0.1:${broker.port}`);
    const args = [values.senders, values.seconds, String(2 * runs), ...servers];
    const java = spawn('java', [`-Duser.home=${values.tools}`, '-cp', classPath, 'Senders', ...args], {
      stdio: ['ignore', 'pipe', 'inherit'],
    });
    const exited = once(java, 'exit');
    for await (const line of createInterface(java.stdout)) {
      const [index = 0, messages = 0, seconds = 0] = line.split(' ').map(Number);
      const broker = brokers[index] as (typeof brokers)[number];
      broker.rates.push(messages / seconds);
      if (broker.pid) broker.microseconds.push((1e6 * (cpuSecondsOf(broker.pid) - broker.cpuSeconds)) / messages);
      for (const each of brokers) if (each.pid) each.cpuSeconds = cpuSecondsOf(each.pid);
    }
    if ((await exited)[0] !== 0) throw new Error('the Java client failed');
    const show = (all: number[]): string => (all.length === 0 ? '' : showSpread(spread(all.slice(-runs))));
    const rows = brokers.map(({ name, rates, microseconds }) => [name, show(rates), show(microseconds)]);
    const [own, peer] = brokers;
    if (own && peer) rows.push(['Ratio', show(own.rates.map((rate, run) => rate / (peer.rates[run] as number))), '']);
    console.log(table(['Broker', 'Messages/s', 'Broker CPU µs per message'], rows));
    console.log(`Callboard's resident memory: ${short(memoryMib(node.pid, 'VmRSS'))} MiB`);
  } finally {
    await node.dispose();
  }
}
