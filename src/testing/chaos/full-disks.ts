/** The check of the scenario `all-disks-full`: clients can still consume, purge and delete, and writers resume afterwards. */
import { setTimeout as sleep } from 'node:timers/promises';
import type { Client } from '../../client/index.ts';

const STEP_MS_MAX = 10_000;
const BACKLOG = 20;
const WRITE_INTERVAL_MS = 20;

/**
 * Works on a job queue of its own, which it deletes again.
 * @returns the step that stalled or failed, or null.
 */
export async function checkFullDisks(
  client: Client,
  name: string,
  fill: () => void | Promise<void>,
  makeRoom: () => Promise<void>,
): Promise<string | null> {
  const admin = client.admin();
  const jobs = client.jobs(name);
  const ended = new AbortController();
  const { signal } = ended;
  let current = '';
  const step = async (what: string, work: () => Promise<unknown>): Promise<void> => {
    current = what;
    const timeout = sleep(STEP_MS_MAX, undefined, { signal }).then(() => {
      throw new Error(`no progress in ${STEP_MS_MAX / 1_000} s`);
    });
    await Promise.race([work(), timeout]);
  };
  const until = async (isDone: () => Promise<boolean>): Promise<void> => {
    while (!(await isDone())) await sleep(100, undefined, { signal });
  };
  let added = 0;
  const write = async (): Promise<void> => {
    for (; ; await sleep(WRITE_INTERVAL_MS, undefined, { signal })) {
      await jobs.add('job', {}, { id: `job-${added}`, signal });
      added++;
    }
  };

  await admin.createTopic(`${name}-unwanted`, { partitions: 1 });
  await jobs.addBulk(Array.from({ length: BACKLOG }, (_, index) => ({ name: 'job', data: {}, id: `first-${index}` })));
  const writerFailure = write().catch((error: Error) => error);
  try {
    await fill();
    await step('noticing the full disks', () =>
      until(async () => (await admin.describeCluster()).nodes.every(({ impaired }) => impaired === 'disk-full')),
    );
    await step('completing a job on full disks', async () => {
      await Promise.race([jobs.work(() => 'done'), jobs.result('first-0', { signal })]);
      await jobs.close();
    });
    await step('looking up a job on full disks', () =>
      until(async () => (await jobs.get('first-0'))?.state === 'completed'),
    );
    await step('purging a queue on full disks', () => admin.queues.purge(name));
    await step('deleting a topic on full disks', () => admin.deleteTopic(`${name}-unwanted`));
    const before = added;
    await makeRoom();
    await step('adding jobs after full disks', async () => {
      const failure = await Promise.race([writerFailure, until(async () => added > before)]);
      if (failure) throw failure;
    });
  } catch (error) {
    await makeRoom();
    return `${current} failed: ${(error as Error).message}`;
  } finally {
    ended.abort();
  }
  await admin.queues.delete(name);
  for (const topic of await admin.listTopics())
    if (topic.name === name || topic.name.startsWith(`${name}.`)) await admin.deleteTopic(topic.name);
  return null;
}
