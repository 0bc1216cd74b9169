/** What jobs use of their client. */

import type { QueueDefinition } from '../../model/named-queue.ts';
import type { Reader, ReaderOptions } from '../consumer/reader.ts';
import type { Interceptor } from '../interceptors.ts';
import type { ReconnectingConnection } from '../network/reconnecting-connection.ts';
import type { Producer } from '../producer/producer.ts';
import type { QueueConsumer, QueueOptions } from '../queue/queue-consumer.ts';
import type { ScheduleSender } from '../queue/schedule-sender.ts';
import type { Topics } from '../topics.ts';

export interface JobsHost {
  readonly connection: ReconnectingConnection;
  readonly topics: Topics;
  readonly interceptors: readonly Interceptor[];
  /** Aborts when the client has closed its workers, or its closing is forced. */
  readonly closed: AbortSignal;
  checkOpen(): void;
  /** These two are shared by all job queues. They run no interceptors, and create no topics. */
  producer(): Producer;
  scheduler(): ScheduleSender;
  reader(options: ReaderOptions): Reader;
  worker(options: QueueOptions, declare: () => Promise<QueueDefinition>): QueueConsumer;
  /** Makes the client's `close` wait for the work. */
  track<T>(work: Promise<T>): Promise<T>;
}
