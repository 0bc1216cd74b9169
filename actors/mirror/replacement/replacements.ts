/**
 * A replacement is a new copy that is built under a hidden name beside the topic that it replaces. It is filled from that
 * topic's records, and takes over the name in one step of the catalog, which also deletes the old topic with its offsets,
 * queue positions and delayed messages. Until then the old topic is intact, so a replacement can always be abandoned.
 */
import type { DiskSpace } from '../../../runtime/ports.ts';
import { coordinatorOf } from '../../../src/core/group/hash.ts';
import { FORMATS_DOCUMENTS, markerOf, notSupported, supports } from '../../../src/model/features.ts';
import { GROUP_PARTITIONS, id, type Offset, type TopicId } from '../../../src/model/ids.ts';
import { type Mirror, mirrorDocumentsUnder } from '../../../src/model/mirror/documents.ts';
import { replacementNameOf, type StoredLink } from '../../../src/model/mirror/link.ts';
import { attachmentOf, TOPIC_ATTACHMENTS } from '../../../src/model/mirror/state.ts';
import { quoteShort } from '../../../src/model/text.ts';
import type { Topic } from '../../../src/model/topic.ts';
import { showBytes } from '../../../src/model/units.ts';
import { resume } from '../../messaging/continuation.ts';
import { type Task, wait } from '../../messaging/task.ts';
import { MirrorError, type MirrorHost, refusal } from '../host.ts';
import { askCoordinator } from '../manager/groups.ts';
import type { Follow } from '../manager/settings.ts';

/** By the id of a replaced topic: its replacement, and up to which offset each partition has the same records. */
export type Successors = ReadonlyMap<TopicId, { readonly topic: Topic; readonly sharedTo?: readonly number[] }>;

const OFFSETS_PER_COMMIT = 500;
const COORDINATORS = Array.from({ length: GROUP_PARTITIONS }, (_, index) => index + 1);

export const frozenOf = (host: MirrorHost, mirror: Mirror): Topic[] =>
  host.topicsOf(mirror).filter((topic) => topic.mirror?.state === 'reversing');

export const replacementsOf = ({ client }: MirrorHost, { id }: Mirror): Topic[] =>
  [...client.topics.all()].filter(({ mirror }) => mirror?.id === id && mirror.replaces !== undefined);

/** Refuses unless every node knows replacements, and this node has room for a second copy of its replicas. */
export function* checkReplaceable(host: MirrorHost, topics: readonly Topic[], remedy: string): Task {
  const { metadata, context, init } = host;
  if (!supports(metadata.cluster, 'replacements'))
    throw new MirrorError(notSupported('replacements', 'INVALID_REQUEST'));
  const logs = topics
    .filter((topic) => metadata.topic(replacementNameOf(topic.id)) === undefined)
    .flatMap(({ partitions }) => partitions)
    .filter((log) => metadata.cluster.placementOf(log)?.assigned.includes(metadata.node) ?? true);
  const described = yield* host.map(logs, (log) => host.partition<'described'>(log, { type: 'describe' }));
  const needed = described.reduce((sum, { sizeBytes }) => sum + sizeBytes, 0);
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
  host.changeTopic({
    ...{ action: 'link', topic: topic.id, mirror: id },
    link: { name, id, state: 'reversing', sourceTopic, ...(topic.mirror && { previous: topic.mirror }) },
  });

/** Creates the replacement, or adds the partitions that it lacks. @param step would create the copy under its real name. */
export function* createReplacement(host: MirrorHost, replaced: Topic, step: Follow): Task<Topic> {
  const name = replacementNameOf(replaced.id);
  const existing = host.metadata.topic(name);
  if (existing !== undefined && existing.partitions.length >= step.partitions) return existing;
  if (existing === undefined) yield* host.write([markerOf('replacements')], FORMATS_DOCUMENTS);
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
  return yield* host.changeTopic({ action: 'link', topic, mirror: link.id, link });
}

/**
 * Gives the replacements the group offsets of their topics. Returns the groups that have members, and so keep none.
 * @param keepsOwn an offset that a local client has committed stays one that the source's does not replace.
 */
export function* carryOffsets(
  host: MirrorHost,
  mirror: Mirror,
  successors: Successors,
  keepsOwn: boolean,
): Task<string[]> {
  const occupied: string[] = [];
  yield* host.map(COORDINATORS, function* (coordinator) {
    const all = yield* askCoordinator(host, coordinator, { call: 'groups' });
    const listed = yield* askCoordinator(host, coordinator, { call: 'groups', mirror: mirror.id });
    const following = new Set((listed.call === 'groups' ? (listed.mirrored ?? []) : []).map(([group]) => group));
    for (const { group } of all.call === 'groups' ? all.groups : []) {
      const as = keepsOwn && !following.has(group) ? {} : { mirror: mirror.id };
      if (!(yield* carryGroup(host, group, successors, as))) occupied.push(quoteShort(group));
    }
  });
  return occupied;
}

function* carryGroup(host: MirrorHost, group: string, successors: Successors, as: { mirror?: string }): Task<boolean> {
  const coordinator = coordinatorOf(group);
  const reply = yield* askCoordinator(host, coordinator, { call: 'committed', group, reportsVacancy: true });
  if (reply.call !== 'committed') return true;
  const offsets = reply.parts.flatMap(({ topic, partition, offset, metadata }) => {
    const successor = successors.get(topic);
    if (successor?.topic.partitions[partition] === undefined || offset < 0) return [];
    const shared = Math.min(offset, successor.sharedTo ? (successor.sharedTo[partition] ?? 0) : offset);
    const text = shared < offset ? '' : metadata;
    return { topic: successor.topic.id, partition, offset: id<Offset>(shared), metadata: text, leaderEpoch: -1 };
  });
  if (offsets.length > 0 && !reply.isVacant) return false;
  for (let at = 0; at < offsets.length; at += OFFSETS_PER_COMMIT) {
    const some = offsets.slice(at, at + OFFSETS_PER_COMMIT);
    const ask = { call: 'commitOffsets', group, member: '', generation: -1, offsets: some, ...as } as const;
    const committed = yield* askCoordinator(host, coordinator, ask);
    const faults = committed.call === 'commitOffsets' ? committed.parts.flatMap((part) => part.fault ?? []) : [];
    const failure = faults.find(({ code }) => code !== 'VERSION_CONFLICT');
    if (failure !== undefined) throw new MirrorError(failure);
  }
  return true;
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
