/**
 * Records each message that was sent and each time that a consumer handled it.
 *
 * A consumer owes one delivery of every acknowledged message of its sources. A step changes that account as the manual
 * says: it excuses deliveries, permits repeats, or demands a replay. Without such a permit, only a consumer that
 * promises "at least once" may repeat a message, and only until the broker has shown that message as committed.
 */
import { type Consumer, readersOf } from './consumers.ts';

export interface Sent {
  readonly id: number;
  readonly topic: string;
  readonly key: string;
  /** It becomes a dead letter of the consumers that have them, or is delayed until the operator reschedules it. */
  readonly isSpecial: boolean;
  /** The message of the same key that an ordered queue must deliver first. */
  readonly follows: Sent | undefined;
  isAcknowledged: boolean;
  /** False once a step may have deleted it from its topic. */
  isStored: boolean;
  /** `done` once the test has found it in its topic's archive, and `excused` if it need never get there. */
  archiving: 'due' | 'done' | 'excused';
}

export interface Entry {
  readonly message: Sent;
  /** It does not arrive without the operator's help. */
  readonly needsOperator: boolean;
  handled: number;
  /** The least value that `handled` must reach. */
  due: number;
  permittedRepeats: number;
  forbiddenRepeats: number;
  isCommitted: boolean;
  /** A command can take effect before it returns, so what a step allows counts from the step's start. */
  beforeStep: { readonly handled: number; readonly forbiddenRepeats: number };
}

export type Selection = (entry: Entry) => boolean;
export const ALL: Selection = () => true;
export const inTopic =
  (topic: string): Selection =>
  ({ message }) =>
    message.topic === topic;

export const isOwed = ({ message, handled, due }: Entry): boolean => message.isAcknowledged && handled < due;

/** The consumer has never handled it, and should get it without the operator's help. */
export const isUntouched = (entry: Entry): boolean => isOwed(entry) && entry.handled === 0 && !entry.needsOperator;

/** The id in a message's value or in a job's data; NaN if the load has not sent the message. */
export const idIn = (value: unknown): number =>
  Number(/"id":(\d+)/.exec(value instanceof Uint8Array ? Buffer.from(value).toString() : String(value))?.[1]);

export function idsOf(messages: readonly Sent[]): string {
  const ids = messages.map(({ topic, id }) => `${topic} ${id}`);
  return `${ids.length} messages (${ids.slice(0, 5).join(', ')}${ids.length > 5 ? ', …' : ''})`;
}

const KEYS = 4;
/** Of the messages of a topic, every one with this period is special. */
const SPECIAL_PERIOD = 5;

export class Ledger {
  /** Grows with every delivery. */
  progress = 0;
  /** How many offsets have no entries: the messages that the operator has published, and markers while a count is checked. */
  strangers = 0;
  readonly #messages: Sent[] = [];
  readonly #counts = new Map<string, number>();
  readonly #accounts = new Map<string, Map<number, Entry>>();

