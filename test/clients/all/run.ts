/**
 * `npm run test:clients:all`: installs Kafka clients in several languages and runs every scenario with each against a
 * real node. Prints a result table and the reason for each failure.
 */

import { homedir } from 'node:os';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { checkMarks, pasteInto } from '../../bench/paste.ts';
import { TestNode } from '../../support/node.ts';
import { checkRocketmqClient, ROCKETMQ_CLIENTS } from '../rocketmq/java.ts';
import { AMQP_CLIENTS, checkAmqpClient } from './amqp.ts';
import { type Client, installAll } from './clients.ts';
import { Driver, Unsupported } from './driver.ts';
import { checkMqttClient, MQTT_CLIENTS } from './mqtt.ts';
import { readBy, scenarios } from './scenarios.ts';
import type { Scenario } from './stage.ts';

const HELP = `Usage: npm run test:clients:all -- [options]
Needs Java 17 with Maven, Go, Python with venv, and a C++ compiler with the headers of the system's Node.js.
The MQTT checks (paho-mqtt, mosquitto) need Python and the mosquitto client tools.
The RocketMQ checks (rocketmq-4, rocketmq-5, rocketmq-grpc) need Java with Maven.
The AMQP checks (pika, celery, amqp-java) need Python, and Java with Maven.

  --client TEXT    only clients whose name contains TEXT; may be given several times
  --scenario TEXT  only scenarios whose name contains TEXT; may be given several times
  --tools FOLDER   where clients are installed (default ~/.cache/callboard-bench)
  --markdown FILE  puts the table between <!-- bench:clients --> and <!-- /bench:clients --> of FILE`;

const { values } = parseArgs({
  options: {
    client: { type: 'string', multiple: true, default: [] },
    scenario: { type: 'string', multiple: true, default: [] },
    tools: { type: 'string', default: join(homedir(), '.cache', 'callboard-bench') },
    markdown: { type: 'string' },
    help: { type: 'boolean', default: false },
  },
});

const SCENARIO_MS_MAX = 600_000;
/** Gives KIP-848 consumers the same 6 s session timeout that the classic consumers request. */
const SESSIONS = ['session', 'heartbeat'].flatMap((time) =>
  ['ms', 'ms-min'].map((bound) => `--groups-${time}-${bound}=${time === 'session' ? 6_000 : 500}`),
);

const say = (text: string): void => void process.stderr.write(`${new Date().toISOString().slice(11, 19)} ${text}\n`);
const isAsked = (name: string, texts: readonly string[]): boolean =>
  texts.length === 0 || texts.some((text) => name.includes(text));

interface Played {
  readonly client: string;
  readonly scenario: string;
  readonly mark: 'yes' | 'none' | 'FAILED';
  /** The reason for a failure or skip, or a remark on a pass. */
  readonly why: string;
}

let topics = 0;

async function play(node: TestNode, client: Client, scenario: Scenario): Promise<Played> {
  const drivers: Driver[] = [];
  const start = (other = client, broker = node.kafka): Driver => {
    const driver = new Driver(other.command, broker);
    drivers.push(driver);
    return driver;
  };
  const began = Date.now();
  const late = setTimeout(() => void Promise.all(drivers.map((driver) => driver.crash())), SCENARIO_MS_MAX);
  const done = (mark: Played['mark'], why = ''): Played => {
    say(`${client.name}: ${scenario.name}: ${mark} ${why} (${Date.now() - began} ms)`);
    return { client: client.name, scenario: scenario.name, mark, why };
  };
  try {
    const remarks: string[] = [];
    const remark = (words: string): void => void remarks.push(words);
    await scenario.play({ node, start, client, remark, topic: `clients-${topics++}` });
    return done('yes', remarks.join(', '));
  } catch (error) {
    if (error instanceof Unsupported) return done('none', error.message);
    return done('FAILED', error instanceof Error ? error.message : String(error));
  } finally {
    clearTimeout(late);
    await Promise.all(drivers.map((driver) => driver.crash()));
  }
}

function tableOf(clients: readonly Client[], played: readonly Played[]): string {
  const names = [...new Set(played.map(({ scenario }) => scenario))];
  const cell = (name: string, client: Client): string => {
    const one = played.find(({ scenario, client: player }) => scenario === name && player === client.name);
    return one?.mark === 'yes' && one.why !== '' ? `yes, ${one.why}` : (one?.mark ?? '');
  };
  const rows = [
    ['', ...clients.map(({ name }) => name)],
    ['---', ...clients.map(() => '---')],
    ...names.map((name) => [name, ...clients.map((client) => cell(name, client))]),
  ];
  return rows.map((cells) => `| ${cells.join(' | ')} |`).join('\n');
}

async function playAll(): Promise<void> {
  if (values.markdown !== undefined) checkMarks(values.markdown, ['clients']);
  const all = installAll(values.tools, say);
  const clients = all.filter(({ name, onlyReads }) => isAsked(name, values.client) && onlyReads !== true);
  const wanted = [...scenarios, ...all.map(readBy)].filter(({ name }) => isAsked(name, values.scenario));
  if (clients.length === 0 || wanted.length === 0) throw new Error('--client or --scenario matches nothing');
  const node = await TestNode.start({
    shards: 2,
    flags: ['--topics-partitions', '1', '--log-level', 'warn', ...SESSIONS],
  });
  const played: Played[] = [];
  try {
    for (const client of clients) for (const scenario of wanted) played.push(await play(node, client, scenario));
  } finally {
    await node.dispose();
  }
  const failed = played.filter(({ mark }) => mark === 'FAILED');
  const versions = all.map(({ name, version }) => `${name} ${version}`).join(', ');
  const text = `${new Date().toISOString().slice(0, 10)}: ${versions}.\n\n${tableOf(clients, played)}`;
  console.log(text);
  for (const { client, scenario, why } of failed) console.log(`${client}: ${scenario}: ${why}`);
  if (values.markdown !== undefined) pasteInto(values.markdown, { clients: text });
  if (failed.length > 0) process.exitCode = 1;
}

if (values.help) console.log(HELP);
else {
  const isOtherProtocol = (text: string): boolean =>
    AMQP_CLIENTS.includes(text) || text.startsWith('rocketmq') || MQTT_CLIENTS.some((name) => name.includes(text));
  if (values.client.length === 0 || !values.client.every(isOtherProtocol)) await playAll();
  for (const name of ROCKETMQ_CLIENTS.filter((one) => isAsked(one, values.client) && values.scenario.length === 0)) {
    await checkRocketmqClient(name, values.tools);
    console.log(`${name}: passed`);
  }
  for (const name of AMQP_CLIENTS.filter((one) => isAsked(one, values.client) && values.scenario.length === 0)) {
    await checkAmqpClient(name, values.tools, say);
    console.log(`${name}: AMQP 0-9-1 passed`);
  }
  for (const name of MQTT_CLIENTS.filter((one) => isAsked(one, values.client) && values.scenario.length === 0)) {
    await checkMqttClient(name, values.tools, say);
    console.log(`${name}: MQTT 3.1, 3.1.1 and 5 passed`);
  }
}
