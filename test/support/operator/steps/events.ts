/** Steps that happen to the application: restarts, outages, moves of partitions and the passing of time. */
import { setTimeout as sleep } from 'node:timers/promises';
import type { TestNode } from '../../node.ts';
import { until } from '../../until.ts';
import {
  CONSUMERS,
  type Consumer,
  consumerNamed,
  isComponent,
  isConnector,
  keepsUnconsumed,
  readersOf,
  TOPICS,
} from '../consumers.ts';
import { isUntouched } from '../ledger.ts';
import { statusOf, whileProgressing } from '../observe.ts';
import type { Operator } from '../operator.ts';
import { FAILURE_TIMEOUT_MS, OFFSET_RETENTION_MS } from '../site.ts';
import type { Action } from './action.ts';
import { alterTopic, retentionApplied } from './topics.ts';

/** Stands for the default retention of offsets and of records. */
const SHORT_RETENTION_MS = 1_000;
/** Enough for the next scan for expired offsets, their retention, and the deletion of records that they have held. */
const WEEK_MS = OFFSET_RETENTION_MS / 10 + 3.5 * SHORT_RETENTION_MS;
const DELETION_MS_MAX = 15_000;

export async function setStopped(operator: Operator, client: Consumer, isStopped: boolean): Promise<void> {
  operator.note(`${isStopped ? 'stop' : 'start'} the client ${client.name}`);
  if (isStopped) await operator.app.stopClient(client);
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

/** Retention must free a topic unless a consumer that still reads it is behind. */
async function checkRetention(operator: Operator, topic: string, ends: readonly number[]): Promise<void> {
  const { app } = operator;
  const mayHold = (reader: Consumer): boolean => {
    const { sources, holds, mayRefuseToRun } = app.conditionOf(reader);
    return holds.has('removed') || (sources.includes(topic) && (!app.isWorking(reader) || mayRefuseToRun));
  };
  if (readersOf(topic).some(mayHold)) return;
  const isFreed = async () =>
    (await app.client.admin().offsets(topic, 'begin')).every(({ offset }, index) => offset >= (ends[index] ?? 0));
  await app.pauseLoad();
  if (!(await whileProgressing(app, DELETION_MS_MAX, isFreed)))
    app.report('retention held', topic, 'it keeps records that are a week old, although no consumer needs them');
}

async function passWeek(operator: Operator): Promise<void> {
  const { app } = operator;
  const topics = Object.keys(TOPICS).filter((topic) => keepsUnconsumed(topic) && app.topics.has(topic));
  const ends = await Promise.all(topics.map((topic) => app.client.admin().offsets(topic, 'end')));
  const waiting = CONSUMERS.filter((one) => {
    const { holds, sources } = app.conditionOf(one);
    const owed = app.ledger.entries(one, isUntouched);
    return holds.size === 1 && holds.has('unreachable') && owed.some(({ message }) => sources.includes(message.topic));
  });
  await operator.run({ cli: `config set groups.offsetRetentionMs ${SHORT_RETENTION_MS}` });
  for (const topic of topics) await alterTopic(operator, topic, { retentionMs: SHORT_RETENTION_MS });
  operator.note(`wait ${WEEK_MS / 1_000} s, which stand for more than a week`);
  await sleep(WEEK_MS);
  for (const [index, topic] of topics.entries())
    await checkRetention(operator, topic, ends[index]?.map(({ offset }) => offset) ?? []);
  for (const connector of waiting) {
    const isHonest = async () => (await statusOf(app, connector)).state !== 'running';
    await until(isHonest, { retryErrors: true }).catch(() =>
      app.report(
        'silent stall',
        connector.name,
        'it calls itself running, although its target has been down for a week',
      ),
    );
  }
  await operator.run({ cli: 'config unset groups.offsetRetentionMs' });
  for (const topic of topics) await alterTopic(operator, topic, { retentionMs: '7d' });
  for (const consumer of CONSUMERS) operator.noteAbsence(consumer, true);
  for (const topic of topics) retentionApplied(operator, topic);
}

/** Queues and sessions show a message as finished before that is on disk. */
function mayRepeatUnsaved(operator: Operator): void {
  for (const consumer of CONSUMERS) if (consumer.group === undefined) operator.mayRepeat(consumer);
}

const untilInSync = (node: TestNode) =>
  until('replicas in sync', async () => (await fetch(`http://127.0.0.1:${node.adminPort}/health/in-sync`)).ok);

export async function restartNode(operator: Operator, node: TestNode, isKilled: boolean): Promise<void> {
  const { app } = operator;
  operator.note(`${isKilled ? 'kill' : 'stop'} node ${app.site.nodes.indexOf(node) + 1}, and start it again`);
  // kafkajs takes many seconds to find its way back into its group.
  await app.stopClient(consumerNamed('billing'));
  await (isKilled ? node.kill() : node.stop());
  await node.startAgain();
  await untilInSync(node);
  if (isKilled) mayRepeatUnsaved(operator);
}

export const WEEK: Action = { name: 'a week passes', covers: [], run: (operator) => passWeek(operator.plainly) };

export const EVENT_ACTIONS: readonly Action[] = [
  WEEK,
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
      await app.stopClient(consumerNamed('billing'));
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
    needsCluster: true,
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
    name: 'rebalance the cluster',
    covers: ['cluster rebalance', 'POST /cluster/rebalance'],
    weight: 0.5,
    needsCluster: true,
    run: (operator) => operator.run({ cli: 'cluster rebalance --no-wait', api: ['POST', '/cluster/rebalance', {}] }),
  },
];
