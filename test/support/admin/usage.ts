/** Helpers for the tests of who uses what. */
import { isDeepStrictEqual } from 'node:util';
import test from 'ava';
import type { UseRow } from '../../../src/admin/monitoring/uses.ts';
import { type ApiClient, apiClient, basic } from '../http.ts';
import { PASSWORD, secureNode } from '../secure-node.ts';
import { shardsOr } from '../shards.ts';
import { until } from '../until.ts';

export const secure = await secureNode({
  shards: shardsOr(2),
  'tls.except': 'admin,kafka,mqtt,amqp,rocketmq',
  'mqtt.port': 0,
  'mqtt.qos0': 'memory',
  'amqp.port': 0,
  'rocketmq.port': 0,
});
test.after.always(() => secure.stop());
export const as = (user: string) => apiClient(`http://127.0.0.1:${secure.node.admin.port}`, basic(user, PASSWORD));
export const api = as('admin');

/** Waits for the value, because readers share a result for a moment. */
export const eventually = (read: () => Promise<unknown>, expected: unknown) =>
  until(JSON.stringify(expected), read, { accept: (value) => isDeepStrictEqual(value, expected) });

export const rows = async (path: string, caller = api): Promise<string[]> =>
  (await caller(`GET ${path}`)).items.map(({ user, role, topic, protocol, via }: UseRow) =>
    [user, role, topic, protocol, ...via].join(' '),
  );
export const lists = (path: string, expected: string[], caller = api) => eventually(() => rows(path, caller), expected);

export const timesOf = async (caller: ApiClient) => {
  const { lastProducedAt, since } = await caller('GET /topics/orders/usage');
  return { lastProducedAt, since };
};
