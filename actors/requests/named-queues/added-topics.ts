/** Refuses to add a topic to a queue if the queue could not keep its guarantees there. */

import { type Fault, fault } from '../../../src/model/faults.ts';
import { minuteText } from '../../../src/model/operations/impact-text.ts';
import { resultsTopicOf } from '../../../src/model/queues/job.ts';
import { missingJobSettings } from '../../../src/model/queues/job-topic.ts';
import {
  deadLetterTopicOf,
  definitionOf,
  type QueueDefinition,
  retryTopicOf,
} from '../../../src/model/queues/named-queue.ts';
import { isCompacted, type Topic } from '../../../src/model/topics/topic.ts';
import type { RequestOf } from '../../../src/requests/request.ts';
import type { Task } from '../../messaging/task.ts';
import { hasMovedKeys, hasRecords, measureLogs, refuseIf } from '../key-placement.ts';
import { catalogStep, type RequestContext } from '../request-context.ts';
import { denyAfterWait } from '../request-guard.ts';
import { consumes, listParts } from './parts.ts';

/** Every worker repeats its queue's topics when it starts, so the topics that the queue has are never refused. */
export function* checkAddedTopics(
  context: RequestContext,
  { name, from = 'begin' }: RequestOf<'defineQueue'>,
  { settings: { jobs, ordered = 'none' } }: QueueDefinition,
  topics: readonly Topic[],
): Task<Fault | null> {
  const isNew = (): boolean => definitionOf(context.metadata.documents, name).kind === 'unused';
  const lacksSetup = (topic: Topic): boolean =>
    jobs === true &&
    topic.name !== retryTopicOf(name) &&
    (isCompacted(topic.settings) || missingJobSettings(topic) !== null);
  const mayReorder = ({ grownAt }: Topic): boolean => ordered !== 'none' && from === 'begin' && grownAt !== undefined;
  const mayRepeat = jobs && from === 'begin' && isNew();
  const doubtful = topics.filter((topic) => mayRepeat || lacksSetup(topic) || mayReorder(topic));
  if (doubtful.length === 0) return null;

  const parts = isNew() ? undefined : yield* listParts(context, name);
  if (parts?.ok === false) return parts.fault;
  for (const topic of doubtful.filter(({ id }) => !parts?.value.some((part) => consumes(part, id)))) {
    const refusal = lacksSetup(topic) ? yield* checkJobTopic(context, topic) : null;
    if (refusal !== null) return refusal;
    const startRefusal =
      (mayRepeat ? yield* checkEarlierQueue(context, name, topic) : null) ??
      (mayReorder(topic) ? yield* checkKeyOrder(context, name, topic) : null);
    // Another client may have created the queue meanwhile, and finished these jobs.
    if (startRefusal !== null && (parts !== undefined || isNew())) return startRefusal;
  }
  return null;
}

/** The queue's coordinator changes the topic when it binds it. This checks that the change is allowed. */
function* checkJobTopic(context: RequestContext, topic: Topic): Task<Fault | null> {
  const { name } = topic;
  if (isCompacted(topic.settings))
    return fault('INVALID_SETTING', `topic ${name} is compacted, which would delete jobs; use another name`);
  const user = context.principal?.();
  const denied = user && denyAfterWait(context.security, user, [{ action: 'alterConfigs', type: 'topic', name }]);
  if (denied) return denied;
  const settings = missingJobSettings(topic) ?? {};
  const validated = yield* catalogStep(context, { type: 'alter', name, settings, validateOnly: true });
  return validated.ok ? null : validated.fault;
}

/** A new queue starts with all records of its topic, so it would run the jobs of a deleted queue again. */
function* checkEarlierQueue(context: RequestContext, name: string, topic: Topic): Task<Fault | null> {
  const outcomeTopics = [resultsTopicOf(name), deadLetterTopicOf(name)]
    .flatMap((one) => context.metadata.topic(one) ?? [])
    .filter(
      ({ createdAt, settings }) => settings.keyIndex && (createdAt >= topic.createdAt || topic.mirror !== undefined),
    );
  const outcomes = yield* measureLogs(
    context,
    outcomeTopics.flatMap(({ partitions }) => partitions),
  );
  if (!outcomes.ok) return outcomes.fault;
  if (outcomes.value.every(({ end }) => end === 0)) return null;
  return refuseIf(
    yield* hasRecords(context, topic),
    `topic ${topic.name} has the finished jobs of an earlier queue, which a new one would run again; give "from" to choose its start`,
    `Delete the topic, or run "callboard queue create ${name} --topic ${topic.name} --set jobs=true --from end".`,
  );
}

const MINUTE_MS = 60_000;

function* checkKeyOrder(context: RequestContext, name: string, topic: Topic): Task<Fault | null> {
  return refuseIf(
    yield* hasMovedKeys(context, topic),
    `topic ${topic.name} has records from before it gained partitions, so the ordered queue ${name} would deliver a key's messages out of order`,
    `Give "from" as end, or as a time. The order holds for the messages since ${minuteText((topic.grownAt ?? 0) + MINUTE_MS)}.`,
  );
}
