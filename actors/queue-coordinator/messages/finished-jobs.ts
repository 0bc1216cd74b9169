/** What a coordinator needs to know of the jobs that have left its queue, for the results or the dead-letter topic. */
import type { MovedMessage } from '../../../src/core/delivery/move.ts';
import type { Queue } from '../../../src/core/delivery/queue.ts';
import { id } from '../../../src/model/ids.ts';
import { MIB } from '../../../src/model/limits.ts';
import type { StoredMessage } from '../../../src/model/message.ts';
import {
  JOB,
  JOBS_PER_REQUEST_MAX,
  type JobOutcome,
  ownIdOf,
  RESULT_PARTITIONS,
  resultsTopicOf,
  tokenOf,
} from '../../../src/model/queues/job.ts';
import { type HeldMessage, NO_OFFSET } from '../../../src/model/queues/queue.ts';
import { DEAD_LETTER, headerText } from '../../../src/records/properties.ts';
import { type Task, wait } from '../../messaging/task.ts';
import type { Queues, Reads } from '../roles.ts';
import { countEnding, plainlyHeld } from './held.ts';
import { partitionsOf, searchTopic, type TopicPartition } from './steps.ts';

const UNSTORED_BYTES_MAX = 4 * MIB;

/** Includes the token of the last job with each id that has ended in this state. */
export function* finishedTokens(
  engine: Queues,
  queue: Queue,
  state: JobOutcome['state'],
  ids: readonly string[],
): Task<Set<string>> {
  const tokens = new Set<string>();
  for (const topicPartition of finishedPlaces(engine, queue, state))
    for (const token of yield* tokensIn(engine, topicPartition, ids)) tokens.add(token);
  return tokens;
}

function finishedPlaces(engine: Queues, queue: Queue, state: JobOutcome['state']): TopicPartition[] {
  const name = state === 'failed' ? queue.settings.deadLetterTopic : resultsTopicOf(queue.ref.name);
  const topic = engine.client.topics.get(name);
  const topicPartitions = topic === undefined ? [] : partitionsOf(topic);
  return topicPartitions.filter(({ partition }) => state === 'failed' || partition === RESULT_PARTITIONS[state]);
}

function* tokensIn(engine: Queues, topicPartition: TopicPartition, ids: readonly string[]): Task<string[]> {
  const tokens = (engine.mover.state.targets.get(topicPartition.log)?.messages ?? []).map(tokenOf);
  for (let done = 0; done < ids.length; ) {
    const { messages, answered = 0 } = yield* searchTopic(engine, topicPartition, {
      latest: ids.slice(done, done + JOBS_PER_REQUEST_MAX),
    });
    tokens.push(...messages.map(tokenOf));
    done += answered;
  }
  return tokens.filter((token) => token !== undefined);
}

/** The mover's records of jobs that have ended in this state, by partition. The first `sent` of them are in flight. */
function unstored(engine: Queues, queue: Queue, state: JobOutcome['state']) {
  const isIts = ({ headers }: MovedMessage): boolean =>
    state !== 'failed' || headerText(headers, DEAD_LETTER.queue) === queue.ref.name;
  return finishedPlaces(engine, queue, state).map((place) => {
    const { messages = [], count = 0 } = engine.mover.state.targets.get(place.log) ?? {};
    return { place, messages: messages.filter(isIts), sent: messages.slice(0, count).filter(isIts).length };
  });
}

/** Counts the jobs that have ended in this state, and whose records are not in their topic yet. */
export function* countUnstored(engine: Queues, queue: Queue, state: JobOutcome['state']): Task<number> {
  let count = countEnding(queue, state);
  for (const { place, messages, sent } of unstored(engine, queue, state)) {
    count += messages.length;
    const last = messages[sent - 1];
    if (last === undefined) continue;
    // The batch in flight may be stored although the mover has not learnt of that.
    const [stored] = (yield* searchTopic(engine, place, { latest: [ownIdOf(last.headers) ?? ''] })).messages;
    const outcome = headerText(last.headers, JOB.outcome);
    if (stored && stored.timestamp >= last.timestamp && headerText(stored.headers, JOB.outcome) === outcome)
      count -= sent;
  }
  return count;
}

/** The latest end of each of these jobs that is still in the mover, up to about 4 MiB. Null marks the first beyond that. */
export function* findUnstored(
  engine: Reads,
  queue: Queue,
  ids: readonly string[],
): Task<Map<string, HeldMessage | null>> {
  const found = new Map<string, HeldMessage | null>();
  const wanted = new Set(ids);
  const latest = new Map<string, readonly [JobOutcome['state'], TopicPartition, MovedMessage]>();
  for (const state of ['failed', 'cancelled', 'completed'] as const)
    for (const { place, messages } of unstored(engine, queue, state))
      for (const message of messages) {
        const jobId = ownIdOf(message.headers) ?? '';
        if (wanted.has(jobId) && message.timestamp >= (latest.get(jobId)?.[2].timestamp ?? 0))
          latest.set(jobId, [state, place, message]);
      }
  let bytes = 0;
  for (const jobId of ids.filter((one) => latest.has(one))) {
    const [state, topicPartition, message] = latest.get(jobId) as [JobOutcome['state'], TopicPartition, MovedMessage];
    found.set(jobId, null);
    if (bytes >= UNSTORED_BYTES_MAX) break;
    bytes += message.size;
    const { valueFrom, headers } = message;
    const source = valueFrom
      ? yield* wait<StoredMessage | null>((then) => engine.reader.read(valueFrom, then))
      : message;
    const outcome: JobOutcome = JSON.parse(headerText(headers, JOB.outcome) ?? '{}');
    const { attempts = 0, history = '', queuedAt: timestamp = message.timestamp, run } = outcome;
    found.set(jobId, {
      ...plainlyHeld(
        { ...message, ...topicPartition, offset: NO_OFFSET, timestamp: id(timestamp), value: source?.value ?? null },
        state,
      ),
      ...{ attempts, history, error: headerText(headers, DEAD_LETTER.error) ?? '', ...(run && { run }) },
    });
  }
  return found;
}
