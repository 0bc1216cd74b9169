/** What the recording of objects with recorded users and its test have in common. */

import { NEVER_EXPIRES } from '../../../src/protocols/mqtt/packets.ts';
import { persistent } from '../mqtt-wire.ts';
import { JWT_SECRET, rule, tokenFor } from '../secure-node.ts';
import { User } from '../security/model/user.ts';
import { type NodeOptions, startNode } from '../start.ts';

export const USERS_ARCHIVE = 'recorded-users';
export const SESSION = persistent('device', { sessionExpiryInterval: NEVER_EXPIRES });
export const RIGHTS = ['topic', 'group', 'mqtt', 'mqttClient', 'queue', 'exchange'].map((type) =>
  rule('owner', `all ${type}`),
);

export const AUTH: NodeOptions = {
  'auth.enabled': true,
  'auth.jwtSecret': JWT_SECRET,
  'auth.superusers': 'admin',
  'auth.encryptionKeys': 'the-encryption-key-of-the-recorded-folder',
  'admin.password': 'recorded-admin-password',
};

export async function open(data: string, options: NodeOptions) {
  const node = await startNode({
    data,
    shards: 1,
    'topics.partitions': 1,
    'topics.retentionMs': -1,
    'native.port': 0,
    'kafka.port': 0,
    'admin.port': 0,
    'mqtt.port': 0,
    'amqp.port': 0,
    'rocketmq.port': 0,
    'log.level': 'error',
    ...options,
  });
  const admin = new User(node, 'admin', await tokenFor('admin'));
  const owner = new User(node, 'owner', await tokenFor('owner'));
  return {
    admin,
    owner,
    async stop(): Promise<void> {
      await Promise.all([admin.close(), owner.close()]);
      await node.stop();
    },
  };
}