  /** Enters a message before it is sent. */
  open(topic: string, givenKey?: string, follows?: Sent): Sent {
    const [id, index] = [this.#messages.length, this.#counts.get(topic) ?? 0];
    this.#counts.set(topic, index + 1);
    const isSpecial = givenKey === undefined && index % SPECIAL_PERIOD === 0;
    // A keyed target skips a redriven message if its key has a later version, so such a message has its own key.
    const key = givenKey ?? (isSpecial ? `single-${id}` : `k${index % KEYS}`);
    const message: Sent = {
      id,
      topic,
      key,
      isSpecial,
      follows,
      isAcknowledged: false,
      isStored: true,
      archiving: 'due',
    };
    this.#messages.push(message);
    for (const consumer of readersOf(topic)) {
      const needsOperator = isSpecial && (consumer.deadLetters !== undefined || topic === 'shop.reminders');
      const counts = { handled: 0, due: 1, permittedRepeats: 0, forbiddenRepeats: 0 };
      this.#account(consumer).set(id, { message, needsOperator, isCommitted: false, ...counts, beforeStep: counts });
    }
    return message;
  }

  get size(): number {
    return this.#messages.length;
  }

  messagesOf(topic: string): Sent[] {
    return this.#messages.filter((message) => message.topic === topic);
  }

  entry(consumer: Consumer, id: number): Entry | undefined {
    return this.#account(consumer).get(id);
  }

  entries(consumer: Consumer, select = ALL): Entry[] {
    return [...this.#account(consumer).values()].filter(select);
  }

  /** Ignores a message that the load has not sent, such as one that the operator has published. */
  handle(consumer: Consumer, id: number): void {
    const entry = this.entry(consumer, id);
    if (entry === undefined) return;
    this.progress++;
    const isFree = entry.handled++ === 0 || (!entry.isCommitted && !consumer.isExactlyOnce);
    entry.isCommitted = false;
    if (isFree) return;
    if (entry.permittedRepeats > 0) entry.permittedRepeats--;
    else entry.forbiddenRepeats++;
  }

  /** Returns the earlier message that an ordered consumer would pass over if it handled this one now. */
  overtakenBy(consumer: Consumer, id: number): Sent | undefined {
    const follows = consumer.isOrdered ? this.#messages[id]?.follows : undefined;
    const entry = follows && this.entry(consumer, follows.id);
    return entry && isUntouched(entry) ? follows : undefined;
  }

  beginStep(): void {
    for (const account of this.#accounts.values())
      for (const entry of account.values())
        entry.beforeStep = { handled: entry.handled, forbiddenRepeats: entry.forbiddenRepeats };
  }

  excuse(consumer: Consumer, select = ALL): void {
    for (const entry of this.entries(consumer, select)) entry.due = Math.min(entry.due, entry.handled);
  }

  permitRepeat(consumer: Consumer, select = ALL, times = 1): void {
    for (const entry of this.entries(consumer, select)) {
      const early = Math.min(times, entry.forbiddenRepeats - entry.beforeStep.forbiddenRepeats);
      entry.forbiddenRepeats -= early;
      entry.permittedRepeats += times - early;
    }
  }

  /** The consumer must handle the messages again that it has handled and that the topic still has. */
  demandReplay(consumer: Consumer, topic: string): void {
    for (const entry of this.entries(consumer, inTopic(topic))) {
      const { handled } = entry.beforeStep;
      if (entry.message.isStored && handled > 0 && !entry.needsOperator) entry.due = handled + 1;
    }
  }

  /** The consumer's deliveries are about to be entered again, from another site's record of them. */
  startOver(consumer: Consumer): void {
    for (const entry of this.entries(consumer)) {
      entry.permittedRepeats += Math.max(0, entry.handled - 1 - entry.forbiddenRepeats);
      entry.handled = 0;
      entry.isCommitted = false;
    }
  }

  /** A switch of sites has lost these messages. Their consumers owe nothing, but may have handled them. */
  lose(messages: readonly Sent[]): void {
    this.excuseArchiving(messages);
    for (const message of messages) {
      message.isStored = false;
      for (const consumer of readersOf(message.topic))
        Object.assign(this.entry(consumer, message.id) ?? {}, { due: 0 });
    }
  }

  /** A deletion leaves the archive as it is, so the messages that were not there yet never arrive. */
  excuseArchiving(messages: readonly Sent[]): void {
    for (const message of messages) if (message.archiving === 'due') message.archiving = 'excused';
  }

  /** Notes that the topic may have lost these of the messages that were sent so far. */
  forget(topic: string, select: (message: Sent) => boolean = () => true): void {
    for (const message of this.messagesOf(topic).filter(select)) message.isStored = false;
  }

  #account({ name }: Consumer): Map<number, Entry> {
    const account = this.#accounts.get(name) ?? new Map();
    this.#accounts.set(name, account);
    return account;
  }
}
