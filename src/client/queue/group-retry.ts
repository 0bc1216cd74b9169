/**
 * Retry and dead letters for consumer groups. A failed message is skipped by scheduling a copy to `<group>.retry`, which
 * the group also consumes. At the delivery limit the copy goes to `<group>.dlq` instead.
 */

import { ORIGINAL_DELETED } from '../../model/components/plugins.ts';
import { deadLetterTopicOf, NATIVE_BACKOFF, retryTopicOf } from '../../model/queues/named-queue.ts';
import type { Backoff, DeadLetterReason, QueueSettings } from '../../model/queues/queue.ts';
import { mergeQueueSettings, retryDelayMs } from '../../model/queues/queue-settings.ts';
import { deadLetterRetention, originHeaders, retryRetention } from '../../model/topics/derived-topics.ts';
import { DEAD_LETTER, headerNumber, headerText } from '../../records/properties.ts';
import { CallboardError, invalidOption, toError } from '../errors.ts';
import type { Message } from '../message.ts';
import type { ReconnectingConnection } from '../network/reconnecting-connection.ts';
import type { Duration } from '../options.ts';
import { type ReceivedMessage, withHelpers } from '../received-message.ts';
import { withoutUnits } from '../settings.ts';
import { Topics } from '../topics.ts';
import { errorText } from './content.ts';
import { ensureTopic } from './ensure-topic.ts';
import type { RetryOptions } from './queue-message.ts';
import { ScheduleSender } from './schedule-sender.ts';

export interface RetryPolicy {
  /** Attempts before a message becomes a dead letter; default 5, or -1 for no limit. */
  readonly deliveriesMax?: number;
  /** Default: exponential from 1 s to 10 min. */
  readonly backoff?: Backoff | string;
}

/** A message that is retried in place holds up its partition, so its pauses may add up to only this. */
const IN_PLACE_MS_MAX = 60_000;
const HISTORY: ReadonlySet<string> = new Set(Object.values(DEAD_LETTER));

export function checkRetryPolicy(policy: RetryPolicy | true): QueueSettings {
  const settings = mergeQueueSettings(
    undefined,
    { backoff: NATIVE_BACKOFF, ...(policy !== true && withoutUnits<QueueSettings>(policy)) },
    false,
  );
  if (settings.ok) return settings.value;
  throw invalidOption(`retry: ${settings.fault.message}`);
}

function givenUp({ topic, partition, offset }: Message, deliveryCount: number, cause: unknown): CallboardError {
  const text = `the message at offset ${offset} of ${topic}/${partition} has failed, and cannot be kept: ${ORIGINAL_DELETED}`;
  const hint = "Leave the group's retry and dead-letter topics out of the interceptor's topics.";
  return Object.assign(new CallboardError('REJECTED_RECORD', text, { cause, hint }), {
    delivery: { topic, partition, offset, deliveryCount, isFinal: true },
  });
}

export class GroupRetry {
  readonly #connection: ReconnectingConnection;
  readonly #topics: Topics;
  readonly #sender: ScheduleSender;
  /** The earlier attempts of the messages that are retried in place. */
  readonly #inPlace = new WeakMap<Message, { readonly deliveries: number; readonly waitedMs: number }>();
  readonly #group: string;
  readonly #policy: QueueSettings;

  constructor(connection: ReconnectingConnection, group: string, policy: QueueSettings) {
    this.#connection = connection;
    this.#topics = new Topics(connection);
    this.#sender = new ScheduleSender(connection, this.#topics);
    this.#group = group;
    this.#policy = policy;
  }

  retry(message: Message, { delayMs, error }: RetryOptions): Promise<void> {
    const { deliveriesMax, backoff } = this.#policy;
    const deliveries = this.#deliveries(message);
    if (deliveriesMax >= 0 && deliveries >= deliveriesMax) return this.#copy(message, error, 'delivery-limit', 0);
    return this.#copy(
      message,
      error,
      null,
      delayMs ?? retryDelayMs(backoff, deliveries, this.#connection.options.world.random.next()),
    );
  }

  /**
   * Like {@link retry}. But if the broker refuses the copy because its original has been deleted, this returns the message
   * for another attempt in place, or an error to report once its attempts are used up.
   * @throws instead of giving up a message of the retry topic, which is still stored there and must stay uncommitted.
   */
  async retryOrKeep(
    message: Message,
    error: unknown,
    mayWait = true,
  ): Promise<{ again: ReceivedMessage; delayMs: number } | CallboardError | undefined> {
    const { deliveriesMax, backoff } = this.#policy;
    const deliveries = this.#deliveries(message);
    const delayMs = retryDelayMs(backoff, deliveries, this.#connection.options.world.random.next());
    try {
      await this.retry(message, { error, delayMs });
      return undefined;
    } catch (refusal) {
      if (!toError(refusal).message.endsWith(ORIGINAL_DELETED)) throw refusal;
      const waitedMs = (this.#inPlace.get(message)?.waitedMs ?? 0) + Math.max(1, delayMs);
      const hasAttempts = deliveriesMax < 0 || deliveries < deliveriesMax;
      if (!mayWait || !hasAttempts || waitedMs > IN_PLACE_MS_MAX) {
        if (this.isRetry(message)) throw refusal;
        return givenUp(message, deliveries, error);
      }
      // A new object gets a new signal.
      const again = withHelpers({ ...message });
      this.#inPlace.set(again, { deliveries, waitedMs });
      return { again, delayMs };
    }
  }

  isRetry({ topic }: Message): boolean {
    return topic === retryTopicOf(this.#group);
  }

  reject(message: Message, error: unknown): Promise<void> {
    return this.#copy(message, error, 'rejected', 0);
  }

  /** A redriven dead letter, which has a reason, starts counting again. */
  #deliveries(message: Message): number {
    const { topic, headers } = message;
    const earlier = this.#inPlace.get(message);
    if (earlier !== undefined) return earlier.deliveries + 1;
    const isRetry = topic === retryTopicOf(this.#group) && headerText(headers, DEAD_LETTER.reason) === undefined;
    return isRetry ? (headerNumber(headers, DEAD_LETTER.deliveries) ?? 0) + 1 : 1;
  }

  async #copy(message: Message, error: unknown, reason: DeadLetterReason | null, delayMs: Duration): Promise<void> {
    const topic = reason === null ? retryTopicOf(this.#group) : deadLetterTopicOf(this.#group);
    const origin = originHeaders(this.#group, message);
    const history = {
      [DEAD_LETTER.queue]: this.#group,
      [DEAD_LETTER.deliveries]: String(this.#deliveries(message)),
      ...(error !== undefined && { [DEAD_LETTER.error]: errorText(error) }),
      ...(reason !== null && { [DEAD_LETTER.reason]: reason }),
    };
    const kept = message.headers.filter(({ key }) => !HISTORY.has(key)).map(({ key, value }) => [key, value] as const);
    if (this.#topics.known(topic) === undefined) {
      const [source] = await this.#topics.existing([message.topic]);
      const settings = (reason === null ? retryRetention : deadLetterRetention)(source?.settings);
      await ensureTopic(this.#connection, this.#topics, topic, { settings });
    }
    await this.#sender.send(
      { topic, key: message.key, value: message.value, headers: [...kept, ...origin, ...Object.entries(history)] },
      { delayMs },
    );
  }
}
