/** Three nodes with TLS and accounts, and the topics that all five protocols share. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setDefaultCACertificates } from 'node:tls';
import { issue } from '../../../runtime/net/certificates.ts';
import { type Client, connect } from '../../../src/client/index.ts';
import type { ClusterOptions } from '../../../src/testing/cluster.ts';
import { freePorts } from '../../../src/testing/free-ports.ts';
import { PASSWORD, rule } from '../secure-node.ts';
import { startCluster, type TestCluster } from '../start.ts';
import { PROTOCOLS, type Protocol } from '../stock-clients/index.ts';

/** Also the name of the topic's MQTT prefix and AMQP exchange. */
export const TOPIC = 'events';
export const JOBS_TOPIC = 'jobs';
const TOPICS = [TOPIC, JOBS_TOPIC];
export const PARTITIONS = 3;

/** The rights of each protocol's account, besides `read` and `write` on the topics. A name that ends in `-` is a prefix. */
const RIGHTS = {
  native: ['read group native-'],
  kafka: ['read group kafka-'],
  mqtt: ['read mqttClient mqtt-', ...TOPICS.flatMap((topic) => [`read mqtt ${topic}/#`, `write mqtt ${topic}/#`])],
  amqp: ['all queue amqp-', ...TOPICS.map((topic) => `all exchange ${topic}`)],
  rocketmq: ['read group rocketmq-'],
};

export { PROTOCOLS, type Protocol };

export interface SecureCluster {
  readonly cluster: TestCluster;
  readonly admin: Client;
  stop(): Promise<void>;
}

/** Makes this process trust only the cluster's authority, because the RocketMQ client has no option for one. */
export async function startSecureCluster(
  settings: ClusterOptions['settings'] = {},
  checkout?: string,
): Promise<SecureCluster> {
  const folder = mkdtempSync(join(tmpdir(), 'callboard-certificates-'));
  process.once('exit', () => rmSync(folder, { recursive: true }));
  const file = (name: string, text: string): string => {
    writeFileSync(join(folder, name), text);
    return join(folder, name);
  };
  const authority = issue('test authority');
  setDefaultCACertificates([authority.cert]);
  const ca = file('ca.pem', authority.cert);
  const firstGrpcPort = await freePorts(3);
  const cluster = await startCluster({
    checkout,
    settings(id) {
      const identity = issue(`node ${id}`, authority);
      const [cert, key] = [file(`cert-${id}.pem`, identity.cert), file(`key-${id}.pem`, identity.key)];
      return {
        'auth.enabled': true,
        'admin.password': PASSWORD,
        'tls.cert': cert,
        'tls.key': key,
        'tls.ca': ca,
        // The test cluster polls for readiness over plain HTTP.
        'tls.except': 'admin',
        'cluster.tlsCert': cert,
        'cluster.tlsKey': key,
        'cluster.tlsCa': ca,
        'mqtt.port': 0,
        'amqp.port': 0,
        'rocketmq.port': 0,
        'rocketmq.grpcPort': firstGrpcPort + id - 1,
        'groups.initialRebalanceMs': 0,
        ...(typeof settings === 'function' ? settings(id) : settings),
      };
    },
  });
  try {
    const { servers } = cluster;
    const admin = await connect({ servers, tls: {}, user: 'admin', password: PASSWORD, connectTimeoutMs: 60_000 });
    await provision(admin);
    return { cluster, admin, stop: () => admin.close().finally(() => cluster.stop()) };
  } catch (error) {
    await cluster.stop();
    throw error;
  }
}

async function provision(client: Client): Promise<void> {
  for (const topic of TOPICS)
    await client.admin().createTopic(topic, {
      partitions: PARTITIONS,
      settings: { replicas: 3, mqttPrefix: topic, amqpExchange: topic },
    });
  for (const user of PROTOCOLS) {
    const rights = [...TOPICS.flatMap((topic) => [`read topic ${topic}`, `write topic ${topic}`]), ...RIGHTS[user]];
    await client.access().addUser(user, user === 'rocketmq' ? { signingKey: PASSWORD } : { password: PASSWORD });
    await client.access().addRules(rights.map((right) => ({ ...rule(user, right), prefix: right.endsWith('-') })));
  }
}
