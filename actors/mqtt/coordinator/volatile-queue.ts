/** QoS 0 messages that are in no log and wait for a slow subscriber. They are charged to queue memory. */
import type { Principal } from '../../../src/model/access/access.ts';
import type { Environment } from './environment.ts';
import { detached, type Outgoing } from './packet-sender.ts';

export interface Unsent {
  readonly message: Outgoing;
  /** How many messages of the subscriber's ordinary queue come first. */
  readonly after: number;
}

interface Waiting extends Unsent {
  readonly bytes: number;
}

const NOTE_BYTES = 256 * 1024;
const MESSAGE_BYTES = 350;
const HEADER_BYTES = 200;
/** One subscriber may use this part of the free memory, so that slow ones leave room for durable messages. */
const FREE_MEMORY_SHARE = 0.25;

/** A subscriber that keeps up loses nothing while memory is full. */
const BYTES_MIN = 8 * 1024;

const bytesOf = ({ topic, payload, headers }: Outgoing): number =>
  headers.reduce(
    (sum, { key, value }) => sum + HEADER_BYTES + 2 * key.length + (value?.length ?? 0),
    MESSAGE_BYTES + 2 * topic.length + payload.length,
  );

/** Divides the messages among the notes of a planned move. */
export function* inNotes(messages: Iterable<Unsent>): Generator<Unsent[]> {
  const note: Unsent[] = [];
  let bytes = 0;
  for (const { message, after } of messages) {
    note.push({ message, after });
    bytes += bytesOf(message);
    if (bytes < NOTE_BYTES) continue;
    yield note.splice(0);
    bytes = 0;
  }
  if (note.length > 0) yield note;
}

export class VolatileQueue {
  readonly #environment: Environment;
  readonly #principal: Principal | undefined;
  readonly #user: string | undefined;
  readonly #bytesMin: number;
  /** The oldest are at the end of `#head`. */
  #head: Waiting[] = [];
  #tail: Waiting[] = [];
  #bytes = 0;

  constructor(environment: Environment, principal: Principal | undefined, bytesMin = BYTES_MIN) {
    this.#bytesMin = bytesMin;
    this.#environment = environment;
    this.#principal = principal;
    this.#user = principal && environment.security.allowance(principal)?.user;
  }

  get length(): number {
    return this.#head.length + this.#tail.length;
  }

  get first(): Waiting | undefined {
    return this.#head.at(-1) ?? this.#tail[0];
  }

  get all(): Unsent[] {
    return [...this.#head.toReversed(), ...this.#tail];
  }

  takeOver(messages: readonly Unsent[]): void {
    for (const { message, after } of messages)
      this.push({ ...message, source: message.source ?? undefined }, after, true);
  }

  /** Returns false if the message is dropped. One that is `isPromised`, such as a retained value, never is. */
  push(message: Outgoing, after: number, isPromised: boolean): boolean {
    const { host, options } = this.#environment;
    const hasRoom =
      this.length < options.queuedMessagesMax &&
      (this.#bytes < this.#bytesMin || this.#bytes < FREE_MEMORY_SHARE * host.budget.freeBytes) &&
      host.checkShare(this.#principal, 'deliveryMemory') === null;
    if (!hasRoom && !isPromised) {
      if (host.budget.full) host.refusal('a QoS 0 message');
      host.context.count('queue_messages.dropped', 1);
      return false;
    }
    const bytes = bytesOf(message);
    this.#tail.push({ message: detached(message), bytes, after });
    this.#charge(bytes);
    return true;
  }

  /** The queue must not be empty. */
  shift(): Outgoing {
    if (this.#head.length === 0) [this.#head, this.#tail] = [this.#tail.reverse(), []];
    const { message, bytes } = this.#head.pop() as Waiting;
    this.#charge(-bytes);
    return message;
  }

  clear(): void {
    this.#head = [];
    this.#tail = [];
    this.#charge(-this.#bytes);
  }

  #charge(bytes: number): void {
    this.#bytes += bytes;
    this.#environment.host.charge(bytes, this.#user);
  }
}
