/** What jobs use of their client. */

import type { Reader, ReaderOptions } from '../consumer/reader.ts';
import type { Interceptor } from '../interceptors.ts';
import type { ReconnectingConnection } from '../network/reconnecting-connection.ts';
import type { Producer } from '../producer/producer.ts';
import type { JobHolders } from '../producer/sender.ts';
import type { QueueConsumer, QueueOptions, WorkerHooks } from '../queue/queue-consumer.ts';
import type { Topics } from '../topics.ts';

export interface JobsHost {
  readonly connection: ReconnectingConnection;
  readonly topics: Topics;
  readonly interceptors: readonly Interceptor[];
  /** Aborts when the client has closed its workers, or its closing is forced. */
  readonly closed: AbortSignal;
  checkOpen(): void;
  newConnection(): ReconnectingConnection;
  /** Shared by all job queues. It runs no interceptors, and creates no topics. */
  producer(): Producer;
  /** Filled by that producer. */
  readonly holders: JobHolders;
  reader(options: ReaderOptions): Reader;
  worker(options: QueueOptions, hooks: WorkerHooks): QueueConsumer;
  /** Makes the client's `close` wait for the work. */
  track<T>(work: Promise<T>): Promise<T>;
}
