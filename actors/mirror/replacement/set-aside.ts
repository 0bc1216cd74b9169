/**
 * Prepares a frozen topic for its replacement by a copy: the records that the mirror's source lacks go
 * to a topic of their own, at the same offsets. Every step can be repeated after a crash.
 */

import { batchDigests } from '../../../src/core/mirror/digests.ts';
import { fault } from '../../../src/model/faults.ts';
import type { PartitionId } from '../../../src/model/ids.ts';
import { type Mirror, mirrorKeys, readMirrorDocument } from '../../../src/model/mirror/documents.ts';
import type { SetAsideReport } from '../../../src/model/mirror/reports.ts';
import type { Topic } from '../../../src/model/topics/topic.ts';
import type { Task } from '../../messaging/task.ts';
import { attempt, MirrorError, type MirrorHost } from '../host.ts';
import type { SourceTopic } from '../kafka/source.ts';
import { appendRange, readLocal, trimTo } from '../local-log.ts';
import { DerivedRecords } from '../manager/derived-records.ts';
import { type Inspection, LOCAL_READ_BYTES } from '../manager/verification.ts';
import { AdoptedDeliveries } from '../state/deliveries.ts';
import type { Replaced } from '../state/losses.ts';

type Tail = SetAsideReport['partitions'][number];
type Range = Omit<Tail, 'records'>;
type Omission = (partition: number, stored: readonly Uint8Array[]) => Task<ReadonlySet<number>>;

export const SET_ASIDE_PATTERN = '*.set-aside-*';

const setAsideNameOf = ({ name, id }: Topic): string => `${name.slice(0, 200)}.set-aside-${id}`;

export function* setAsideTails(
  inspection: Inspection,
  mirror: Mirror,
  replaced: Replaced,
  promoted: SourceTopic,
  ranges: readonly Range[],
): Task {
  const { host } = inspection;
  const { topic } = replaced;
  const into = setAsideNameOf(topic);
  const key = mirrorKeys.setAside(mirror.id, into);
  if (readMirrorDocument(host.metadata.documents, key) !== undefined) return;
  const deliveries = new AdoptedDeliveries(host, replaced);
  const derived = new DerivedRecords(inspection, replaced);
  for (const range of ranges) yield* read(host, topic, range, (_, stored) => derived.collect(stored));
  yield* derived.findTwins(promoted, ranges);
  const omit: Omission = function* (partition, stored) {
    return new Set([...(yield* deliveries.offsetsIn(partition, stored)), ...(yield* derived.offsetsIn(stored))]);
  };
  const tails: Tail[] = [];
  for (const range of ranges) {
    const records = yield* read(host, topic, range, omit);
    const { partition, from, to, uncertainTo } = range;
    if (records > 0) tails.push({ partition, from, to, records, ...(uncertainTo && { uncertainTo }) });
  }
  if (tails.length === 0) return;
  const aside = yield* host.changeTopic({
    action: 'follow',
    link: { name: mirror.name, id: mirror.id, state: 'aside', sourceTopic: promoted.id },
    name: into,
    partitions: topic.partitions.length,
    settings: { cleanup: 'delete', retentionMs: -1, retentionBytes: -1, batchBytesMax: topic.settings.batchBytesMax },
    configText: {},
  });
  derived.rewind();
  for (const range of ranges) {
    const { partition, from } = range;
    const target = aside.partitions[partition] as PartitionId;
    let start = 0;
    yield* read(host, topic, range, omit, function* (bytes, end) {
      if (bytes.length === 0) return;
      yield* appendRange(host, target, mirror.id, { start, end, bytes });
      start = end;
    });
    if (start > 0) yield* trimTo(host, target, mirror.id, from);
  }
  const records = tails.reduce((sum, tail) => sum + tail.records, 0);
  const report: SetAsideReport = { topic: topic.name, into, records, partitions: tails };
  yield* host.write([{ key, json: JSON.stringify(report) }]);
  host.context.log.warn({ topic: topic.name, into, records }, 'set aside the records that the source lacks');
}

/** A topic of set-aside records becomes an ordinary one once it is complete, and their old topic is gone. */
export function* releaseSetAside(host: MirrorHost, mirror: Mirror): Task {
  for (const { id, name, mirror: link } of host.topicsOf(mirror)) {
    if (link?.state !== 'aside') continue;
    const report = readMirrorDocument<SetAsideReport>(host.metadata.documents, mirrorKeys.setAside(mirror.id, name));
    const holder = report && host.metadata.topic(report.topic);
    if (report === undefined || (holder !== undefined && setAsideNameOf(holder) === name)) continue;
    yield* attempt(host.setLink(mirror.id, id, null));
  }
}

/** For a topic that keeps its tail after all. */
export function* removeSetAside(host: MirrorHost, mirror: Mirror, topic: Topic): Task {
  const aside = host.metadata.topic(setAsideNameOf(topic));
  if (aside?.mirror?.state !== 'aside') return;
  yield* host.write([{ key: mirrorKeys.setAside(mirror.id, aside.name), json: null }]);
  yield* host.changeTopic({ action: 'remove', topic: aside.id, mirror: aside.mirror.id });
}

/** Returns the number of records that are not omitted. */
function* read(
  host: MirrorHost,
  topic: Topic,
  { partition, from, to }: Range,
  omit: Omission,
  visit?: (bytes: Uint8Array, next: number) => Task,
): Task<number> {
  const log = topic.partitions[partition] as PartitionId;
  let records = 0;
  for (let offset = from; offset < to; ) {
    const { bytes, next } = yield* readLocal(host, log, offset, LOCAL_READ_BYTES, (stored) => omit(partition, stored));
    if (next <= offset) throw new MirrorError(fault('UNAVAILABLE', `offset ${offset} cannot be read`));
    for (const { count } of batchDigests(bytes)) records += count;
    if (visit) yield* visit(bytes, next);
    offset = next;
  }
  return records;
}
