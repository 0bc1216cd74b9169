/**
 * The promises behind `send` and `sendBatch`; one-way sends allocate none. Rejections are marked as handled, so an
 * ignored promise does not crash the process. The producer also reports failures to `onError`.
 */
import type { CallboardError } from '../errors.ts';
import type { InterceptedSend } from '../interceptors.ts';
import type { Sent } from '../message.ts';
import { ignore } from '../wait.ts';

/** Receives the outcome of one record: either `delivered` or `failed`, once. */
export interface Receipt {
  delivered(topic: string, partition: number, baseOffset: number, duplicate?: boolean): void;
  failed(error: CallboardError): void;
  /** Called when the record is added to a batch, with its index in that batch. */
  placed(index: number, timestamp: number): void;
}

function sentOf(
  topic: string,
  partition: number,
  baseOffset: number,
  index: number,
  timestamp: number,
  duplicate: boolean | undefined,
): Sent {
  const sent = { topic, partition, offset: baseOffset < 0 ? -1 : baseOffset + index, timestamp };
  return duplicate === undefined ? sent : { ...sent, duplicate };
}

/** The promise for a single message. */
export class SingleDelivery implements Receipt {
  readonly promise: Promise<Sent>;
  #resolve: (sent: Sent) => void = ignore;
  #reject: (error: CallboardError) => void = ignore;
  #index = 0;
  #timestamp = 0;

  constructor() {
    this.promise = new Promise((resolve, reject) => {
      this.#resolve = resolve;
      this.#reject = reject;
    });
  }

  placed(index: number, timestamp: number): void {
    this.#index = index;
    this.#timestamp = timestamp;
  }

  delivered(topic: string, partition: number, baseOffset: number, duplicate?: boolean): void {
    this.#resolve(sentOf(topic, partition, baseOffset, this.#index, this.#timestamp, duplicate));
  }

  failed(error: CallboardError): void {
    this.promise.catch(ignore);
    this.#reject(error);
  }
}

/** The promise for several messages. Resolves when all are stored, or rejects on the first failure. */
export class GroupDelivery {
  readonly promise: Promise<readonly Sent[]>;
  readonly #sent: Sent[];
  #resolve: (sent: readonly Sent[]) => void = ignore;
  #reject: (error: CallboardError) => void = ignore;
  #left: number;

  constructor(count: number) {
    this.#sent = new Array(count);
    this.#left = count;
    this.promise = new Promise((resolve, reject) => {
      this.#resolve = resolve;
      this.#reject = reject;
    });
    if (count === 0) this.#resolve([]);
  }

  /** Creates the receipt for the message at index `slot`. */
  member(slot: number): Receipt {
    let index = 0;
    let timestamp = 0;
    return {
      placed: (at, time) => {
        index = at;
        timestamp = time;
      },
      delivered: (topic, partition, baseOffset, duplicate) =>
        this.#stored(slot, sentOf(topic, partition, baseOffset, index, timestamp, duplicate)),
      failed: (error) => this.failed(error),
    };
  }

  failed(error: CallboardError): void {
    this.promise.catch(ignore);
    this.#reject(error);
  }

  #stored(slot: number, sent: Sent): void {
    this.#sent[slot] = sent;
    this.#left -= 1;
    if (this.#left === 0) this.#resolve(this.#sent);
  }
}

/** Reports a record's outcome to the interceptors, and then to its own receipt if it has one. */
export function interceptedReceipt(receipt: Receipt | null, { finish }: InterceptedSend): Receipt {
  let index = 0;
  let timestamp = 0;
  return {
    placed(at, time) {
      index = at;
      timestamp = time;
      receipt?.placed(at, time);
    },
    delivered(topic, partition, baseOffset, duplicate) {
      finish({ sent: sentOf(topic, partition, baseOffset, index, timestamp, duplicate) });
      receipt?.delivered(topic, partition, baseOffset, duplicate);
    },
    failed(error) {
      finish({ error });
      receipt?.failed(error);
    },
  };
}
