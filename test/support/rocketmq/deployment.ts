/** Nodes with accounts for RocketMQ's clients, and the variables that tell a client where they are. */
import { equal } from 'node:assert/strict';
import { type ChildProcess, type StdioOptions, spawn } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { issue } from '../../../runtime/net/certificates.ts';
import { connect } from '../../../src/client/index.ts';
import type { Settings } from '../../../src/settings/settings.ts';
import { freePorts } from '../../../src/testing/free-ports.ts';
import { deploy } from '../../slow/clients/deployment.ts';
import { Remoting } from '../rocketmq-wire.ts';
import { PASSWORD, rule } from '../secure-node.ts';
import { until } from '../until.ts';

const SECRET = 'a-test-signing-key';

export async function deployRocketmq(nodes: number, usesTls: boolean, settings: Partial<Settings> = {}) {
  const home = mkdtempSync(join(tmpdir(), 'callboard-rocketmq-'));
  const authority = issue('test authority');
  const own = issue('node', authority);
  writeFileSync(join(home, 'cert.pem'), own.cert);
  writeFileSync(join(home, 'key.pem'), own.key);
  const grpcPort = await freePorts(nodes);
  const deployment = await deploy(nodes, (node) => ({
    'auth.enabled': true,
    'admin.password': PASSWORD,
    ...(usesTls && {
      'tls.cert': join(home, 'cert.pem'),
      'tls.key': join(home, 'key.pem'),
      'tls.except': 'native,kafka,mqtt,amqp,admin',
    }),
    'rocketmq.port': 0,
    'rocketmq.grpcPort': grpcPort + node - 1,
    ...settings,
  }));
  const native = await connect({ servers: deployment.servers, user: 'admin', password: PASSWORD });
  const access = native.access();
  await access.addUser('app', { signingKey: SECRET });
  await access.addRules(['topic', 'group', 'transaction', 'cluster'].map((type) => rule('app', `all ${type}`)));
  await native.close();
  const [admin] = await Promise.all(
    deployment.ports('rocketmq.port').map(async (port) => {
      const wire = await Remoting.open(port, usesTls ? { ca: authority.cert } : undefined);
      wire.login = { user: 'app', secret: SECRET };
      await until(async () => (await wire.request(26)).code === 0);
      return wire;
    }),
  );
  const addresses = (setting: 'rocketmq.port' | 'rocketmq.grpcPort'): string[] =>
    deployment.ports(setting).map((port) => `127.0.0.1:${port}`);
  return {
    deployment,
    /** The clients write their logs here. */
    home,
    nameServers: addresses('rocketmq.port'),
    async administer(...request: Parameters<Remoting['request']>): Promise<void> {
      const { code, remark } = await (admin as Remoting).request(...request);
      equal(code, 0, remark);
    },
    /** @param properties are for a JVM. */
    start(
      [program = '', ...args]: readonly string[],
      stdio: StdioOptions,
      properties: object,
      scenarios = '.*',
    ): ChildProcess {
      const [NAME_SERVERS, GRPC_SERVERS] = [
        addresses('rocketmq.port').join(';'),
        addresses('rocketmq.grpcPort').join(';'),
      ];
      const all = { 'user.home': home, grpc: GRPC_SERVERS, secret: SECRET, scenarios, ...properties };
      const flags = program === 'java' ? Object.entries(all).map(([key, value]) => `-D${key}=${value}`) : [];
      const env = { ...process.env, HOME: home, NAME_SERVERS, GRPC_SERVERS, SECRET, SCENARIOS: scenarios };
      return spawn(program, [...flags, ...args], { stdio, env, cwd: home });
    },
    async stop(keepsLogs: boolean): Promise<void> {
      await deployment.stop();
      if (keepsLogs) console.error(`The clients' logs are in ${home}.`);
      else rmSync(home, { recursive: true });
    },
  };
}
