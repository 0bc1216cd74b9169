/** A node with logins and every protocol, and its apps. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import amqplib from 'amqplib';
import { cli } from '../../../src/cli/index.ts';
import { connect } from '../../../src/client/index.ts';
import type { AppLimits } from '../../../src/model/budgets/app.ts';
import { testConsole, testDependencies } from '../console.ts';
import { apiClient, basic } from '../http.ts';
import { type ConnectOptions, Wire } from '../mqtt-wire.ts';
import { portOf, Remoting } from '../rocketmq-wire.ts';
import { PASSWORD } from '../secure-node.ts';
import { type NodeOptions, startNode } from '../start.ts';

export async function appNode(data = mkdtempSync(join(tmpdir(), 'callboard-apps-')), settings: NodeOptions = {}) {
  const node = await startNode({
    data,
    'auth.enabled': true,
    'admin.password': PASSWORD,
    'topics.partitions': 1,
    'groups.initialRebalanceMs': 0,
    'native.port': 0,
    'kafka.port': 0,
    'admin.port': 0,
    'mqtt.port': 0,
    'amqp.port': 0,
    'rocketmq.port': 0,
    'log.level': 'error',
    ...settings,
  });
  const url = `http://127.0.0.1:${node.admin.port}`;
  const closers: (() => unknown)[] = [];

  async function logIn(user: string, password: string, secret = '') {
    const client = await connect({ server: `127.0.0.1:${node.native.port}`, user, password });
    const headers = basic(user, password);
    closers.push(() => client.close({ signal: AbortSignal.abort() }));
    return {
      client,
      password,
      http: apiClient(url, headers),
      async registry(path: string, body?: object) {
        const response = await fetch(`${url}/registry${path}`, {
          method: body ? 'POST' : 'GET',
          headers,
          body: JSON.stringify(body),
        });
        return { status: response.status, body: JSON.parse(await response.text()) };
      },
      async mqtt(options: ConnectOptions = {}) {
        const wire = await Wire.connect(portOf(node, 'mqtt'), {
          clientId: '',
          username: user,
          password: Buffer.from(password),
          ...options,
        });
        closers.push(() => wire.socket.destroy());
        return wire;
      },
      async amqp(vhost = user) {
        const connection = await amqplib.connect(
          `amqp://${user}:${password}@127.0.0.1:${portOf(node, 'amqp')}/${vhost}`,
          { noDelay: true },
        );
        closers.push(() => connection.close());
        return connection.on('error', () => {});
      },
      async rocketmq() {
        const wire = await Remoting.open(portOf(node));
        wire.login = { user, secret };
        closers.push(() => wire.socket.destroy());
        return wire;
      },
    };
  }

  async function halt(): Promise<void> {
    await Promise.allSettled(closers.map(async (close) => close()));
    await node.stop();
  }

  const admin = await logIn('admin', PASSWORD);
  return {
    node,
    admin,
    logIn,
    data,
    halt,
    async create(name: string, limits: Partial<AppLimits> = {}) {
      const { password, signingKey } = await admin.http('POST /apps', { name, ...limits });
      return logIn(name, password, signingKey);
    },
    async run(line: string) {
      const console = testConsole('', { CALLBOARD_USER: 'admin', CALLBOARD_PASSWORD: PASSWORD });
      const code = await cli([...line.split(' '), '--admin', url], testDependencies(), console);
      return { code, text: console.out() + console.err() };
    },
    async stop(): Promise<void> {
      await halt();
      rmSync(data, { recursive: true });
    },
  };
}
