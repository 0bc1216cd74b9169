/** Feeds a consumer from a stream queue, which keeps its messages when they are read. */
import type { Consumer } from '../../../src/core/delivery/consumer.ts';
import { creditOf } from '../../../src/core/delivery/queue.ts';
import { contentBytes } from '../../../src/model/message.ts';
import type { Delivery } from '../../../src/model/queues/queue.ts';
import type { ConsumerArguments } from '../../../src/protocols/amqp/arguments.ts';
import { shortText } from '../../../src/protocols/amqp/wire.ts';
import { headerBytes } from '../../../src/records/properties.ts';
import type { ExtensionHost, QueueHandle } from '../../queue-coordinator/extension.ts';

const READ_MESSAGES_MAX = 1_000;

export class StreamCursor {
  readonly #host: ExtensionHost;
  readonly #queue: QueueHandle;
  readonly #consumer: Consumer;
  readonly #args: ConsumerArguments;
  /** How many messages the latest read has skipped. The next one reads further ahead. */
  #skipped = 0;
  /** Older messages are skipped. 0 once a message is delivered. */
  #since = 0;
  #state: 'idle' | 'reading' | 'closed' = 'idle';
  /** A message may have arrived after the running read looked at the queue. */
  #isWoken = false;
  position = 0;

  constructor(
    host: ExtensionHost,
    queue: QueueHandle,
    consumer: Consumer,
    args: ConsumerArguments,
    resumeAt: number | null,
  ) {
    this.#host = host;
    this.#queue = queue;
    this.#consumer = consumer;
    this.#args = args;
    const from = args['x-stream-offset'] ?? 'next';
    const end = queue.nextPosition;
    if (typeof from === 'object') this.#since = from.since;
    else this.position = typeof from === 'number' ? Math.min(from, end) : { first: 0, last: end - 1, next: end }[from];
    this.position = resumeAt ?? Math.max(0, this.position);
  }

  get isBehind(): boolean {
    return this.#queue.ready > 0 && this.position < this.#queue.nextPosition;
  }

  wake(): void {
    const credit = creditOf(this.#consumer);
    this.#isWoken = this.#state === 'reading';
    if (this.#state !== 'idle') return;
    if (credit === 0) {
      this.#consumer.starved?.();
      return;
    }
    this.#state = 'reading';
    const count = Math.min(credit + 2 * this.#skipped, READ_MESSAGES_MAX);
    this.#host.after(0, () =>
      this.#host.peek(this.#queue, this.position, count, (messages) => this.#deliver(messages)),
    );
  }

  close(): void {
    this.#state = 'closed';
  }

  #matches({ headers }: Delivery): boolean {
    const filter = this.#args['x-stream-filter'];
    if (filter === undefined) return true;
    const value = headerBytes(headers, 'x-stream-filter-value');
    if (value === undefined) return this.#args['x-stream-match-unfiltered'] === true;
    return filter.has(shortText(value) as string);
  }

  #deliver(read: readonly Delivery[]): void {
    if (this.#state === 'closed') return;
    this.#state = 'idle';
    const { credit, sharedCredit } = this.#consumer;
    const messages: Delivery[] = [];
    this.#skipped = 0;
    for (const message of read) {
      if (creditOf(this.#consumer) === 0) break;
      this.position = message.position + 1;
      if (message.timestamp >= this.#since) this.#since = 0;
      if (this.#since > 0 || !this.#matches(message)) {
        this.#skipped++;
        continue;
      }
      messages.push(message);
      for (const limit of sharedCredit ? [credit, sharedCredit] : [credit]) {
        limit.messages--;
        limit.bytes -= contentBytes(message);
      }
    }
    if (messages.length > 0) this.#consumer.deliver(messages, []);
    if (read.length > 0 || (this.#isWoken && this.isBehind)) this.wake();
    else this.#consumer.drained?.();
  }
}
