/** A publish beside access rules and bindings that do not match it. */
import { strictEqual } from 'node:assert';
import amqp from 'amqplib';
import { Wire } from '../../../support/mqtt-wire.ts';
import { type Case, PASSWORD, type Workload } from '../workload.ts';

const PAYLOAD = Buffer.alloc(100, 'x');
const PUBLISHERS = 10;
const RULES_PER_REQUEST = 100;

/** Exact names, filters, placeholders and deny rules, all of which apply to the publisher. */
function ruleOf(index: number) {
  const name = [`site/${index}/state`, `site/${index}/+/alarm`, `site/${index}/%u/#`, `site/${index}/%c`][index % 4];
  const effect = index % 5 === 4 ? 'deny' : 'allow';
  return {
    effect,
    user: index % 2 === 0 ? 'sensor' : '*',
    action: 'write',
    type: 'mqtt',
    name: name as string,
  } as const;
}

const mqttPublish = (rules: number): Case => ({
  server: { settings: { 'auth.enabled': true } },
  async start(server) {
    const access = (await server.connect()).access();
    await access.addUser('sensor', { password: PASSWORD });
    const all = Array.from({ length: rules }, (_, index) => ruleOf(index));
    for (let at = 0; at < rules; at += RULES_PER_REQUEST) await access.addRules(all.slice(at, at + RULES_PER_REQUEST));
    await access.addRules([{ user: 'sensor', action: 'all', type: 'mqttClient', name: '*' }]);
    const login = { username: 'sensor', password: Buffer.from(PASSWORD) };
    const wires: Wire[] = [];
    while (wires.length < PUBLISHERS) wires.push(await Wire.connect(server.ports.mqtt, login));
    return {
      loops: PUBLISHERS,
      // A new name each time, so that no remembered decision helps.
      run: async (index, loop) => strictEqual(await wires[loop]?.publish(`site/2/sensor/${index}`, PAYLOAD), 0),
    };
  },
});

/** One binding matches, and all share the value of one header. */
const headersPublish = (bindings: number): Case => ({
  server: {},
  async start(server) {
    const connection = await amqp.connect({ hostname: '127.0.0.1', port: server.ports.amqp }, { noDelay: true });
    server.defer(() => connection.close());
    const channel = await connection.createConfirmChannel();
    await channel.assertExchange('reports', 'headers');
    await channel.assertQueue('inbox');
    for (let customer = 0; customer < bindings; customer++)
      await channel.bindQueue('inbox', 'reports', '', { 'x-match': 'all', format: 'pdf', customer: `c${customer}` });
    await channel.consume('inbox', () => {}, { noAck: true });
    return {
      loops: PUBLISHERS,
      run: (index) =>
        new Promise((resolve, reject) => {
          const headers = { format: 'pdf', customer: `c${index % bindings}` };
          channel.publish('reports', '', PAYLOAD, { headers }, (error) => (error ? reject(error) : resolve(null)));
        }),
    };
  },
});

export const workload: Workload = {
  about: 'a publish beside many access rules, and to a headers exchange with many bindings',
  cases: {
    'MQTT publish, 10 rules': mqttPublish(10),
    'MQTT publish, 1,000 rules': mqttPublish(1_000),
    'AMQP publish, 10 header bindings': headersPublish(10),
    'AMQP publish, 10,000 header bindings': headersPublish(10_000),
  },
  ratios: [
    { of: 'MQTT publish, 1,000 rules', against: 'MQTT publish, 10 rules', target: 1.1 },
    { of: 'AMQP publish, 10,000 header bindings', against: 'AMQP publish, 10 header bindings', target: 1.1 },
  ],
};
