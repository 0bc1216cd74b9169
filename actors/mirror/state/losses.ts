/**
 * Finds the messages that end with a topic when a reversal replaces it, and that the promoted side never got.
 *
 * Payloads are appended in order, so a waiting delayed message counts as lost if its payload is at or after the payload
 * log's end offset in `origin.adoptedTo`. This test works even after the logs have been trimmed.
 *
 * The list of repeating messages in `origin.adopted` may be cut short, so the state log is also replayed up to the cut, if
 * it still reaches back that far. A repeating message counts as lost if it is neither in the list nor in the replayed
 * state.
 */

import { groupBy } from '../../../src/base/collections.ts';
import type { Schedule } from '../../../src/core/delivery/schedule/schedule.ts';
import { id, type PartitionId, SCHEDULER_PARTITIONS } from '../../../src/model/ids.ts';
import type { TopicOrigin } from '../../../src/model/mirror/link.ts';
import { REPEAT_HEADER } from '../../../src/model/queues/repeat.ts';
import type { Topic } from '../../../src/model/topics/topic.ts';
import type { Task } from '../../messaging/task.ts';
import { attempt, MirrorError, type MirrorHost } from '../host.ts';
import { Side } from './side.ts';
import { counted, Survey, titleOf } from './survey.ts';

export interface Replaced {
  readonly topic: Topic;
  readonly adoptedTo: TopicOrigin['adoptedTo'];
  readonly adopted: TopicOrigin['adopted'];
}

export function* lossesOf(host: MirrorHost, replaced: readonly Replaced[]): Task<string[]> {
  const losses: string[] = [];
  for (const together of groupBy(replaced, ({ adoptedTo }) => JSON.stringify(adoptedTo)).values()) {
    const topics = together.map(({ topic }) => topic);
    const adoptedTo = together[0]?.adoptedTo;
    losses.push(...(yield* adoptedTo ? scheduledSince(host, together, new Map(adoptedTo)) : allOf(host, topics)));
  }
  return losses;
}

/** For a promoted side that has none of the state. A partition queue's messages are just the records of its topic. */
function* allOf(host: MirrorHost, topics: readonly Topic[]): Task<string[]> {
  const { units } = yield* Survey.of(yield* Side.own(host));
  return [...units.values()]
    .filter((unit) => unit.kind !== 'parts' && topics.some((topic) => unit.topics.has(topic.id)))
    .filter(
      ({ kind, counts, members }) => counts.messages + counts.retained > 0 || (kind === 'schedule' && members.size),
    )
    .map(titleOf);
}

/** Payloads are appended in order, so those from the copied end on are the later ones. */
function* scheduledSince(host: MirrorHost, topics: Replaced[], ends: ReadonlyMap<PartitionId, number>): Task<string[]> {
  const present = yield* Side.own(host);
  const past = yield* Side.own(host, new Map(present.schedulerLogs.map((log) => [log, ends.get(log) ?? 0])));
  const names = new Map(topics.map(({ topic }) => [topic.id, topic.name]));
  const known = new Map(topics.map(({ topic, adopted }) => [topic.id, adopted?.repeats]));
  const delayed = new Map<string, number>();
  const repeats = new Set<string>();
  const repeatsOf = (schedule: Schedule): string[] =>
    schedule.repeats
      .all()
      .flatMap(({ topic, name }) =>
        names.has(topic) && !known.get(topic)?.includes(name)
          ? `topic ${names.get(topic)} (the repeating message ${name})`
          : [],
      );
  for (const log of present.schedulerLogs) {
    const copiedTo = ends.get(id(log + SCHEDULER_PARTITIONS)) ?? 0;
    yield* present.withSchedule(log, function* (schedule) {
      for (const repeat of repeatsOf(schedule)) repeats.add(repeat);
      for (const target of schedule.targets()) {
        const name = names.get(target.id.topic);
        if (name === undefined) continue;
        const due: number[] = [];
        let count = 0;
        for (const { offset, deliverAt } of target.waiting.from({ deliverAt: 0, id: 0 })) {
          if (offset < copiedTo) continue;
          count++;
          if (deliverAt <= host.context.now()) due.push(offset);
        }
        // The promoted side sends the ticks of repeating messages itself.
        yield* present.records(id(log + SCHEDULER_PARTITIONS), Float64Array.from(due).sort(), function* ({ headers }) {
          if (headers.some(({ key }) => key === REPEAT_HEADER.tick)) count--;
        });
        if (count > 0) delayed.set(name, (delayed.get(name) ?? 0) + count);
      }
    });
    if (repeats.size === 0) continue;
    // If the log no longer reaches back to the cut, all the remaining ones are named.
    const failure = yield* attempt(
      // biome-ignore lint/correctness/useYield: the visitor has nothing to wait for.
      past.withSchedule(log, function* (schedule) {
        for (const repeat of repeatsOf(schedule)) repeats.delete(repeat);
      }),
    );
    if (failure instanceof MirrorError && failure.fault.retryable) throw failure;
  }
  return [...[...delayed].map(([name, count]) => `topic ${name} (${counted(count, 'delayed message')})`), ...repeats];
}
