/** `npm run bench -- small`: clients that send one message and wait, against Kafka, Mosquitto and RabbitMQ. */
import { parseArgs } from 'node:util';
import { compareWorkloads, WORKLOADS } from './compare.ts';

const HELP = `Usage: npm run bench -- small [options]
Needs Linux, Go, Mosquitto, micromamba for RabbitMQ, and the tools of bench:kafka. With --no-peers, Go is enough.

  --only NAME     run only this workload; may be given several times (default: those with a peer)
  --against ROOT  also measure another checkout; may be given several times
  --shards N      also measure a node with N shards, each with 1 GiB; may be given several times
  --no-peers      leave out the other brokers
  --floor         also measure a minimal durable MQTT server on Node, in lone, devices and trickle
  --runs N        counted runs of each server (default 5)
  --seconds N     length of a run (default 4)
  --warm N        seconds of warm-up (default 16); Kafka gets 45 to 150

${Object.entries(WORKLOADS)
  .map(([name, { about }]) => `  ${name.padEnd(15)} ${about}`)
  .join('\n')}`;

const { values } = parseArgs({
  options: {
    only: { type: 'string', multiple: true, default: Object.keys(WORKLOADS).filter((name) => WORKLOADS[name]?.peer) },
    against: { type: 'string', multiple: true, default: [] },
    shards: { type: 'string', multiple: true, default: [] },
    'no-peers': { type: 'boolean', default: false },
    floor: { type: 'boolean', default: false },
    runs: { type: 'string', default: '5' },
    seconds: { type: 'string', default: '4' },
    warm: { type: 'string', default: '16' },
    help: { type: 'boolean' },
  },
});

function positive(name: 'runs' | 'seconds' | 'warm' | 'shards', value = values[name]): number {
  if (!(Number(value) > 0)) throw new Error(`--${name} must be above 0; got ${value}`);
  return Number(value);
}

if (values.help) console.log(HELP);
else
  await compareWorkloads({
    workloads: values.only,
    against: values.against,
    shards: values.shards.map((count) => positive('shards', count)),
    withPeers: !values['no-peers'],
    withFloor: values.floor,
    runs: positive('runs'),
    seconds: positive('seconds'),
    warmSeconds: positive('warm'),
  });
