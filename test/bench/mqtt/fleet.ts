/** `npm run bench -- fleet`: how long devices with their own accounts take to return after a restart. Linux only. */
import { pbkdf2Sync } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { connect as connectTcp, type Socket } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import { parseArgs } from 'node:util';
import { generate } from 'mqtt-packet';
import { connect } from '../../../src/client/index.ts';
import { formatScramHash } from '../../../src/model/access/password-hash.ts';
import { GIB } from '../../../src/model/limits.ts';
import { Passwords } from '../../../src/node/security/passwords.ts';
import { startCluster } from '../../../src/testing/cluster.ts';
import { Wire } from '../../support/mqtt-wire.ts';
import { short, table } from '../stats.ts';

const HELP = `Usage: npm run bench -- fleet [options]
Restarts a cluster while devices try to connect as MQTT.js does: each waits 30 s for its CONNACK, and retries after 1 s.

  --devices N   devices, each with an account (default 15000); needs as many file descriptors
  --persistent  the devices have persistent sessions
  --accounts N  accounts in all (default: one for each device)
  --nodes N     nodes, each with one shard (default 1)
  --memory N    GiB of memory of each node (default 1)`;

const { values } = parseArgs({
  options: {
    devices: { type: 'string', default: '15000' },
    accounts: { type: 'string' },
    nodes: { type: 'string', default: '1' },
    memory: { type: 'string', default: '1' },
    persistent: { type: 'boolean' },
    help: { type: 'boolean' },
  },
});

const PASSWORD = 'fleet-benchmark';
const [CONNACK_MS, RETRY_MS, RETURN_MS_MAX] = [30_000, 1_000, 1_200_000];
const COLUMNS = [
  'Ready, s',
  'All back, s',
  "Nodes' CPU, s",
  'Share of the hashes',
  'Attempts per device',
  'Longest PUBACK, ms',
  "An operator's login, ms",
];

/** A node remembers a verified password for one account only, so accounts with the same hash cost as much as any others. */
async function createAccounts(server: string, count: number): Promise<void> {
  const passwords = new Passwords();
  const passwordHash = formatScramHash(await passwords.credentialsFor(PASSWORD).finally(() => passwords.close()));
  await using client = await connect({ server, user: 'admin', password: PASSWORD });
  await client.access().addRules([
    { user: '*', action: 'read', type: 'mqttClient', name: '*' },
    { user: '*', action: 'write', type: 'mqtt', name: 'witness' },
  ]);
  let next = 0;
  const work = async (): Promise<void> => {
    while (next < count) await client.access().addUser(`device-${next++}`, { passwordHash });
  };
  await Promise.all(Array.from({ length: 16 }, work));
}

/** Resolves to the number of attempts. */
async function stayConnected(port: number, name: string, sockets: Set<Socket>): Promise<number> {
  const hello = generate({
    cmd: 'connect',
    clientId: name,
    username: name,
    password: Buffer.from(PASSWORD),
    clean: !values.persistent,
    keepalive: 0,
  });
  for (let attempts = 1; ; attempts++) {
    const socket = connectTcp({ host: '127.0.0.1', port }).on('error', () => undefined);
    sockets.add(socket);
    socket.setTimeout(CONNACK_MS, () => socket.destroy()).write(hello);
    const code = await new Promise((resolve) => socket.once('data', (data) => resolve(data[3])).once('close', resolve));
    socket.setTimeout(0);
    if (code === 0) return attempts;
    sockets.delete(socket.destroy());
    await sleep(RETRY_MS);
  }
}

/** User and system time, which /proc counts in hundredths of a second. */
function cpuSeconds(pid: number): number {
  const fields = readFileSync(`/proc/${pid}/stat`, 'utf8').split(') ')[1]?.split(' ') ?? [];
  return (Number(fields[11]) + Number(fields[12])) / 100;
}

/** The CPU time of one hash in this process, in seconds. It is sampled during the run, because a machine's speed drifts. */
function hashSeconds(): number {
  const before = process.threadCpuUsage();
  pbkdf2Sync(PASSWORD, 'salt', 8_192, 32, 'sha256');
  const { user, system } = process.threadCpuUsage(before);
  return (user + system) / 1e6;
}

async function measure(): Promise<number[]> {
  const devices = Number(values.devices);
  const access = { 'auth.enabled': true, 'admin.password': PASSWORD };
  const settings = {
    ...access,
    'mqtt.port': 0,
    memory: Number(values.memory) * GIB,
    'cluster.failureTimeoutMs': 5_000,
  };
  const cluster = await startCluster({ nodes: Number(values.nodes), settings });
  const sockets = new Set<Socket>();
  try {
    const { nodes } = cluster;
    const { server } = cluster.node(1);
    const portOf = (index: number): number => nodes[index % nodes.length]?.settings['mqtt.port'] as number;
    await createAccounts(server, Math.max(devices, Number(values.accounts ?? 0)));
    await Promise.all(nodes.map((node) => node.stop()));
    const startedAt = performance.now();
    const seconds = (): number => (performance.now() - startedAt) / 1_000;
    await cluster.heal();
    const ready = seconds();
    const witness = await Wire.connect(portOf(0), {
      username: 'device-0',
      password: Buffer.from(PASSWORD),
      keepalive: 0,
    });
    sockets.add(witness.socket);
    const publish = async (): Promise<number> => {
      const sentAt = performance.now();
      witness.send({ cmd: 'publish', topic: 'witness', payload: '', qos: 1, messageId: 1, dup: false, retain: false });
      const { reasonCode = 0 } = await witness.next('puback');
      if (reasonCode >= 0x80) throw new Error(`a publish was refused with the code ${reasonCode}`);
      return performance.now() - sentAt;
    };
    await publish();
    let [attempts, missing, longestMs] = [0, devices, 0];
    for (let index = 0; index < devices; index++) {
      // Opening all sockets in one turn would stall the witness in this process.
      if (index % 100 === 0) await sleep(1);
      void stayConnected(portOf(index), `device-${index}`, sockets).then((count) => {
        attempts += count;
        missing--;
      });
    }
    const loginAt = performance.now();
    const login = connect({ server, user: 'admin', password: PASSWORD }).then(async (client) => {
      const ms = performance.now() - loginAt;
      await client.close();
      return ms;
    });
    const hashes: number[] = [];
    do {
      if (1_000 * seconds() > RETURN_MS_MAX) throw new Error(`${missing} devices have not returned`);
      longestMs = Math.max(longestMs, await publish());
      hashes.push(hashSeconds());
      await sleep(250);
    } while (missing > 0);
    const cpu = nodes.reduce((sum, { pid }) => sum + cpuSeconds(pid as number), 0);
    const hashing = (devices * hashes.reduce((sum, one) => sum + one)) / hashes.length;
    return [ready, seconds(), cpu, hashing / cpu, attempts / devices, longestMs, await login];
  } finally {
    for (const socket of sockets) socket.destroy();
    await cluster.stop();
  }
}

console.log(values.help ? HELP : table(COLUMNS, [(await measure()).map(short)]));
