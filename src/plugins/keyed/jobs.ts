/**
 * The jobs that actors add, and their answers. The headers and the alarm's name are part of the data format.
 *
 * A job is a record of its queue's topic, so it is committed with the rest of the turn. If the actor awaits an answer, the
 * job names the actor in a header, and the actor gets an alarm whose name holds the handler and the job's random id. The
 * queue copies each finished job to its results or its dead letters, which the plugin reads like any other source.
 *
 * The alarm is the only proof that an answer is awaited. The first answer removes it, so the second outcome of a job that
 * was retried by hand reaches no handler, and neither does a job that a client has made up. If no outcome is stored in
 * time, as for a job that was removed or purged, the alarm fires and becomes the answer.
 */
import { randomUUID } from 'node:crypto';
import { strictJson } from '../../base/strict-json.ts';
import { jobMessage } from '../../client/jobs/record.ts';
import { duration } from '../../client/options.ts';
import { parsedHeader } from '../../client/queue/entries.ts';
import type { AttemptReport } from '../../client/queue/job-lookup.ts';
import { ReceivedMessage } from '../../client/received-message.ts';
import { isActorKey } from '../../model/components/keyed-actors.ts';
import { type Fault, fault } from '../../model/faults.ts';
import { JOB, type JobOutcome, outcomeTopicsOf, ownIdOf } from '../../model/queues/job.ts';
import { deadLetterTopicOf, declaredSettings, type QueueDefinition } from '../../model/queues/named-queue.ts';
import { DEAD_LETTER, headerNumber, headerText, PROPERTY } from '../../records/properties.ts';
import { faultOf } from '../broker.ts';
import { JOB_SETUP } from '../job-setup.ts';
import { denialsOf, requireAccess } from '../owner.ts';
import { expect } from '../worker/definition.ts';
import type { Draft } from '../worker/publisher.ts';
import type { ActorJobOptions, JobAnswer } from './api.ts';
import type { KeyedTools } from './tools.ts';
import { traceHeadersOf } from './trace.ts';

/** In a job: the plugin and the key of the actor that awaits it, as JSON. */
const AWAITED_BY = 'job.actor';
/** In an answer: the job's id. */
export const ANSWERED_JOB = 'actor-job';
const ALARM_PREFIX = 'callboard.job ';
const OPTIONS = ['replyTo', 'timeoutMs', 'attempts', 'backoff', 'delayMs', 'priority', 'key', 'runMsMax', 'stallsMax'];
/** How long this node may take to learn of a queue that was just created. */
const CREATED_MS = 1_000;

/** The lookups of one transaction, by name. */
export type FoundQueues = Map<string, readonly [queue: QueueDefinition | Fault | undefined, denial: Fault | undefined]>;

/** The job that an alarm stands for. Undefined for an alarm of the user's. */
export function awaitedJobOf(alarm: string): { readonly handler: string; readonly id: string } | undefined {
  if (!alarm.startsWith(ALARM_PREFIX)) return undefined;
  const [handler = '', id = ''] = alarm.slice(ALARM_PREFIX.length).split(' ');
  return { handler, id };
}

/** Returns a job's record, and the alarm for an awaited one. @throws if an option is invalid, or cannot be honoured. */
export function newJob(
  tools: KeyedTools,
  key: string,
  queue: string,
  name: string,
  data: unknown,
  options: ActorJobOptions,
) {
  for (const option of Object.keys(options))
    expect(OPTIONS.includes(option), 'an option of add', option, OPTIONS.join(', '));
  const { replyTo, timeoutMs } = options;
  // The client only warns of a Map or a Set in a job, and an actor has no caller to warn.
  strictJson(data ?? null, "the job's data");
  const [id, message] = [randomUUID(), jobMessage(queue, name, data, options)];
  const delayMs = Math.ceil(duration('delayMs', options.delayMs ?? 0));
  message.headers[PROPERTY.messageId] = id;
  message.headers[JOB.token] = id;
  if (delayMs > 0) message.headers[JOB.delay] = String(delayMs);
  expect(timeoutMs === undefined || replyTo !== undefined, 'timeoutMs', timeoutMs, 'none without replyTo');
  if (replyTo === undefined) return { id, message };
  const { on = {}, jobs = [] } = tools.behavior;
  expect(Object.hasOwn(on, replyTo), 'replyTo', replyTo, `a handler of on: ${Object.keys(on).join(', ')}`);
  if (!jobs.includes(queue)) throw new TypeError(`replyTo needs the member jobs: ['${queue}'] in defineActors`);
  const waitMs = delayMs + Math.ceil(duration('timeoutMs', timeoutMs ?? '7d'));
  expect(waitMs > delayMs, 'timeoutMs', timeoutMs, 'at least 1 ms');
  message.headers[AWAITED_BY] = JSON.stringify({ plugin: tools.name, key });
  message.headers[PROPERTY.expiresAt] = String(Math.ceil(tools.clock.now()) + waitMs);
  return { id, message, alarm: { name: `${ALARM_PREFIX}${replyTo} ${id}`, waitMs } };
}

