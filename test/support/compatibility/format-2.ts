/** What the recording of data format 2 and its test have in common. */

import { connect } from '../../../src/client/index.ts';
import { NEVER_EXPIRES } from '../../../src/protocols/mqtt/packets.ts';
import { startCluster } from '../../../src/testing/cluster.ts';
import { basic } from '../http.ts';
import { type ConnectOptions, persistent, Wire } from '../mqtt-wire.ts';

export const FORMAT_2_ARCHIVE = 'format-2';
export const ADMIN = { user: 'admin', password: 'recorded-admin-password' };
export const ACCOUNT = { user: 'billing', password: 'recorded-billing-password' };
export const SCHEMA = '{"type":"record","name":"Order","fields":[{"name":"id","type":"long"}]}';
export const SESSION = persistent('sensor-reader', { sessionExpiryInterval: NEVER_EXPIRES });
export const DELAY_MS = 365 * 86_400_000;

/** Starts a one-node cluster, by default in a new folder. */
export async function startOneNodeCluster(data?: string) {
  const cluster = await startCluster({
    nodes: 1,
    settings: {
      ...(data === undefined ? { 'admin.password': ADMIN.password } : { data }),
      // The node dials its recorded address. Another test's node there would stop as a second cluster if it had the same token.
      'cluster.token': crypto.randomUUID(),
      'cluster.name': 'recorded',
      // With the default, a busy machine can take the node out of service, which closes its connections.
      'cluster.failureTimeoutMs': 20_000,
      'auth.enabled': true,
      'mqtt.port': 0,
      'topics.partitions': 1,
      'topics.retentionMs': -1,
      'scheduler.delayMsMax': DELAY_MS,
    },
  });
  const node = cluster.node(1);
  return {
    node,
    stop: () => cluster.stop(),
    connect: (login = ADMIN) => connect({ server: node.server, ...login }),
    mqtt: (options: ConnectOptions = {}) =>
      Wire.connect(node.settings['mqtt.port'] as number, {
        username: ADMIN.user,
        password: Buffer.from(ADMIN.password),
        ...options,
      }),
    registry: async (path: string, request: RequestInit = {}): Promise<unknown> =>
      (
        await fetch(`${node.adminUrl}/registry${path}`, { headers: basic(ADMIN.user, ADMIN.password), ...request })
      ).json(),
  };
}
