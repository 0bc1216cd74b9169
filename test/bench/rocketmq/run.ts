/** `npm run bench:rocketmq`: blocking sends from RocketMQ's Java client, in turns with another broker. */
import { execFile, execFileSync } from 'node:child_process';
import { homedir } from 'node:os';
import { join } from 'node:path';
import { parseArgs, promisify } from 'node:util';
import { freePorts } from '../../../src/testing/free-ports.ts';
import { compileWith } from '../../clients/rocketmq/java.ts';
import { TestNode } from '../../support/node.ts';

const HELP = `Usage: npm run bench:rocketmq -- [options]
Threads of one producer send 1 KiB messages and wait for each. Callboard runs with one shard and fsync. Needs Java and Maven.

  --peer PORT     also measure the RocketMQ whose name server listens on this port of 127.0.0.1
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
  const ports = { Callboard: String(await freePorts()), ...(values.peer && { RocketMQ: values.peer }) };
  const node = await TestNode.start({ shards: 1, flags: ['--rocketmq-port', ports.Callboard, '--log-level', 'warn'] });
  try {
    const runs = Number(values.runs);
    const args = [
      values.senders,
      values.seconds,
      String(2 * runs),
      ...Object.values(ports).map((port) => `127.0.0.1:${port}`),
    ];
    const { stdout } = await promisify(execFile)('java', [
      `-Duser.home=${values.tools}`,
      '-cp',
      classPath,
      'Senders',
      ...args,
    ]);
    const lines = stdout.trim().split('\n').slice(-runs);
    console.log('| Broker | Messages/s, median | Range |\n|---|---|---|');
    for (const [column, name] of Object.keys(ports).entries()) {
      const rates = lines.map((line) => Number(line.split(' ')[column])).sort((a, b) => a - b);
      console.log(`| ${name} | ${rates[rates.length >> 1]} | ${rates[0]} to ${rates.at(-1)} |`);
    }
    const residentKib = Number(execFileSync('ps', ['-o', 'rss=', '-p', String(node.pid)]));
    console.log(`Callboard's resident memory: ${Math.round(residentKib / 1_024)} MiB`);
  } finally {
    await node.dispose();
  }
}
