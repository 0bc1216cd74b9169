/** A node with authentication and TLS. Its first Kafka port is plaintext and its second uses TLS. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { SignJWT } from 'jose';
import { issue } from '../../runtime/net/certificates.ts';
import { type AclRule, type Client, type ConnectOptions, connect, type RuleOptions } from '../../src/client/index.ts';
import { saslAuthenticate } from '../../src/protocols/kafka/calls/sasl-authenticate.ts';
import { saslHandshake } from '../../src/protocols/kafka/calls/sasl-handshake.ts';
import { freePorts } from '../../src/testing/free-ports.ts';
import { Wire } from './kafka/wire.ts';
import { type NodeOptions, startNode } from './start.ts';

export const PASSWORD = 'correct-horse-battery';
export const JWT_SECRET = 'a-test-secret-of-at-least-32-characters';

export const tokenFor = (sub: string, seconds = 3_600, secret = JWT_SECRET): Promise<string> =>
  new SignJWT({ sub })
    .setProtectedHeader({ alg: 'HS256' })
    .setIssuedAt()
    .setExpirationTime(Math.ceil(Date.now() / 1_000) + seconds)
    .sign(Buffer.from(secret));

/** @param right such as `read topic orders`. */
export function rule(user: string, right: string): RuleOptions {
  const [action, type, name = '*'] = right.split(' ') as [AclRule['action'], AclRule['type'], string?];
  return { user, action, type, name };
}

/** A weaker right that is granted in place of a missing one, so that the denial cannot come from a mere lookup. */
export const weaker = (right: string): string[] =>
  right.startsWith('describe ') ? [] : [right.replace(/^\w+/, 'describe')];

export async function secureNode(options: NodeOptions = {}) {
  const folder = mkdtempSync(join(tmpdir(), 'callboard-security-'));
  const file = (name: string, text: string): string => {
    writeFileSync(join(folder, name), text);
    return join(folder, name);
  };
  const authority = issue('test authority');
  const own = issue('node', authority);
  const settings = {
    'auth.enabled': true,
    'admin.password': PASSWORD,
    'auth.jwtSecret': JWT_SECRET,
    'tls.cert': file('cert.pem', own.cert),
    'tls.key': file('key.pem', own.key),
    'tls.ca': file('ca.pem', authority.cert),
    'tls.except': 'kafka',
    'topics.partitions': 1,
    'groups.initialRebalanceMs': 0,
    'log.level': 'error',
  } as const;
  const kafkaTlsPort = await freePorts();
  const node = await startNode({ engine: 'memory', ...settings, 'kafka.outsidePort': kafkaTlsPort, ...options });
  const server = `127.0.0.1:${node.native.port}`;
  const tls = { ca: authority.cert };
  const clients: Client[] = [];
  const open = async (more: ConnectOptions): Promise<Client> => {
    const client = await connect({ server, tls, ...more });
    clients.push(client);
    return client;
  };
  const admin = await open({ user: 'admin', password: PASSWORD });
  const access = admin.access();
  const kafkaPort = node.kafka?.port ?? 0;
  return {
    node,
    settings,
    server,
    kafkaPort,
    kafkaTlsPort,
    authority,
    tls,
    file,
    open,
    admin,
    access,
    async addUser(user: string, ...rights: string[]) {
      await access.addUser(user, { password: PASSWORD });
      await access.addRules(rights.map((right) => rule(user, right)));
      return { user, password: PASSWORD };
    },
    async kafkaAs(user: string): Promise<Wire> {
      const wire = await Wire.connect(kafkaPort);
      await wire.request(saslHandshake, 1, { mechanism: 'PLAIN' });
      await wire.request(saslAuthenticate, 2, { authBytes: Buffer.from(`\0${user}\0${PASSWORD}`) });
      return wire;
    },
    async stop(): Promise<void> {
      await Promise.allSettled(clients.map((client) => client.close({ signal: AbortSignal.abort() })));
      await node.stop();
      rmSync(folder, { recursive: true });
    },
  };
}

export async function firstValue(client: Client, topic: string): Promise<string | undefined> {
  for await (const { value } of client.reader({ topic })) return String(value);
  return undefined;
}
