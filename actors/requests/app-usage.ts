/** Measures what apps store, at the leaders of their partitions and at the schedulers and queue coordinators. */
import { type AppRecord, appOfTopic, isOutcomeTopic, mqttTopicOf } from '../../src/model/budgets/app.ts';
import { type AppUsage, reachesLimit, type TopicSizes } from '../../src/model/budgets/app-storage.ts';
import type { Result } from '../../src/model/faults.ts';
import type { PartitionId } from '../../src/model/ids.ts';
import { ARCHIVE_EDITS, ARCHIVE_NAMESPACES, edited, lengthOfLog } from '../../src/model/topics/archive.ts';
import { parseHead, REMOTE_NAMESPACES } from '../../src/model/topics/remote.ts';
import type { Topic } from '../../src/model/topics/topic.ts';
import type { ReplyOf } from '../../src/requests/request.ts';
import { queueLogsInUse } from '../delivery/in-use.ts';
import { gather } from '../messaging/gather.ts';
import type { PartitionRequest, PartitionResponse, Reclaim } from '../partition/contract.ts';
import { COPIES_COMMAND } from '../queue-coordinator/contract.ts';
import { SCHEDULERS } from '../scheduler/contract.ts';
import { askBriefly } from './ask-queue-coordinator.ts';
import type { RequestContext } from './request-context.ts';
import { askScheduler } from './scheduling.ts';

const REQUESTS_IN_FLIGHT = 64;
/** A measurement goes on without a response after this time. */
const RESPONSE_MS = 2_000;
/** A later response counts in the next measurements, because a slow leader still takes writes. */
const LATE_RESPONSE_MS = 60_000;

/** The latest response of a source. Times are monotonic, and those of requests. */
interface Reading {
  sizes: TopicSizes;
  sizesAt: number;
  askedAt: number;
}

/** What the recurring measurement of all apps with a limit has, and one for the API lacks. */
export interface Enforcement {
  /** Stands in for the logs that do not respond in time. */
  readings: ReadonlyMap<PartitionId, Reading>;
  /** Sends to a partition that should free the space of records that are not needed. */
  reclaim(log: PartitionId, message: Reclaim): void;
}

interface Source {
  readonly log: PartitionId;
  /** Absent for a scheduler or queue coordinator, which holds messages of any topic. */
  readonly owner?: Measured;
  readonly reading: Reading;
}

interface Measured {
  readonly app: AppRecord;
  readonly topic: Topic;
  bytes: number;
  scheduledBytes: number;
  copiedBytes: number;
  complete: boolean;
}

/** Calls back with the usage of each named app, in their order. */
export function measureApps(
  context: RequestContext,
  topics: readonly Topic[],
  names: readonly string[],
  enforcement: Enforcement | null,
  then: (usage: AppUsage[]) => void,
): void {
  const byApp = new Map(names.map((name): [string, Measured[]] => [name, []]));
  for (const topic of topics) {
    const app = appOfTopic(context.metadata.documents, topic.name);
    if (app !== undefined)
      byApp.get(app.name)?.push({ app, topic, bytes: 0, scheduledBytes: 0, copiedBytes: 0, complete: true });
  }
  const all = [...byApp.values()].flat();
  const byId = new Map(all.map((one) => [one.topic.id, one]));
  const logs = all.flatMap((owner) => owner.topic.partitions.map((log) => ({ log, owner })));
  const shared = [...SCHEDULERS, ...queueLogsInUse(context.metadata)];
  const sources = [...logs, ...shared.map((log) => ({ log }))].map(
    (source): Source => ({
      ...source,
      reading: enforcement?.readings.get(source.log) ?? { sizes: [], sizesAt: -1, askedAt: -1 },
    }),
  );
  if (enforcement !== null) enforcement.readings = new Map(sources.map(({ log, reading }) => [log, reading]));
  const startedAt = context.monotonic();
  refresh(context, sources, enforcement === null ? RESPONSE_MS : LATE_RESPONSE_MS, () => {
    for (const { log, owner, reading } of sources) {
      for (const [topic, bytes] of reading.sizes) {
        const one = byId.get(topic);
        if (one === undefined) continue;
        one.bytes += bytes;
        if (owner === undefined) one[SCHEDULERS.includes(log) ? 'scheduledBytes' : 'copiedBytes'] += bytes;
      }
      if (reading.sizesAt < startedAt) for (const one of owner ? [owner] : all) one.complete = false;
    }
    then(
      [...byApp.values()].map((measured) => {
        const usage = usageOf(measured);
        if (enforcement !== null) for (const one of measured) reclaimIfDue(one, usage, enforcement.reclaim);
        return usage;
      }),
    );
  });
}

