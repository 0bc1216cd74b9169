/** Finds the messages that the cluster will still deliver, which a chaos run must not call lost. */

import type { Client } from '../../../client/index.ts';
import type { QueueReport } from '../../../model/queues/queue.ts';
import type { Topic } from '../../../model/topics/topic.ts';
import type { AdminApi } from '../accounts.ts';

export interface Backlog {
  /** Such as `queue work has 3 leased messages`. Empty if nothing will be delivered. */
  readonly holders: readonly string[];
  /** The longest lease of a queue with leased messages, or 0. */
  readonly leaseMs: number;
  /** Dead letters that queues have counted. */
  readonly deadLettered: number;
}

/** The retry topics of native and RocketMQ groups. */
const RETRY_TOPIC = /\.retry$|^\.RETRY\./;

/** @param missing for each partition of the topic, the highest offset that is not processed yet, or -1. */
export async function readBacklog(
  client: Client,
  apis: readonly AdminApi[],
  topic: Topic,
  missing: readonly number[],
  signal: AbortSignal,
): Promise<Backlog> {
  // Read in the order in which a message moves: from a group to the scheduler, and from there to a retry topic.
  const groups = await groupHolders(client, topic, missing, signal);
  const scheduled = await client.admin().scheduled.count({ signal });
  const { queues } = await client.call({ call: 'listQueues' }, { signal });
  const others = (await Promise.all(apis.map((api) => busyQueues(api, signal))))
    .flat()
    .filter((name) => !queues.some(({ queue }) => queue.name === name));
  const retries = await groupHolders(client, topic, [], signal);
  const holding = queues.filter((report) => mayHold(report, topic, missing));
  const holders = [
    ...groups,
    ...scheduled.map(({ topic }) => `delayed messages wait for topic ${topic}`),
    ...[...holding.map(({ queue }) => queue.name), ...others].map((name) => `queue ${name} has unfinished messages`),
    ...retries,
  ];
  return {
    holders: [...new Set(holders)],
    leaseMs: Math.max(0, ...holding.map(({ leased, settings }) => (leased > 0 ? settings.leaseMs : 0))),
    deadLettered: queues.reduce((sum, { totals }) => sum + totals.deadLettered, 0),
  };
}

/** Only the metrics cover the queues of all protocols. */
async function busyQueues(api: AdminApi, signal: AbortSignal): Promise<string[]> {
  const response = await api('/metrics', signal);
  if (!response.ok) throw new Error(`/metrics responded with status ${response.status}`);
  const busy = /^callboard_queue_(?:pending|leased)_messages\{.*queue="((?:[^"\\]|\\.)*)".*\} [1-9]/gm;
  return [...(await response.text()).matchAll(busy)].map(([, name]) => name as string);
}

function mayHold({ queue, start, ready, leased, delayed }: QueueReport, topic: Topic, missing: readonly number[]) {
  if (ready + leased + delayed === 0 || /\.(dlq|results)$/.test(queue.name)) return false;
  return !('topic' in queue) || queue.topic !== topic.id || start <= (missing[queue.partition] ?? -1);
}

async function groupHolders(
  client: Client,
  topic: Topic,
  missing: readonly number[],
  signal: AbortSignal,
): Promise<string[]> {
  const admin = client.admin();
  const groups = await admin.listGroups({ signal });
  const described = await Promise.all(groups.map(({ group }) => admin.describeGroup(group, { signal })));
  return described
    .filter(({ partitions }) =>
      partitions.some(({ topic: name, partition, committed, end }) =>
        name === topic.name
          ? committed >= 0 && committed <= (missing[partition] ?? -1)
          : RETRY_TOPIC.test(name) && Math.max(committed, 0) < end,
      ),
    )
    .map(({ group }) => `group ${group} has uncommitted messages`);
}
