/**
 * A replacement is a new copy that is built under a hidden name beside the topic that it replaces. It is filled from that
 * topic's records, and takes over the name in one step of the catalog, which also deletes the old topic with its offsets,
 * queue positions and delayed messages. Until then the old topic is intact, so a replacement can always be abandoned.
 */
import type { DiskSpace } from '../../../runtime/ports.ts';
import type { PartitionId } from '../../../src/model/ids.ts';
import { type Mirror, mirrorDocumentsUnder } from '../../../src/model/mirror/documents.ts';
import { replacementNameOf, type StoredLink } from '../../../src/model/mirror/link.ts';
import { attachmentOf, TOPIC_ATTACHMENTS } from '../../../src/model/mirror/state.ts';
import { parseHead, REMOTE_NAMESPACES } from '../../../src/model/topics/remote.ts';
import { type Topic, type TopicSettings, waitsFor } from '../../../src/model/topics/topic.ts';
import { showBytes } from '../../../src/model/units.ts';
import { resume } from '../../messaging/continuation.ts';
import { type Task, wait } from '../../messaging/task.ts';
import { type MirrorHost, refusal } from '../host.ts';
import type { Follow } from '../manager/settings.ts';

export const frozenOf = (host: MirrorHost, mirror: Mirror): Topic[] =>
  host.topicsOf(mirror).filter((topic) => topic.mirror?.state === 'reversing');

export const replacementsOf = ({ client }: MirrorHost, { id }: Mirror): Topic[] =>
  [...client.topics.all()].filter(({ mirror }) => mirror?.id === id && mirror.replaces !== undefined);

/** The records that are only in the tier pass through the disk too, and stay there at least until they are uploaded again. */
function* bytesForCopyOf(host: MirrorHost, log: PartitionId, settings: TopicSettings): Task<number> {
  const { sizeBytes } = yield* host.partition<'described'>(log, { type: 'describe' });
  const head = host.metadata.documents.get(REMOTE_NAMESPACES.tier, String(log));
  const allBytes = Math.max(sizeBytes, head === undefined ? 0 : parseHead(head).bytes);
  const { localRetentionMs = -1, localRetentionBytes = -1, segmentBytes } = settings;
  const freesDisk = Math.max(localRetentionMs, localRetentionBytes) >= 0 && waitsFor(settings) !== 'all';
  const passingBytes = (host.init.remote?.backlogBytesMax ?? 0) + segmentBytes;
  return freesDisk ? Math.min(allBytes, sizeBytes + passingBytes) : allBytes;
}

/** Refuses unless this node has room for a second copy of its replicas. */
export function* checkReplaceable(host: MirrorHost, topics: readonly Topic[], remedy: string): Task {
  const { metadata, context, init } = host;
  const logs = topics
    .filter((topic) => metadata.topic(replacementNameOf(topic.id)) === undefined)
    .flatMap(({ partitions, settings }) => partitions.map((log) => ({ log, settings })))
    .filter(({ log }) => metadata.cluster.placementOf(log)?.assigned.includes(metadata.node) ?? true);
  const sizes = yield* host.map(logs, ({ log, settings }) => bytesForCopyOf(host, log, settings));
  const needed = sizes.reduce((sum, bytes) => sum + bytes, 0);
  const space = yield* wait<DiskSpace | undefined>((done) =>
    context.disk.space((_, found) => resume(() => done(found))),
  );
  if (space === undefined) return;
  const room = Math.max(0, space.freeBytes - Math.max(init.freeBytesMin, init.freeRatioMin * space.totalBytes));
  if (needed > room)
    throw refusal(
      `a second copy of the topics needs ${showBytes(needed)} on node ${context.node}, which has room for ${showBytes(room)}`,
      `Nothing was changed. ${remedy}`,
    );
}

export const freeze = (host: MirrorHost, { name, id }: Mirror, topic: Topic, sourceTopic: string): Task<Topic> =>
  host.setLink(id, topic.id, {
    name,
    id,
    state: 'reversing',
    sourceTopic,
    ...(topic.mirror && { previous: topic.mirror }),
  });

/** Creates the replacement, or adds the partitions that it lacks. @param step would create the copy under its real name. */
export function* createReplacement(host: MirrorHost, replaced: Topic, step: Follow): Task<Topic> {
  const name = replacementNameOf(replaced.id);
  const existing = host.metadata.topic(name);
  if (existing !== undefined && existing.partitions.length >= step.partitions) return existing;
  // Two topics cannot have the same mapping, and an archive would keep the hidden name.
  const { mqttPrefix, amqpExchange, amqpVhost, archive: given, ...settings } = step.settings;
  const { archive: stored, ...storage } = step.storage ?? {};
  const archive = given ?? (stored && replaced.settings.archive);
  const withheld = {
    ...(mqttPrefix && { mqttPrefix }),
    ...(amqpExchange && { amqpExchange }),
    ...(amqpVhost && { amqpVhost }),
    ...(archive && { archive }),
  };
  const replaces = { topic: replaced.id, name: replaced.name, withheld };
  const link: StoredLink = existing?.mirror ?? { ...step.link, state: 'aside', replaces };
  return yield* host.changeTopic({ ...step, name, link, settings, storage });
}

/** From here on, only the fetchers append to the replacement, and it takes group offsets. */
export function* finishFilling(host: MirrorHost, { id: topic, mirror }: Topic): Task<Topic> {
  const link = { ...(mirror as StoredLink), state: 'copying' } as const;
  return yield* host.setLink(link.id, topic, link);
}

/** Gives each replacement the name of its topic, which must be frozen. */
export function* takeOver(host: MirrorHost, mirror: Mirror, replacements: readonly Topic[]): Task {
  const { documents } = host.metadata;
  const replaced = new Set(replacements.map((topic) => String(topic.mirror?.replaces?.topic)));
  const outdated = ['stop', 'skipped']
    .flatMap((kind) => mirrorDocumentsUnder(documents, `${mirror.id}/${kind}/`))
    .filter(({ key }) => replaced.has(key.split('/').at(-2) ?? ''));
  yield* host.map(replacements, function* ({ id: topic }) {
    yield* updateAttachment(host, yield* host.changeTopic({ action: 'takeOver', topic, mirror: mirror.id }));
  });
  yield* host.write(outdated.map(({ key }) => ({ key, json: null })));
}

/** RocketMQ's config names the id of its topic. */
export function* updateAttachment(host: MirrorHost, { id: topic, name }: Topic): Task {
  const config = JSON.parse(attachmentOf(host.metadata.documents, 'rocketmq', name) ?? 'null');
  const [namespace, prefix] = TOPIC_ATTACHMENTS.rocketmq;
  if (config !== null && config.id !== topic)
    yield* host.write([{ key: prefix + name, json: JSON.stringify({ ...config, id: topic }) }], namespace);
}

export function* removeTopics(host: MirrorHost, { id: mirror }: Mirror, topics: readonly Topic[]): Task {
  yield* host.map(topics, ({ id: topic }) => host.changeTopic({ action: 'remove', topic, mirror }));
}
