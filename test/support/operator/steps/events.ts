/** Steps that happen to the application: restarts, outages and moves of partitions. */
import { setTimeout as sleep } from 'node:timers/promises';
import type { TestNode } from '../../node.ts';
import { until } from '../../until.ts';
import { KEYS } from '../application.ts';
import { CONSUMERS, type Consumer, consumerNamed, isComponent, isConnector, isJavaScriptGroup } from '../consumers.ts';
import type { Operator } from '../operator.ts';
import { FAILURE_TIMEOUT_MS } from '../site.ts';
import type { Action } from './action.ts';

export async function setStopped(operator: Operator, client: Consumer, isStopped: boolean): Promise<void> {
  operator.note(`${isStopped ? 'stop' : 'start'} the client ${client.name}`);
  if (isStopped) await operator.app.stopClient(client);
  // With unread messages from the start of its absence, the group's offsets have no moment at which they may expire.
  if (isStopped && isJavaScriptGroup(client))
    await Promise.all(client.sources.flatMap((topic) => KEYS.map((key) => operator.app.send(topic, key))));
  operator.setHold(client, 'stopped', isStopped);
}

export function setUnreachable(operator: Operator, connector: Consumer, refuseAfterMs: number | null): void {
  const link = operator.app.links.get(connector.name);
  const change = refuseAfterMs === null ? 'is back' : refuseAfterMs > 0 ? 'stops answering' : 'goes down';
  operator.note(`the target of ${connector.name} ${change}`);
  if (refuseAfterMs === null) link?.mend();
  else link?.cut(refuseAfterMs);
  operator.setHold(connector, 'unreachable', refuseAfterMs !== null);
}

/** Queues and sessions show a message as finished before that is on disk. */
export function mayRepeatUnsaved(operator: Operator): void {
  for (const consumer of CONSUMERS) if (consumer.group === undefined) operator.mayRepeat(consumer);
}

export const untilInSync = (node: TestNode) =>
  until('replicas in sync', async () => (await fetch(`http://127.0.0.1:${node.adminPort}/health/in-sync`)).ok, {
    retryErrors: true,
  });

export async function restartNode(operator: Operator, node: TestNode, isKilled: boolean): Promise<void> {
  const { app } = operator;
  operator.note(`${isKilled ? 'kill' : 'stop'} node ${app.site.nodes.indexOf(node) + 1}, and start it again`);
  // kafkajs takes many seconds to find its way back into its group.
  await app.stopClient(consumerNamed('shop.billing'));
  await (isKilled ? node.kill() : node.stop());
  await node.startAgain();
  await untilInSync(node);
  if (isKilled) mayRepeatUnsaved(operator);
}

export const EVENT_ACTIONS: readonly Action[] = [
  {
    name: 'a client stops or starts',
    isLasting: true,
    covers: [],
    weight: 4,
    fits: (consumer) => !isComponent(consumer),
    run: (operator, { consumer }) =>
      setStopped(operator, consumer, !operator.app.conditionOf(consumer).holds.has('stopped')),
  },
  {
    name: 'disconnect a client',
    covers: ['DELETE /clients/{}'],
    fits: ({ kind }) => kind === 'mqtt' || kind === 'amqp',
    async run(operator, { consumer }) {
      const { json } = await operator.app.site.api('GET', '/clients');
      const { items = [] } = (json ?? {}) as { items?: { id: string; protocol: string }[] };
      const client = items.find(({ protocol }) => protocol === consumer.kind);
      if (client) await operator.run({ api: ['DELETE', `/clients/${encodeURIComponent(client.id)}`] });
    },
  },
  {
    name: 'a target fails or returns',
    isLasting: true,
    covers: [],
    weight: 3,
    fits: isConnector,
    async run(operator, { consumer, pick }) {
      const isDown = operator.app.conditionOf(consumer).holds.has('unreachable');
      setUnreachable(operator, consumer, isDown ? null : pick(0, 3_000));
    },
  },
  {
    name: 'a node restarts',
    covers: [],
    run: (operator, { pick }) => restartNode(operator, pick(...operator.app.site.nodes) as TestNode, pick(true, false)),
  },
  {
    name: 'a node freezes',
    covers: [],
    async run(operator, { source, pick }) {
      const { app } = operator;
      const node = pick(...app.site.nodes) as TestNode;
      const frozenMs = app.site.layout.isCluster ? FAILURE_TIMEOUT_MS + 4_000 : 2_000;
      operator.note(`node ${app.site.nodes.indexOf(node) + 1} freezes for ${frozenMs / 1_000} s`);
      await app.stopClient(consumerNamed('shop.billing'));
      await app.send(source);
      process.kill(node.pid, 'SIGSTOP');
      await sleep(frozenMs);
      process.kill(node.pid, 'SIGCONT');
      await untilInSync(node);
      if (app.site.layout.isCluster) mayRepeatUnsaved(operator);
    },
  },
  {
    name: 'move partitions',
    covers: ['partition transfer', 'partition move', 'PUT /topics/{}/partitions/{}/replicas'],
    weight: 3,
    needs: 'cluster',
    async run(operator, { topic, pick }) {
      const [partition, replicas] = [pick(0, 1), pick([1, 2, 3], [2, 3, 1], [3, 1, 2])];
      await operator.run(
        pick(
          { cli: `partition transfer ${topic} ${partition} --to ${replicas[0]}` },
          {
            cli: `partition move ${topic} ${partition} --to ${replicas}`,
            api: ['PUT', `/topics/${topic}/partitions/${partition}/replicas`, { replicas }],
          },
        ),
      );
    },
  },
  {
    name: 'drain a node for a moment',
    covers: [
      'node drain',
      'POST /cluster/nodes/{}/drain',
      'cluster throttle',
      'PUT /cluster/throttle',
      'DELETE /cluster/throttle',
    ],
    needs: 'cluster',
    async run(operator, { source, pick }) {
      const node = pick(1, 2, 3);
      const path = `/cluster/nodes/${node}/drain`;
      await operator.run({
        cli: 'cluster throttle 1MB',
        api: ['PUT', '/cluster/throttle', { bytesPerSecond: 1_000_000 }],
      });
      await operator.run({ cli: `node drain ${node} --no-wait`, api: ['POST', path, {}] });
      for (const key of KEYS) await operator.app.send(source, key);
      await operator.run({ cli: `node drain ${node} --cancel --no-wait`, api: ['POST', path, { cancel: true }] });
      await operator.run({ cli: 'cluster throttle off', api: ['DELETE', '/cluster/throttle'] });
    },
  },
  {
    name: 'rebalance the cluster',
    covers: ['cluster rebalance', 'POST /cluster/rebalance'],
    weight: 0.5,
    needs: 'cluster',
    run: (operator) => operator.run({ cli: 'cluster rebalance --no-wait', api: ['POST', '/cluster/rebalance', {}] }),
  },
];