/** The bytes in the tier and the archives, by app. The part of an archive that is deleted or a former owner's is left out. */
export function remoteBytesOfApps({ documents, topic }: RequestContext['metadata']): Map<string, number> {
  const byApp = new Map<string, number>();
  for (const document of [REMOTE_NAMESPACES.tier, ...ARCHIVE_NAMESPACES].flatMap((one) => documents.list(one))) {
    const stored = parseHead(document);
    const app = appOfTopic(documents, stored.topicName)?.name;
    if (app === undefined || (stored.kind === 'tier' && topic(stored.topic) === undefined)) continue;
    const head = stored.kind === 'tier' ? stored : edited(stored, documents.list(ARCHIVE_EDITS));
    const owned = lengthOfLog({ ...head, begin: Math.max(head.begin, head.appFrom ?? 0) });
    byApp.set(app, (byApp.get(app) ?? 0) + Math.round((stored.bytes * owned) / (stored.end - stored.begin || 1)));
  }
  return byApp;
}

function usageOf(all: readonly Measured[]): AppUsage {
  const bytesOf = (some: readonly Measured[]): number => some.reduce((sum, { bytes }) => sum + bytes, 0);
  const prefixed = all.filter(({ app, topic }) => topic.name !== app.vhostTopic);
  return {
    topics: all.map(({ topic }) => topic.name),
    contents: all.map(({ topic, bytes, scheduledBytes, copiedBytes }) => ({
      topic: topic.name,
      partitions: topic.partitions.length,
      bytes,
      scheduledBytes,
      copiedBytes,
    })),
    partitions: prefixed.reduce((sum, { topic }) => sum + topic.partitions.length, 0),
    storedBytes: bytesOf(all),
    outcomeBytes: bytesOf(prefixed.filter(({ topic }) => isOutcomeTopic(topic.name))),
    complete: all.every(({ complete }) => complete),
  };
}

/** Starts at half the limit, so that an app whose MQTT and AMQP consumers keep up does not reach it. */
function reclaimIfDue(
  { app, topic, bytes }: Measured,
  { storedBytes }: AppUsage,
  send: (log: PartitionId, message: Reclaim) => void,
): void {
  if (bytes === 0 || !reachesLimit(app, 2 * storedBytes)) return;
  const isRepartition = /^plugin\.[\w-]+\.repartition$/.test(topic.name);
  const forApp = {
    isFull: reachesLimit(app, storedBytes),
    isMqtt: topic.name === mqttTopicOf(app.name),
    isRepartition,
  };
  for (const log of topic.partitions) send(log, { type: 'reclaim', forApp });
}

function refresh(context: RequestContext, sources: readonly Source[], timeoutMs: number, then: () => void): void {
  const { actor, metadata } = context;
  // Those that the last measurement has skipped go first.
  const pending = sources.toSorted((a, b) => b.reading.askedAt - a.reading.askedAt);
  /** Each further request to such a node would hold up the others. */
  const silent = new Set<number | null>();
  const settle = gather<void>(REQUESTS_IN_FLIGHT, then);
  const askNext = (lane: number): void => {
    let source = pending.pop();
    while (source !== undefined && silent.has(metadata.leaderOf(source.log))) source = pending.pop();
    if (source === undefined) {
      settle(lane);
      return;
    }
    const { reading } = source;
    const leader = metadata.leaderOf(source.log);
    const now = context.monotonic();
    let isLate = false;
    const alarm = actor.alarm(now + RESPONSE_MS, () => {
      isLate = true;
      silent.add(leader);
      askNext(lane);
    });
    reading.askedAt = now;
    askSizes(context, source, now + timeoutMs, (sizes) => {
      if (sizes !== null && now >= reading.sizesAt) Object.assign(reading, { sizes, sizesAt: now });
      actor.forget(alarm);
      if (!isLate) askNext(lane);
    });
  };
  for (let lane = 0; lane < REQUESTS_IN_FLIGHT; lane++) askNext(lane);
}

function askSizes(
  context: RequestContext,
  { log, owner }: Source,
  deadline: number,
  then: (sizes: TopicSizes | null) => void,
): void {
  const { actor, metadata, topics } = context;
  if (owner === undefined && SCHEDULERS.includes(log)) {
    const counted = (reply: Result<unknown>): void =>
      then(reply.ok ? ((reply.value as ReplyOf<'countScheduled'>).sizes ?? []) : null);
    askScheduler(context, log, { call: 'countScheduled', sizes: true }, counted, deadline);
  } else if (owner === undefined) {
    const counted = (reply: Result<unknown>): void =>
      then(reply.ok ? (reply.value as { result: TopicSizes }).result : null);
    const ask = { call: 'queueCommand', extension: COPIES_COMMAND, scope: '', command: null } as const;
    askBriefly(context, log, ask, counted, deadline);
  } else
    actor.ask<PartitionRequest, PartitionResponse & { type: 'described' }>(
      topics.addressOf(log),
      { type: 'describe' },
      (response) => {
        // A follower responds too, without `replicas`, and its log may be empty.
        const isOfLeader = response.type === 'described' && (!metadata.clustered || response.replicas !== undefined);
        then(isOfLeader ? [[owner.topic.id, response.sizeBytes]] : null);
      },
      deadline,
    );
}
