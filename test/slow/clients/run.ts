/**
 * `npm run test:clients:all`: installs third-party clients of each protocol, and runs their scenarios against one node
 * and against three. Prints the results and the reason for each failure.
 */

import { homedir } from 'node:os';
import { join, resolve } from 'node:path';
import { parseArgs } from 'node:util';
import { checkRocketmqClient, ROCKETMQ_CLIENTS } from '../../support/rocketmq/install.ts';
import { AMQP_CLIENTS, checkAmqpClient } from './amqp.ts';
import { KAFKA_CLIENTS } from './clients.ts';
import { checkKafkaClient, kafkaTable } from './kafka.ts';
import { checkMqttClient, MQTT_CLIENTS } from './mqtt.ts';
import { isAsked, type Run } from './stage.ts';

const HELP = `Usage: npm run test:clients:all -- [options]
The Kafka clients need Java 25 with Maven, Go, Python with venv, and a C++ compiler with the headers of the system's Node.js.
The MQTT checks (paho-mqtt, mosquitto, mosquitto-bridge, mosquitto-import, node-red, haproxy) need Python, Mosquitto with its client tools, and HAProxy.
The RocketMQ checks (rocketmq-4, -5, -grpc, -go and -python) need Java with Maven, Go, Python, unshare and ip.
The AMQP checks (pika, celery, amqp-java, spring-amqp, nestjs, rabbitmq-definitions and -comparison) need Python, Java with Maven, and micromamba.

  --protocol NAME  only kafka, rocketmq, amqp or mqtt
  --client TEXT    only the client named TEXT, or else those whose name contains it
  --scenario TEXT  only scenarios whose name contains TEXT
  --nodes N        the number of nodes (default: 1, and then 3)
  --tools FOLDER   where clients are installed (default ~/.cache/callboard-bench)

The first four may be given several times.`;

interface Suite {
  readonly clients: readonly string[];
  /** Starts its own nodes, and throws if the client fails. */
  check(client: string, run: Run): Promise<void>;
}

const SUITES: Readonly<Record<string, Suite>> = {
  kafka: { clients: KAFKA_CLIENTS, check: checkKafkaClient },
  rocketmq: { clients: ROCKETMQ_CLIENTS, check: checkRocketmqClient },
  amqp: { clients: AMQP_CLIENTS, check: checkAmqpClient },
  mqtt: { clients: MQTT_CLIENTS, check: checkMqttClient },
};

const { values } = parseArgs({
  options: {
    protocol: { type: 'string', multiple: true, default: Object.keys(SUITES) },
    client: { type: 'string', multiple: true, default: [] },
    scenario: { type: 'string', multiple: true, default: [] },
    nodes: { type: 'string', multiple: true, default: ['1', '3'] },
    tools: { type: 'string', default: join(homedir(), '.cache', 'callboard-bench') },
    help: { type: 'boolean', default: false },
  },
});

const say = (text: string): void => void process.stderr.write(`${new Date().toISOString().slice(11, 19)} ${text}\n`);

function chosenClients(): { readonly suite: Suite; readonly client: string }[] {
  const all = values.protocol.flatMap((protocol) => {
    const suite = SUITES[protocol];
    if (suite === undefined) throw new Error(`--protocol is ${protocol}; expected one of ${Object.keys(SUITES)}`);
    return suite.clients.map((client) => ({ suite, client }));
  });
  const isExact = (text: string): boolean => all.some(({ client }) => client === text);
  const matches = (client: string, text: string): boolean =>
    isExact(text) ? client === text : isAsked(client, [text]);
  const chosen = all.filter(
    ({ client }) => !values.client.length || values.client.some((text) => matches(client, text)),
  );
  if (chosen.length === 0) throw new Error('--client matches nothing');
  return chosen;
}

async function checkAll(): Promise<void> {
  const results: string[] = [];
  for (const { suite, client } of chosenClients())
    for (const nodes of values.nodes.map(Number)) {
      const title = `${client} on ${nodes === 1 ? 'one node' : `${nodes} nodes`}`;
      try {
        await suite.check(client, { nodes, tools: resolve(values.tools), scenarios: values.scenario, say });
        results.push(`${title}: passed`);
      } catch (error) {
        results.push(`${title}: FAILED: ${error instanceof Error ? error.message : error}`);
        process.exitCode = 1;
      }
      say(results.at(-1) as string);
    }
  const table = kafkaTable();
  if (table !== null) console.log(table);
  console.log(results.join('\n'));
}

if (values.help) console.log(HELP);
else await checkAll();
