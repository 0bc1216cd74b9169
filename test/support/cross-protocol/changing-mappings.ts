/** Keeps MQTT or AMQP clients busy while mapped topics are created and deleted. */
import { strictEqual } from 'node:assert/strict';
import amqplib from 'amqplib';
import type { ExecutionContext } from 'ava';
import { type Client, connect } from '../../../src/client/index.ts';
import { type Deployment, deploy } from '../../slow/clients/deployment.ts';
import { sized } from '../long.ts';
import { Wire } from '../mqtt-wire.ts';

const CHANGES = sized(15, 60);
const CLIENTS = 4;

async function useMqtt(port: number, name: string): Promise<void> {
  const wire = await Wire.connect(port, { clientId: name });
  try {
    if (wire.connack.reasonCode !== 0) throw new Error(JSON.stringify(wire.connack));
    for (const filter of [`${name}/a`, `$share/group/${name}/b`, `${name}/c`])
      strictEqual(await wire.subscribe(filter), 1);
    strictEqual((await wire.publish(`unheard/${name}`, name)) & 0x80, 0);
    strictEqual(await wire.unsubscribe(`${name}/a`), 0);
  } finally {
    wire.socket.destroy();
  }
}

async function useAmqp(port: number, name: string): Promise<void> {
  const connection = (await amqplib.connect(`amqp://127.0.0.1:${port}`, { noDelay: true })).on('error', () => {});
  const channel = (await connection.createConfirmChannel()).on('error', () => {});
  await channel.assertQueue(name, { exclusive: true });
  channel.sendToQueue(name, Buffer.from(name));
  await channel.waitForConfirms();
  if ((await channel.get(name)) === false) throw new Error('a confirmed message is missing');
  await connection.close();
}

async function changeMappings(client: Client, setting: string, isEnough: () => boolean): Promise<void> {
  const nameOf = (count: number): string => `passing-${setting}${count}`;
  for (let count = 0; count < CHANGES || !isEnough(); count++) {
    await client.admin().createTopic(nameOf(count), { partitions: 4, settings: { [setting]: nameOf(count) } });
    if (count > 0) await client.admin().deleteTopic(nameOf(count - 1));
  }
}

export async function check(t: ExecutionContext, protocol: 'mqtt' | 'amqp', nodes: number): Promise<void> {
  const deployment = await deploy(nodes);
  t.teardown(() => deployment.stop());
  await checkOn(t, protocol, deployment);
}

export async function checkOn(t: ExecutionContext, protocol: 'mqtt' | 'amqp', deployment: Deployment): Promise<void> {
  await using client = await connect({ server: deployment.servers.join() });
  const ports = deployment.ports(`${protocol}.port`);
  const [use, setting] = protocol === 'mqtt' ? [useMqtt, 'mqttPrefix'] : [useAmqp, 'amqpExchange'];
  await use(ports[0] as number, 'first');

  const errors: string[] = [];
  let [isChanging, uses] = [true, 0];
  const clients = Array.from({ length: CLIENTS }, async () => {
    while (isChanging)
      await use(ports[uses % ports.length] as number, `client${uses++}`).catch((error) => errors.push(error.message));
  });
  // The clients must get through while the changes go on, not only after them.
  await changeMappings(client, setting, () => uses >= 2 * CLIENTS).finally(() => {
    isChanging = false;
  });
  await Promise.all(clients);
  t.deepEqual(errors, []);
}