/** Returns a fault in place of a job that its queue cannot honour. The topic alone would also take a job that never runs. */
export async function checkJob(tools: KeyedTools, job: Draft, found: FoundQueues): Promise<Draft | Fault> {
  const { topic: name, headers } = job;
  if (!found.has(name))
    found.set(name, await Promise.all([findQueue(tools, name).catch(faultOf), denialOfAnswers(tools, name)]));
  const [queue, denial] = found.get(name) ?? [];
  if (queue !== undefined && 'code' in queue) return queue;
  if (!queue?.settings.jobs)
    return fault('UNKNOWN_QUEUE', `job queue ${name} does not exist; create it, or add it to jobs in defineActors`);
  const { priorityMax, deadLetterTopic, poison } = declaredSettings(queue);
  if ((headerNumber(headers, PROPERTY.priority) ?? 0) > priorityMax)
    return fault('INVALID_SETTING', `the job's priority is above ${priorityMax}, the priorityMax of queue ${name}`);
  const reportsFailures = deadLetterTopic === deadLetterTopicOf(name) && poison !== 'park';
  if (headerText(headers, AWAITED_BY) === undefined) return job;
  if (reportsFailures) return denial ?? job;
  return fault('INVALID_SETTING', `replyTo needs poison=dead-letter and the default deadLetterTopic in queue ${name}`);
}

/** Without the right to read a job's outcome, the actor would be told that a completed job has timed out. */
async function denialOfAnswers({ broker, name: actors }: KeyedTools, queue: string): Promise<Fault | undefined> {
  const [denial] = (await denialsOf(broker, { actors, action: 'read', topics: outcomeTopicsOf(queue) })).values();
  return denial;
}

/** Only the queues in `jobs` are created, because other names may come from a caller. */
async function findQueue({ broker, behavior, name: actors }: KeyedTools, name: string) {
  const [queue, topic] = await Promise.all([broker.findQueue(name), broker.findTopic(name)]);
  if (queue?.settings.jobs && topic !== null) return queue;
  if (!behavior.jobs?.includes(name)) return undefined;
  await requireAccess(broker, { actors, action: 'write', topics: [name] });
  await broker.ask(JOB_SETUP, { type: 'setUpJobs', name });
  return broker.findQueue(name, CREATED_MS);
}

export const timedOut = (id: string): JobAnswer => ({ id, state: 'timedOut', error: 'the job did not finish in time' });

/**
 * Makes a message for the awaiting actor from a record of a queue's results or dead letters. Of the job's headers it keeps
 * only the trace, because any producer of the queue can choose them. Undefined unless the job names this plugin.
 */
export function answerMessageOf({ name, topics }: KeyedTools, record: ReceivedMessage): ReceivedMessage | undefined {
  const { plugin, key } = parsedHeader<{ plugin: string; key: string }>(record, AWAITED_BY);
  const id = ownIdOf(record.headers);
  if (plugin !== name || !isActorKey(key) || id === undefined) return undefined;
  const headers = [{ key: ANSWERED_JOB, value: Buffer.from(id) }];
  for (const [name, text] of traceHeadersOf(record)) headers.push({ key: name, value: Buffer.from(text) });
  const content = { key: Buffer.from(key), value: Buffer.from(JSON.stringify(answerOf(id, record))), headers };
  return new ReceivedMessage({
    ...content,
    topic: topics.inbox,
    partition: -1,
    offset: -1,
    timestamp: record.timestamp,
  });
}

function answerOf(id: string, record: ReceivedMessage): JobAnswer {
  const { state } = parsedHeader<JobOutcome>(record, JOB.outcome);
  const { result, error } = parsedHeader<AttemptReport>(record, JOB.report);
  if (state === 'completed') return { id, state, result };
  if (state === 'cancelled') return { id, state, error: 'the job was cancelled' };
  const reason = record.header(DEAD_LETTER.reason);
  if (reason === 'expired') return timedOut(id);
  return { id, state: 'failed', error: String(error?.message ?? record.header(DEAD_LETTER.error) ?? reason) };
}
