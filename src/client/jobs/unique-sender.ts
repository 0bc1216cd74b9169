/** Sends the jobs that have ids of their own to their queue's coordinator, in batches. */

import { JOBS_PER_REQUEST_MAX } from '../../model/job.ts';
import { KIB } from '../../model/limits.ts';
import { contentBytes, type MessageContent } from '../../model/message.ts';
import { aborted, type CallboardError, toError } from '../errors.ts';
import { Fifo } from '../fifo.ts';
import type { JobsHost } from './host.ts';

interface Waiting {
  readonly content: MessageContent;
  readonly delayMs: number;
  readonly signal: AbortSignal | undefined;
  resolve(holder: string | null): void;
  reject(error: CallboardError): void;
}

const REQUEST_BYTES = 512 * KIB;
/** One job can cause these, and the broker then refuses its whole request. */
const RESENT_ALONE: readonly CallboardError['code'][] = [
  'DELAY_TOO_LONG',
  'BATCH_TOO_LARGE',
  'FRAME_TOO_LARGE',
  'INVALID_RECORD',
  'REJECTED_RECORD',
];

export class UniqueSender {
  readonly #host: JobsHost;
  readonly #name: string;
  readonly #waiting = new Fifo<Waiting>();
  #isSending = false;

  constructor(host: JobsHost, name: string) {
    this.#host = host;
    this.#name = name;
  }

  /** Resolves with null, or with the token of the job that has the id. A job whose signal has aborted is not sent. */
  send(content: MessageContent, delayMs: number, signal: AbortSignal | undefined): Promise<string | null> {
    return new Promise((resolve, reject) => {
      this.#waiting.push({ content, delayMs, signal, resolve, reject });
      if (!this.#isSending) void this.#drain();
    });
  }

  /** One request at a time keeps the order, and lets the next one grow meanwhile. */
  async #drain(): Promise<void> {
    this.#isSending = true;
    await new Promise<void>((resolve) => this.#host.connection.options.world.clock.soon(resolve));
    while (this.#waiting.size > 0) {
      const jobs: Waiting[] = [];
      for (let bytes = 0; this.#waiting.size > 0 && jobs.length < JOBS_PER_REQUEST_MAX && bytes < REQUEST_BYTES; ) {
        const job = this.#waiting.shift() as Waiting;
        if (job.signal?.aborted) job.reject(aborted(job.signal));
        else jobs.push(job);
        bytes += contentBytes(job.content);
      }
      if (jobs.length > 0) await this.#request(jobs);
    }
    this.#isSending = false;
  }

  async #request(jobs: readonly Waiting[]): Promise<void> {
    const { connection, topics } = this.#host;
    try {
      const { added, tokens } = await connection.call({
        call: 'addJobs',
        queue: { name: this.#name },
        topic: (await topics.resolve(this.#name)).id,
        messages: jobs.map(({ content }) => content),
        delaysMs: jobs.map(({ delayMs }) => delayMs),
      });
      for (const [index, job] of jobs.entries()) job.resolve(added[index] ? null : (tokens?.[index] ?? ''));
    } catch (thrown) {
      const error = toError(thrown);
      if (jobs.length === 1 || !RESENT_ALONE.includes(error.code)) {
        // The rest would wait as long for the same answer.
        const rest = error.code === 'TIMED_OUT' || error.code === 'DISCONNECTED' ? this.#waiting.size : 0;
        for (const job of [...jobs, ...Array.from({ length: rest }, () => this.#waiting.shift() as Waiting)])
          job.reject(error);
        return;
      }
      await this.#request(jobs.slice(0, jobs.length >> 1));
      await this.#request(jobs.slice(jobs.length >> 1));
    }
  }
}
