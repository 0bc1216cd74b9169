/** Counts the messages that `pub` sent and those that failed, and formats the progress line and summary. */

import { CallboardError, toError } from '../client/errors.ts';
import type { Sent } from '../client/message.ts';
import type { Producer, ProducerOptions } from '../client/producer/producer.ts';
import { FAILED_RECORD_HINT } from '../model/components/failed-records.ts';
import type { AckedFile } from './acked.ts';
import { CommandError, EXIT, toFailure } from './exit.ts';
import type { InputMessage } from './input.ts';

export interface PubSummary {
  readonly acked: number;
  readonly failed: number;
  readonly seconds: number;
  /** Lines dropped by `--skip-invalid`; absent if there were none. */
  readonly skipped?: number;
  /** Set, with `offset`, only if exactly one message was sent. */
  readonly partition?: number;
  readonly offset?: number;
}

export class Tally {
  readonly #acked: AckedFile | null;
  /** Wording for the summary: without acks, a message is only known to be sent. */
  readonly #verb: 'stored in' | 'sent to';
  readonly #startedMs = performance.now();
  #sent = 0;
  #failed = 0;
  #firstError: CallboardError | null = null;
  #firstSent: Sent | null = null;
  #fatal = false;
  /** After a timeout, for example, a failed message may have been stored. */
  #onlyRefusals = true;
  #skipped = 0;
  /** Lines that stopped the command before they could be sent. */
  #rejected = 0;
  #sendingLarge = false;
  /** The first input that was not sent after a fatal error, such as `line 5000`. */
  stoppedAt: string | null = null;

  constructor(acked: AckedFile | null, acks: ProducerOptions['acks']) {
    this.#acked = acked;
    this.#verb = acks === 'none' ? 'sent to' : 'stored in';
  }

  /** True after a non-retryable send error other than an interceptor's failure, or if the `--acked` file cannot be written. */
  get hasFatalError(): boolean {
    return this.#fatal || this.#acked?.failed === true;
  }

  /** The producer's `onError` callback. */
  readonly lost = (error: CallboardError, { messages }: { readonly messages: number }): void => {
    if (this.#sendingLarge && error.code === 'BATCH_TOO_LARGE') return;
    this.#failed += messages;
    this.#firstError ??= error;
    this.#fatal ||= !error.retryable && error.hint !== FAILED_RECORD_HINT;
    this.#onlyRefusals &&= !error.retryable && toFailure(error, '').exitCode === EXIT.refused;
  };

  /** Sends a message. A promise is only allocated if the offset is needed: for the first message, or with `--acked`. */
  send(producer: Producer, message: InputMessage): void {
    this.#sent += 1;
    if (this.#acked === null && this.#sent > 1) {
      producer.sendOneWay(message);
      return;
    }
    producer.send(message).then(
      (sent) => this.#acknowledge(sent, message),
      (error: unknown) => {
        // Already counted through `onError`, unless the producer rejected the message before queueing it.
        if (this.#failed === 0 && error instanceof CallboardError) this.lost(error, { messages: 1 });
      },
    );
  }

  /** Sends a message that may exceed the topic's limit, and waits for it. Returns the error, uncounted, if it does. */
  async sendLarge(producer: Producer, message: InputMessage): Promise<CallboardError | null> {
    this.#sent += 1;
    this.#sendingLarge = true;
    const outcome = await producer.send(message).catch(toError);
    this.#sendingLarge = false;
    if (!(outcome instanceof CallboardError)) this.#acknowledge(outcome, message);
    else if (outcome.code === 'BATCH_TOO_LARGE') {
      this.#sent -= 1;
      return outcome;
    }
    return null;
  }

  /** Counts a line that could not be sent. */
  reject(isSkipped: boolean): void {
    if (isSkipped) this.#skipped += 1;
    else this.#rejected += 1;
  }

  #acknowledge(sent: Sent, { value }: InputMessage): void {
    this.#firstSent ??= sent;
    this.#acked?.add(sent, value ?? Buffer.alloc(0));
  }

  close(): void {
    this.#acked?.close();
  }

  progress(): string {
    const perSecond = this.#sent / this.#seconds();
    return `${this.#sent.toLocaleString('en')} sent, ${Math.round(perSecond).toLocaleString('en')}/s`;
  }

  summary(): PubSummary {
    const counts = {
      acked: this.#sent - this.#failed,
      failed: this.#failed + this.#rejected,
      seconds: this.#seconds(),
      ...(this.#skipped > 0 && { skipped: this.#skipped }),
    };
    if (this.#sent !== 1 || this.#firstSent === null) return counts;
    return { ...counts, partition: this.#firstSent.partition, offset: this.#firstSent.offset };
  }

  text(topic: string): string {
    const skipped = this.#skipped === 0 ? '' : ` Skipped ${this.#skipped.toLocaleString('en')} invalid.`;
    return (this.#outcomeText(topic) + skipped).trim();
  }

  #outcomeText(topic: string): string {
    const { acked, failed, seconds, partition, offset } = this.summary();
    // Every message failed, so only the error is printed.
    if (acked === 0 && failed + this.#skipped > 0) return '';
    if (partition !== undefined)
      return `${this.#verb === 'sent to' ? 'Sent to' : 'Stored in'} ${topic}, partition ${partition}${offset === -1 ? '' : `, offset ${offset}`}.`;
    if (this.#sent === 0) return 'Nothing was sent: the input had no messages.';
    const perSecond = Math.round(acked / seconds).toLocaleString('en');
    return `${acked.toLocaleString('en')} messages ${this.#verb} ${topic} in ${seconds.toFixed(1)} s (${perSecond}/s).`;
  }

  /** @throws CommandError if any message failed or the `--acked` file is incomplete. */
  check(): void {
    this.#acked?.check();
    if (this.#failed === 0) return;
    const error = this.#firstError;
    const { exitCode } = toFailure(error, '');
    const which = this.#sent === 1 ? 'the message was' : `${this.#failed} of ${this.#sent} messages were`;
    const stopped = this.stoppedAt === null ? '' : `stopped at ${this.stoppedAt}: `;
    const outcome = this.#onlyRefusals ? 'not stored' : 'not acknowledged';
    const message = `${stopped}${which} ${outcome}: ${error?.code}: ${error?.message}`;
    throw new CommandError(exitCode, message, error?.hint, { code: error?.code });
  }

  #seconds(): number {
    return Math.max(0.001, (performance.now() - this.#startedMs) / 1_000);
  }
}
