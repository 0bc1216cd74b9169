/** The backlog, retries and dead letters of the groups and queues through which a user has consumed, or that an app owns. */

import { groupBy } from '../../base/collections.ts';
import { CallboardError } from '../../client/errors.ts';
import type { MetricName } from '../../model/activity/metrics.ts';
import { vhostPrefix } from '../../model/amqp/mapping.ts';
import { APP_DOCUMENTS, appKey } from '../../model/budgets/app.ts';
import {
  deadLetterTopicOf,
  ROCKETMQ_DEAD_LETTER_PREFIX,
  ROCKETMQ_RETRY_PREFIX,
  retryTopicOf,
} from '../../model/queues/named-queue.ts';
import { type Broker, mapConcurrently, nullIfRefused } from '../broker.ts';
import { sum, totalLag, totalsBy } from './collect.ts';
import type { Snapshot } from './sampler.ts';
import type { NamedUse } from './uses.ts';

/** The figures are those of the whole group or queue, which other users may share. Null stands for an unknown one. */
export interface Backlog {
  /** `pop` is a RocketMQ group that leases messages. `mqtt` stands for all sessions of the user, and has no name. */
  readonly kind: 'group' | 'queue' | 'pop' | 'amqp' | 'mqtt';
  readonly name: string;
  readonly waiting: number | null;
  /** Totals since the queue, or the group's retry or dead-letter topic, was created. */
  readonly retried: number | null;
  readonly deadLettered: number | null;
}

/** Each group takes requests of its own, so only the most recently used are measured. */
export const MEASURED_MAX = 100;
const UNKNOWN = { waiting: null, retried: null, deadLettered: null };

type Source = Pick<NamedUse, 'via' | 'protocol'>;

/** An app's backlog also grows in queues that have never had a consumer. Those that the broker names are left out. */
function ownedBy(app: string, labels: readonly string[]): Source[] {
  const inVhost = `amqp:${vhostPrefix(app)}`;
  return labels.flatMap((label): Source[] => {
    if (label.startsWith(inVhost) && !label.startsWith(`${inVhost}amq.`))
      return [{ via: label.slice('amqp:'.length), protocol: 'amqp' }];
    return label.startsWith(`${app}.`) && !label.endsWith(deadLetterTopicOf(''))
      ? [{ via: label, protocol: 'native' }]
      : [];
  });
}

/** Deleted groups and queues are left out. */
export async function backlogsOf(
  broker: Broker,
  { samples, groups, complete }: Snapshot,
  user: string,
  uses: readonly NamedUse[],
): Promise<Backlog[]> {
  const metrics: MetricName[] = ['queue_pending_messages', 'queue_retried_messages', 'queue_dead_lettered_messages'];
  const totals = metrics.map((metric) => totalsBy(samples, metric));
  const readings = new Map(groups?.map(({ group, topics }) => [group, topics]));
  let measured = 0;

  async function measure({ via: name, protocol }: Source): Promise<Backlog | null> {
    const kind = protocol === 'amqp' ? 'amqp' : 'queue';
    const label = kind === 'amqp' ? `amqp:${name}` : name;
    const [waiting, retried = 0, deadLettered = 0] = totals.map((byQueue) => byQueue.get(label));
    if (waiting !== undefined) return { kind, name, waiting, retried, deadLettered };
    if (kind === 'amqp') return complete ? null : { kind, name, ...UNKNOWN };
    const topics = readings.get(name);
    const isGone = topics === undefined && groups !== null && complete;
    if (isGone && protocol !== 'rocketmq') return null;
    if (measured++ >= MEASURED_MAX) return { kind: 'group', name, ...UNKNOWN };
    const popped = protocol === 'rocketmq' ? await poppedBy(broker, name) : null;
    if (popped !== null || isGone) return popped;
    const [retryTopic, deadLetterTopic] =
      protocol === 'rocketmq'
        ? [ROCKETMQ_RETRY_PREFIX + name, ROCKETMQ_DEAD_LETTER_PREFIX + name]
        : [retryTopicOf(name), deadLetterTopicOf(name)];
    return {
      kind: 'group',
      name,
      waiting: topics ? totalLag(topics).messages : null,
      retried: await appendedTo(broker, retryTopic),
      deadLettered: await appendedTo(broker, deadLetterTopic),
    };
  }

  const isApp = (await broker.readDocuments(APP_DOCUMENTS)).some(({ key }) => key === appKey(user));
  const owned = isApp ? ownedBy(user, [...(totals[0]?.keys() ?? []), ...readings.keys()]) : [];
  const named = groupBy(
    [...uses.filter(({ via }) => via !== ''), ...owned],
    ({ via, protocol }) => `${protocol === 'amqp'} ${via}`,
  );
  const found = await mapConcurrently([...named.values()], ([use]) => measure(use));
  const backlogs = found.filter((backlog) => backlog !== null).sort((a, b) => a.name.localeCompare(b.name));
  const waiting = totalsBy(samples, 'user_mqtt_pending_messages').get(user);
  if (waiting !== undefined || uses.some(({ protocol, role }) => protocol === 'mqtt' && role === 'consume'))
    backlogs.push({ kind: 'mqtt', name: '', waiting: waiting ?? (complete ? 0 : null), retried: 0, deadLettered: 0 });
  return backlogs;
}

/** Null if the group has never popped. */
async function poppedBy(broker: Broker, name: string): Promise<Backlog | null> {
  const reply = await broker.call({ call: 'listQueues', name, brief: true }).catch(nullIfRefused);
  if (reply === null) return { kind: 'pop', name, ...UNKNOWN };
  if (reply.queues.length === 0) return null;
  return {
    kind: 'pop',
    name,
    waiting: sum(reply.queues.map(({ ready, delayed, parked }) => ready + delayed + parked)),
    retried: sum(reply.queues.map(({ totals }) => totals.retried)),
    deadLettered: sum(reply.queues.map(({ totals }) => totals.deadLettered)),
  };
}

/** Counts offsets. A topic that does not exist has none. */
async function appendedTo(broker: Broker, name: string): Promise<number | null> {
  try {
    const { partitions } = await broker.call({ call: 'describeTopic', name });
    const ends = partitions.flatMap((part) => ('fault' in part ? [] : part.end));
    return ends.length === partitions.length ? sum(ends) : null;
  } catch (error) {
    return error instanceof CallboardError && !error.retryable ? 0 : nullIfRefused(error);
  }
}
