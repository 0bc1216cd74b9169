/** Nodes, partition groups and supervision trees, and the operator's commands for them. */

import { Type } from '@sinclair/typebox';
import { id, type NodeId } from '../../model/ids.ts';
import { NO_THROTTLE } from '../../model/metadata/throttles.ts';
import type { ClusterChange } from '../../requests/calls/cluster.ts';
import type { Api } from '../api.ts';
import { DRY_RUN } from '../dry-run.ts';
import { invalid, notFound } from '../errors.ts';
import type { Session } from '../session.ts';

const NODE = Type.Unsafe<NodeId>({ type: 'integer', minimum: 1, maximum: 65_535 });

function numberOf(field: string, text: string): number {
  if (!/^\d{1,9}$/.test(text)) throw invalid(field, `must be a whole number, not ${JSON.stringify(text)}`);
  return Number(text);
}

const change = async (session: Session, change: ClusterChange) => ({
  moves: (await session.call({ call: 'changeCluster', change })).moves,
});

export function clusterRoutes(api: Api): void {
  const access = 'delegated';

  api.get('/cluster', { summary: 'Describe the nodes, partition groups and moves', access }, async ({ session }) => {
    const { call: _, ...status } = await session.call({ call: 'describeCluster' });
    return status;
  });

  api.get('/cluster/tree', { summary: 'Get the live supervision tree of every node', access }, async ({ session }) => ({
    nodes: (await session.call({ call: 'clusterTree' })).nodes,
  }));

  api.post(
    '/cluster/rebalance',
    { summary: 'Spread the partitions evenly', access, body: { dryRun: Type.Boolean({ default: false }) } },
    ({ session, body }) => change(session, { kind: 'rebalance', ...body }),
  );

  api.put(
    '/cluster/throttle',
    {
      summary: 'Limit the bytes per second of moves, for one node or as the default',
      access,
      body: {
        bytesPerSecond: Type.Integer({ minimum: 0, maximum: Number.MAX_SAFE_INTEGER }),
        node: Type.Optional(NODE),
      },
    },
    ({ session, body: { bytesPerSecond, ...scope } }) =>
      change(session, { kind: 'throttle', ...scope, send: bytesPerSecond, receive: bytesPerSecond }),
  );

  api.delete(
    '/cluster/throttle',
    { summary: 'Remove the throttle of one node, or the default', access, query: { node: Type.Optional(NODE) } },
    ({ session, query }) => change(session, { kind: 'throttle', ...query, send: NO_THROTTLE, receive: NO_THROTTLE }),
  );

  api.post(
    '/cluster/nodes/:node/drain',
    { summary: 'Move work away from a node', access, body: { cancel: Type.Boolean({ default: false }) } },
    ({ session, params, body }) => change(session, { kind: 'drain', node: id(numberOf('node', params.node)), ...body }),
  );

  api.delete(
    '/cluster/nodes/:node',
    { summary: 'Remove a node', access, query: { replaceWith: Type.Optional(NODE), ...DRY_RUN } },
    async ({ session, params, query: { replaceWith }, run }) => {
      const moves = await (await session.admin()).removeNode(numberOf('node', params.node), {
        replaceWith,
        ...run.options,
      });
      return { moves, ...run.report() };
    },
  );

  api.put(
    '/topics/:topic/partitions/:partition/replicas',
    {
      summary: 'Move a partition; the first replica is its preferred leader',
      access,
      body: { replicas: Type.Array(NODE, { minItems: 1, maxItems: 5, uniqueItems: true }) },
    },
    async ({ session, params, body: { replicas } }) => {
      const partition = (await session.topic(params.topic)).partitions[numberOf('partition', params.partition)];
      if (partition === undefined) throw notFound(`partition ${params.partition}`);
      return change(session, { kind: 'move', moves: [{ partition, replicas }] });
    },
  );
}
