/** A large message from its sender to one reader, in each protocol. */
import { randomBytes } from 'node:crypto';
import { openFlow, PROTOCOLS } from '../../../support/flows.ts';
import { Wire } from '../../../support/mqtt-wire.ts';
import { type CallboardSpec, type Case, MOSQUITTO, type Ratio, type Workload } from '../workload.ts';

type Protocol = keyof typeof PROTOCOLS;

const SIZES = { '100 kB': 100_000, '1 MB': 1_000_000 };
const IDLE_CONNECTIONS = 15_000;
const CONNECTING_MAX = 100;
/** Bounds what a round writes to the disk. */
const BYTES_PER_ROUND_MAX = 200_000_000;

const empty: CallboardSpec = {};
const crowded: CallboardSpec = {
  async prepare({ ports, defer }) {
    const connectIdle = async (index: number): Promise<void> => {
      const wire = await Wire.connect(ports.mqtt, { keepalive: 0 });
      defer(() => wire.socket.destroy());
      await wire.subscribe(`idle/${index}`);
    };
    for (let first = 0; first < IDLE_CONNECTIONS; first += CONNECTING_MAX)
      await Promise.all(Array.from({ length: CONNECTING_MAX }, (_, at) => connectIdle(first + at)));
  },
};

let flows = 0;

const flow = (server: Case['server'], protocol: Protocol, bytes: number): Case => ({
  server,
  async start(site) {
    const run = await openFlow(site, protocol, { name: `flow-${++flows}`, value: randomBytes(bytes) });
    return { loops: 8, run, callsPerRoundMax: BYTES_PER_ROUND_MAX / bytes };
  },
});

const cases: Record<string, Case> = { 'Mosquitto, 100 kB': flow(MOSQUITTO, 'MQTT', SIZES['100 kB']) };
const ratios: Ratio[] = [{ of: 'MQTT, 100 kB', against: 'Mosquitto, 100 kB', target: 3 }];
for (const [size, bytes] of Object.entries(SIZES))
  for (const protocol of Object.keys(PROTOCOLS) as Protocol[]) {
    const name = `${protocol}, ${size}`;
    cases[name] = flow(empty, protocol, bytes);
    if (protocol === 'Kafka') continue;
    cases[`${name}, crowded`] = flow(crowded, protocol, bytes);
    ratios.push(
      { of: name, against: `Kafka, ${size}`, target: 1.3 },
      { of: `${name}, crowded`, against: name, target: 1.1 },
    );
  }

export const workload: Workload = {
  about: 'messages of 100 kB and 1 MB in each protocol, also beside 15,000 idle connections',
  cases,
  ratios,
};
