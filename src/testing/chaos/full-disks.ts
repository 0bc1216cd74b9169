/** The check of the scenario `all-disks-full`: clients can still consume, purge and delete, and writers resume afterwards. */
import { setTimeout as sleep } from 'node:timers/promises';
import type { Client } from '../../client/index.ts';
import { createTopic, deleteQueueAndTopics, Steps } from './steps.ts';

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
  const steps = new Steps();
  const { signal } = steps;
  let added = 0;
  const write = async (): Promise<void> => {
    for (; ; await sleep(WRITE_INTERVAL_MS, undefined, { signal })) {
      await jobs.add('job', {}, { id: `job-${added}`, signal });
      added++;
    }
  };

  await createTopic(client, `${name}-unwanted`, { partitions: 1 });
  await jobs.addBulk(Array.from({ length: BACKLOG }, (_, index) => ({ name: 'job', data: {}, id: `first-${index}` })));
  const writerFailure = write().catch((error: Error) => error);
  try {
    await fill();
    await steps.run('noticing the full disks', () =>
      steps.until(async () => (await admin.describeCluster()).nodes.every(({ impaired }) => impaired === 'disk-full')),
    );
    await steps.run('completing a job on full disks', async () => {
      await Promise.race([jobs.work(() => 'done'), jobs.result('first-0', { signal })]);
      await jobs.close();
    });
    await steps.run('looking up a job on full disks', () =>
      steps.until(async () => (await jobs.get('first-0'))?.state === 'completed'),
    );
    await steps.run('purging a queue on full disks', () => admin.queues.purge(name, { final: true }));
    await steps.run('deleting a topic on full disks', () => admin.deleteTopic(`${name}-unwanted`, { final: true }));
    const before = added;
    await makeRoom();
    await steps.run('adding jobs after full disks', async () => {
      const failure = await Promise.race([writerFailure, steps.until(async () => added > before)]);
      if (failure) throw failure;
    });
  } catch (error) {
    await makeRoom();
    return steps.failure(error);
  } finally {
    steps.end();
  }
  await deleteQueueAndTopics(client, name);
  return null;
}
