/** What jobs use of their client. */

import type { Reader, ReaderOptions } from '../consumer/reader.ts';
import type { Interceptor } from '../interceptors.ts';
import type { ReconnectingConnection } from '../network/reconnecting-connection.ts';
import type { Producer } from '../producer/producer.ts';
import type { JobHolders } from '../producer/sender.ts';
import type { QueueConsumer, QueueOptions, WorkerHooks } from '../queue/queue-consumer.ts';
import type { ScheduleSender } from '../queue/schedule-sender.ts';
import type { Topics } from '../topics.ts';

export interface JobsHost {
  readonly connection: ReconnectingConnection;
  readonly topics: Topics;
  readonly interceptors: readonly Interceptor[];
  /** Aborts when the client has closed its workers, or its closing is forced. */
  readonly closed: AbortSignal;
  checkOpen(): void;
  newConnection(): ReconnectingConnection;
  /** These two are shared by all job queues. They run no interceptors, and create no topics. */
  producer(): Producer;
  scheduler(): ScheduleSender;
  /** Filled by that producer. */
  readonly holders: JobHolders;
  reader(options: ReaderOptions): Reader;
  worker(options: QueueOptions, hooks: WorkerHooks): QueueConsumer;
  /** Makes the client's `close` wait for the work. */
  track<T>(work: Promise<T>): Promise<T>;
}
