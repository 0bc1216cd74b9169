/** The destructive commands that several steps issue, each in the forms of all entrances that offer it. */
import type { Client } from '../../../src/client/index.ts';
import { id, type PartitionIndex } from '../../../src/model/ids.ts';
import type { QueueRef } from '../../../src/model/queues/queue.ts';
import type { Application } from './application.ts';
import type { Consumer } from './consumers.ts';
import type { Forms } from './operator.ts';

type Edge = 'begin' | 'end';

export const DEFAULT_RETENTION = 'topics.retentionMs';
/** The mistake of an operator who means seven days. */
const SHORT_RETENTION_MS = 7;

const edgeFlag = (to: Edge): string => `--to ${to === 'end' ? 'end' : 'beginning'}`;

export const topicOf = async (client: Client, name: string) => (await client.admin().describeTopic(name)).topic;

const partsOf = async (client: Client, name: string): Promise<QueueRef[]> =>
  (await client.call({ call: 'listQueues', name })).queues.map(({ queue }) => queue);

export const topicDeletion = (name: string): Forms => ({
  cli: `topic delete ${name} --yes`,
  api: ['DELETE', `/topics/${name}`],
  client: [`deleteTopic('${name}')`, (admin, options) => admin.deleteTopic(name, options)],
  bare: [`deleteTopic ${name}`, () => [{ call: 'deleteTopic', name }]],
  kafka: [`kafka-topics.sh --delete --topic ${name}`, (admin) => admin.deleteTopics({ topics: [name] })],
  hasPreview: true,
});

export const topicEmptying = (name: string): Forms => ({
  api: ['POST', `/topics/${name}/empty`, {}],
  client: [`emptyTopic('${name}')`, (admin, options) => admin.emptyTopic(name, options)],
  bare: [`emptyTopic ${name}`, () => [{ call: 'emptyTopic', name }]],
  hasPreview: true,
});

/** Also by Kafka's DeleteRecords, which has no undo. */
export function recordsDeletion(app: Application, name: string): Forms {
  const partitions = Array.from({ length: app.topics.get(name) ?? 1 }, (_, partition) => ({ partition, offset: -1n }));
  return {
    ...topicEmptying(name),
    kafka: [
      `kafka-delete-records.sh   # all records of ${name}`,
      (admin) => admin.deleteRecords({ topics: [{ name, partitions }] }),
    ],
  };
}

export function shortRetention(name: string): Forms {
  const settings = { retentionMs: SHORT_RETENTION_MS };
  const configs = [{ name: 'retention.ms', configOperation: 0 as const, value: String(SHORT_RETENTION_MS) }];
  return {
    cli: `topic alter ${name} --set retentionMs=${SHORT_RETENTION_MS}`,
    api: ['PATCH', `/topics/${name}`, { settings }],
    client: [
      `alterTopic('${name}', ${JSON.stringify({ settings })})`,
      (admin, options) => admin.alterTopic(name, { settings, ...options }),
    ],
    bare: [`alterTopic ${name} ${JSON.stringify(settings)}`, () => [{ call: 'alterTopic', name, settings }]],
    kafka: [
      `kafka-configs.sh --alter --topic ${name} --add-config retention.ms=${SHORT_RETENTION_MS}`,
      (admin) => admin.incrementalAlterConfigs({ resources: [{ resourceType: 2, resourceName: name, configs }] }),
    ],
    hasPreview: true,
  };
}

export const SHORT_DEFAULT_RETENTION: Forms = {
  cli: `config set ${DEFAULT_RETENTION} ${SHORT_RETENTION_MS}`,
  api: ['PUT', `/settings/${DEFAULT_RETENTION}`, { value: SHORT_RETENTION_MS }],
  bare: [
    `alterSettings ${DEFAULT_RETENTION}=${SHORT_RETENTION_MS}`,
    () => [{ call: 'alterSettings', changes: [{ key: DEFAULT_RETENTION, value: String(SHORT_RETENTION_MS) }] }],
  ],
  hasPreview: true,
};

export const queuePurge = (name: string): Forms => ({
  cli: `queue purge ${name}`,
  api: ['POST', `/queues/${name}/purge`, {}],
  client: [`queues.purge('${name}')`, (admin, options) => admin.queues.purge(name, options)],
  bare: [
    `purgeQueue ${name}`,
    async (client) => (await partsOf(client, name)).map((queue) => ({ call: 'purgeQueue', queue })),
  ],
  hasPreview: true,
});

