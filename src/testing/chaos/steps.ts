/** What the checks of single scenarios share: steps that must not stall, and the removal of their queues. */
import { setTimeout as sleep } from 'node:timers/promises';
import type { Client } from '../../client/index.ts';

const STEP_MS_MAX = 10_000;

export class Steps {
  readonly #ended = new AbortController();
  #current = '';

  /** Aborts once the check has ended. */
  get signal(): AbortSignal {
    return this.#ended.signal;
  }

  async run(what: string, work: () => Promise<unknown>): Promise<void> {
    this.#current = what;
    const timeout = sleep(STEP_MS_MAX, undefined, { signal: this.signal }).then(() => {
      throw new Error(`no progress in ${STEP_MS_MAX / 1_000} s`);
    });
    await Promise.race([work(), timeout]);
  }

  async until(isDone: () => Promise<boolean>): Promise<void> {
    while (!(await isDone())) await sleep(100, undefined, { signal: this.signal });
  }

  /** Describes the failure of the latest step. */
  failure(error: unknown): string {
    return `${this.#current} failed: ${(error as Error).message}`;
  }

  end(): void {
    this.#ended.abort();
  }
}

export async function deleteQueueAndTopics(client: Client, name: string): Promise<void> {
  const admin = client.admin();
  await admin.queues.delete(name);
  for (const topic of await admin.listTopics())
    if (topic.name === name || topic.name.startsWith(`${name}.`)) await admin.deleteTopic(topic.name);
}
