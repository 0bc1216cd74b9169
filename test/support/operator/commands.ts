/** The destructive commands that several steps issue, each in the forms of all entrances that offer it. */
import type { Client } from '../../../src/client/index.ts';
import { id, type PartitionIndex } from '../../../src/model/ids.ts';
import type { QueueRef } from '../../../src/model/queues/queue.ts';
import { alterShareGroupOffsets } from '../../../src/protocols/kafka/calls/alter-share-group-offsets.ts';
import { deleteShareGroupOffsets } from '../../../src/protocols/kafka/calls/delete-share-group-offsets.ts';
import { errors } from '../../../src/protocols/kafka/faults.ts';
import type { Application } from './application.ts';
import type { Consumer } from './consumers.ts';
import type { Forms } from './operator.ts';
import type { KafkaCall } from './site.ts';

type Edge = 'begin' | 'end';

export const DEFAULT_RETENTION = 'topics.retentionMs';
/** The mistake of an operator who means seven days. */
const SHORT_RETENTION_MS = 7;

const edgeFlag = (to: Edge): string => `--to ${to === 'end' ? 'end' : 'beginning'}`;

const kafkaEdgeFlag = (to: Edge): string => `--to-${to === 'end' ? 'latest' : 'earliest'}`;

/** Returns none if the topic is missing. */
export const edgeOffsets = ({ client }: Application, topic: string, to: Edge) =>
  client
    .admin()
    .offsets(topic, to)
    .catch(() => []);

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

export const archiveDeletion = (name: string): Forms => ({
  cli: `archive delete ${name} --yes`,
  api: ['DELETE', `/archives/${name}`],
  client: [`deleteArchive('${name}')`, (admin, options) => admin.deleteArchive(name, options)],
  bare: [`deleteArchive ${name}`, () => [{ call: 'deleteArchive', name }]],
  hasPreview: true,
});

export const shortArchiveRetention = (name: string): Forms => ({
  cli: `topic alter ${name} --set archiveRetentionMs=${SHORT_RETENTION_MS}`,
  api: ['PATCH', `/topics/${name}`, { settings: { archiveRetentionMs: SHORT_RETENTION_MS } }],
  hasPreview: true,
});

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

interface KafkaResult {
  readonly errorCode: number;
  readonly errorMessage: string | null;
}

/** Throws the first error of a raw response, in the form of the Kafka client's errors. */
function checkResults(results: readonly (KafkaResult | null)[]): void {
  for (const result of results) {
    if (result === null) throw new Error('the connection closed');
    if (result.errorCode === errors.NONE) continue;
    const [apiId] = Object.entries(errors).find(([, code]) => code === result.errorCode) ?? [];
    throw Object.assign(new Error(apiId), { apiId, serverErrorMessage: result.errorMessage });
  }
}

/** The forms of {@link queueReset}, and for a share group also that of Kafka's tool, which looks the offsets up first. */
export async function consumerReset(
  app: Application,
  { kind, name }: Consumer,
  topic: string,
  to: Edge,
): Promise<Forms> {
  const offsets = kind === 'share' ? await edgeOffsets(app, topic, to) : [];
  if (offsets.length === 0) return queueReset(name, topic, to);
  const partitions = offsets.map(({ partition, offset }) => ({ partitionIndex: partition, startOffset: offset }));
  const request = { groupId: name, topics: [{ topicName: topic, partitions }] };
  return {
    ...queueReset(name, topic, to),
    kafka: [
      `kafka-share-groups.sh --reset-offsets --execute --group ${name} --topic ${topic} ${kafkaEdgeFlag(to)}`,
      async (_admin, wire) => {
        const response = await (await wire()).request(alterShareGroupOffsets, 0, request);
        checkResults([response, ...(response?.responses.flatMap((one) => one.partitions) ?? [])]);
      },
    ],
  };
}

/** The forms of {@link queueDeletion}, and for a share group also one of the two that Kafka's tool has. */
export function consumerDeletion({ kind, name, sources }: Consumer, what: 'group' | 'offsets'): Forms {
  if (kind !== 'share') return queueDeletion(name);
  const request = { groupId: name, topics: sources.map((topicName) => ({ topicName })) };
  const deleteOffsets: KafkaCall = async (_admin, wire) => {
    const response = await (await wire()).request(deleteShareGroupOffsets, 0, request);
    checkResults([response, ...(response?.responses ?? [])]);
  };
  return {
    ...queueDeletion(name),
    kafka:
      what === 'group'
        ? [`kafka-share-groups.sh --delete --group ${name}`, (admin) => admin.deleteGroups({ groups: [name] })]
        : [`kafka-share-groups.sh --delete-offsets --group ${name} --topic ${sources}`, deleteOffsets],
  };
}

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
  const offsets = await edgeOffsets(app, topic, to);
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
        `kafka-consumer-groups.sh --reset-offsets --execute --group ${group} --topic ${topic} ${kafkaEdgeFlag(to)}`,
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