export const queueReset = (name: string, topic: string, to: Edge): Forms => ({
  cli: `queue reset ${name} --topic ${topic} ${edgeFlag(to)}`,
  api: ['POST', `/queues/${name}/reset`, { topic, to }],
  client: [
    `queues.reset('${name}', '${topic}', '${to}')`,
    (admin, options) => admin.queues.reset(name, topic, to, options),
  ],
  bare: [
    `resetQueue ${name} ${topic} ${to}`,
    async (client) => {
      const [wanted, parts] = await Promise.all([topicOf(client, topic), partsOf(client, name)]);
      return parts
        .filter((queue) => 'topic' in queue && queue.topic === wanted.id)
        .map((queue) => ({ call: 'resetQueue', queue, to }));
    },
  ],
  hasPreview: true,
});

export const queueDeletion = (name: string): Forms => ({
  cli: `queue delete ${name}`,
  api: ['DELETE', `/queues/${name}`],
  client: [`queues.delete('${name}')`, (admin, options) => admin.queues.delete(name, options)],
  bare: [`dropQueue ${name}`, () => [{ call: 'dropQueue', name }]],
  hasPreview: true,
});

export const queueCleaning = (name: string, state: 'waiting' | 'failed' | 'completed'): Forms => ({
  cli: `queue clean ${name} --state ${state}`,
  api: ['POST', `/queues/${name}/clean`, { state }],
  client: [
    `queues.messages.clean('${name}', '${state}')`,
    (admin, options) => admin.queues.messages.clean(name, state, options),
  ],
  hasPreview: true,
});

export const deadLetterDiscard = ({ deadLetters: name = '' }: Consumer): Forms => ({
  cli: `dlq delete ${name} --all`,
  api: ['POST', `/dead-letters/${name}/discard`, {}],
  client: [`deadLetters.delete('${name}')`, (admin, options) => admin.deadLetters.delete(name, options)],
  hasPreview: true,
});

/** Kafka's tool looks the offsets up first, so it has no form if the topic is missing. */
export async function groupReset(app: Application, group: string, topic: string, to: Edge): Promise<Forms> {
  const offsets = await app.client
    .admin()
    .offsets(topic, to)
    .catch(() => []);
  const partitionOffsets = offsets.map(({ partition, offset }) => ({ partition, offset: BigInt(offset) }));
  return {
    cli: `group reset ${group} --topic ${topic} ${edgeFlag(to)}`,
    api: ['POST', `/groups/${group}/reset`, { topic, to }],
    client: [
      `resetGroup('${group}', '${topic}', '${to}')`,
      async (admin, options) => {
        for (const { error } of await admin.resetGroup(group, topic, to, options)) if (error) throw error;
      },
    ],
    bare: [
      `resetGroup ${group} ${topic} ${to}`,
      async (client) => {
        const known = await topicOf(client, topic);
        const places = known.partitions.map((_, at) => ({ topic: known.id, partition: id<PartitionIndex>(at), to }));
        return [{ call: 'resetGroup', group, places }];
      },
    ],
    ...(offsets.length > 0 && {
      kafka: [
        `kafka-consumer-groups.sh --reset-offsets --execute --group ${group} --topic ${topic} --to-${to === 'end' ? 'latest' : 'earliest'}`,
        (admin) => admin.alterConsumerGroupOffsets({ groupId: group, topics: [{ name: topic, partitionOffsets }] }),
      ],
    }),
    hasPreview: true,
  };
}

export const groupDeletion = (group: string): Forms => ({
  cli: `group delete ${group}`,
  api: ['DELETE', `/groups/${group}`],
  client: [`deleteGroup('${group}')`, (admin, options) => admin.deleteGroup(group, options)],
  bare: [`deleteGroup ${group}`, () => [{ call: 'deleteGroup', group }]],
  kafka: [`kafka-consumer-groups.sh --delete --group ${group}`, (admin) => admin.deleteGroups({ groups: [group] })],
  hasPreview: true,
});

export function amqpRemoval(change: 'purge' | 'deleteQueue' | 'deleteExchange', name: string): Forms {
  const kind = change === 'deleteExchange' ? 'exchange' : 'queue';
  const json = JSON.stringify({ changes: [{ change, name, ifUnused: false, ifEmpty: false }] });
  return {
    api: change === 'purge' ? ['POST', `/amqp/queue/purge?name=${name}`, {}] : ['DELETE', `/amqp/${kind}?name=${name}`],
    bare: [`amqp ${change} ${name}`, () => [{ call: 'amqp', action: 'change', name: '/', json }]],
    rabbitmq: ['DELETE', `/${kind}s/%2F/${name}${change === 'purge' ? '/contents' : ''}`],
    hasPreview: true,
  };
}

export const undoChange = (action: 'apply' | 'forget', id: string): Forms => ({
  cli: `undo ${action} ${id} --timeout 2min`,
  api: action === 'apply' ? ['POST', `/undo/${id}/apply`, {}] : ['DELETE', `/undo/${id}`],
  client: [`undo.${action}('${id}')`, (admin, options) => admin.undo[action](id, options)],
  bare: [`undo ${action} ${id}`, () => [{ call: 'undo', action, id }]],
});
