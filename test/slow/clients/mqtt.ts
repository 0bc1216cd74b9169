/** The MQTT part of `npm run test:clients:all`: paho for Python, the mosquitto command-line tools, and whole installations. */
import { match, strictEqual } from 'node:assert';
import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { freePorts } from '../../../src/testing/free-ports.ts';
import { pythonWith } from './clients.ts';
import { deploy } from './deployment.ts';
import { checkImport } from './mqtt/import.ts';
import { checkBridge, checkHaproxy, checkNodeRed } from './mqtt/installations.ts';
import { Workshop } from './mqtt/programs.ts';
import type { Run } from './stage.ts';

const INSTALLATIONS: Readonly<Record<string, (workshop: Workshop, run: Run) => Promise<void>>> = {
  'mosquitto-bridge': checkBridge,
  'mosquitto-import': checkImport,
  'node-red': checkNodeRed,
  haproxy: checkHaproxy,
};

export const MQTT_CLIENTS = ['paho-mqtt', 'mosquitto', ...Object.keys(INSTALLATIONS)];

const run = async (program: string, ...args: string[]): Promise<string> =>
  (await promisify(execFile)(program, args, { timeout: 120_000 })).stdout;

async function checkMosquitto(port: number, server: string): Promise<void> {
  for (const version of ['31', '311', '5']) {
    const tool = (name: string, args: string) =>
      run(`mosquitto_${name}`, ...`-h 127.0.0.1 -p ${port} -V ${version} ${args}`.split(' '));
    const session = `-c -i mosquitto${version} -q 2 -t sensors/#`;
    await tool('sub', `${session} -E`);
    for (const qos of [1, 2]) await tool('pub', `-t sensors/a/temp -m 2${qos} -q ${qos}`);
    strictEqual(await tool('sub', `${session} -C 2 -F %t,%p,%q`), 'sensors/a/temp,21,1\nsensors/a/temp,22,2\n');
    await tool('pub', `-t state/${version} -m on -r`);
    strictEqual(await tool('sub', `-t state/${version} -C 1`), 'on\n');
    strictEqual(await tool('rr', '-t echo -e echo -m hello'), 'hello\n');
  }
  const launcher = join(import.meta.dirname, '../../../bin/callboard.js');
  match(
    await run(process.execPath, launcher, ...`sub mqtt --from beginning -e --server ${server}`.split(' ')),
    /\tsensors\/a\/temp\t21$/m,
  );
}

/** @throws at the first failure. */
export async function checkMqttClient(name: string, given: Run): Promise<void> {
  const check = INSTALLATIONS[name];
  if (check !== undefined) {
    const workshop = new Workshop();
    return check(workshop, given).finally(() => workshop.close());
  }
  const { nodes, tools, say } = given;
  const wsPort = await freePorts(nodes);
  const deployment = await deploy(nodes, (node) => ({ 'mqtt.wsPort': wsPort + node - 1 }));
  const [tcp] = deployment.ports('mqtt.port') as [number];
  try {
    if (name === 'mosquitto') await checkMosquitto(tcp, deployment.servers.join());
    else
      for (const [transport, port] of Object.entries({ tcp, websockets: wsPort }))
        await run(
          pythonWith(tools, name, ['paho-mqtt==2.1.0'], say),
          join(import.meta.dirname, 'python/mqtt.py'),
          transport,
          String(port),
        );
  } finally {
    await deployment.stop();
  }
}
