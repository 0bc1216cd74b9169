/** A subscription that reads one retained value from the middle of a log. */
import { Wire } from '../../../support/mqtt-wire.ts';
import type { CallboardSpec, Case, Workload } from '../workload.ts';

const NAMES = 10_000;
const LOOPS = 20;
const VALUE = Buffer.alloc(100, 'x');
/** A prime, so that consecutive calls ask for distant records. */
const STRIDE = 7_919;

const connectAll = (port: number): Promise<Wire[]> =>
  Promise.all(Array.from({ length: LOOPS }, () => Wire.connect(port, { keepalive: 0 })));

const server: CallboardSpec = {
  async prepare({ ports }) {
    const publishing = (await connectAll(ports.mqtt)).map(async (wire, first) => {
      for (let at = first; at < NAMES; at += LOOPS) await wire.publish(`home/${at}/state`, VALUE, { retain: true });
      await wire.disconnect();
    });
    await Promise.all(publishing);
  },
};

const subscribing = (level: string, values: number): Case => ({
  server,
  async start({ ports, defer }) {
    const wires = await connectAll(ports.mqtt);
    for (const { socket } of wires) defer(() => socket.destroy());
    return {
      loops: LOOPS,
      async run(index, loop) {
        const wire = wires[loop] as Wire;
        const name = `home/${(index * STRIDE) % NAMES}/${level}`;
        await wire.subscribe(name, { qos: 0 });
        await wire.take(values);
        await wire.unsubscribe(name);
      },
    };
  },
});

export const workload: Workload = {
  about: 'subscribing to one of 10,000 retained values, against a name without one',
  cases: { 'a retained value': subscribing('state', 1), 'no retained value': subscribing('other', 0) },
  ratios: [{ of: 'a retained value', against: 'no retained value', target: 1.5 }],
};
