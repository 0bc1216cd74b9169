/** Runs the jobs of `testPlugin`, and stores their outcomes as a queue does. */
import { resultJsonOf } from '../client/jobs/attempt.ts';
import type { JobData, JobResult, RunningJob } from '../client/jobs/types.ts';
import { errorText } from '../client/queue/content.ts';
import type { ReceivedMessage } from '../client/received-message.ts';
import { DEFAULT_JOB_NAME, JOB, resultsTopicOf } from '../model/queues/job.ts';
import { deadLetterTopicOf } from '../model/queues/named-queue.ts';
import { PROPERTY, textHeader } from '../records/properties.ts';
import type { MemoryBroker } from './plugin-broker.ts';

/** The handlers for `work` of `testPlugin`, by the names of their jobs. */
export type TestedJobHandlers<Types> = {
  readonly [Name in keyof Types]?: (
    job: Pick<RunningJob<JobData<Types[Name]>>, 'id' | 'data'>,
  ) => JobResult<Types[Name]> | Promise<JobResult<Types[Name]>>;
};

/** Returns whether the job has ended. One that has expired ends without running. */
export async function runJob(
  broker: MemoryBroker,
  job: ReceivedMessage,
  handlers: object,
  now: number,
): Promise<boolean> {
  if (Number(job.header(PROPERTY.expiresAt)) <= now) return true;
  const handler = new Map(Object.entries(handlers)).get(job.header(JOB.name) ?? DEFAULT_JOB_NAME);
  if (handler === undefined) return false;
  const store = (topic: string, state: string, report: object): void => {
    const outcome = [
      textHeader(JOB.outcome, JSON.stringify({ state })),
      textHeader(JOB.report, JSON.stringify(report)),
    ];
    broker.append({
      topic: broker.topic(topic).id,
      key: job.key,
      value: job.value,
      headers: [...job.headers, ...outcome],
    });
  };
  try {
    const result = await handler({ id: job.header(PROPERTY.messageId), data: job.json() });
    resultJsonOf(result);
    store(resultsTopicOf(job.topic), 'completed', { result });
  } catch (error) {
    store(deadLetterTopicOf(job.topic), 'failed', { error: { message: errorText(error) } });
  }
  return true;
}
