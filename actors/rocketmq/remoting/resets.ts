/**
 * Applies an offset reset to a connection's pull and lite pull consumers. They ignore the request that resets a push
 * consumer, but continue at the offset that the response to a pull gives them.
 */
import { bufferOf } from '../../../src/protocols/rocketmq/reader.ts';
import type { Task } from '../../messaging/task.ts';
import type { Caller } from '../caller.ts';
import { attempt, run } from '../outcomes.ts';
import { commit, keyOf, type Position, positionAt } from '../positions.ts';
import type { Session } from '../session.ts';

/** After this time, the consumer may have followed a reset on another connection, or another consumer may have. */
const TRUSTED_MS = 5_000;
const RESET_BYTES = 200;

interface Reset {
  readonly offset: number;
  /** Monotonic ms. */
  readonly arrivedAt: number;
  /** The offset of the consumer's next pull, once it has been told of the reset. */
  next?: number;
}

export class Resets {
  readonly #session: Session;
  /** By group, and then by queue. A reset is kept until the consumer commits an offset that follows from it. */
  readonly #groups = new Map<string, Map<string, Reset>>();

  constructor(session: Session) {
    this.#session = session;
  }

  /** Registers the connection for the resets of a group. A pull does not wait for that. */
  listen({ principal }: Caller, group: string): void {
    run(this.#session.memberships.joinAsConnection(`pull:${group}`, principal.user));
  }

  /** @param json the new positions. */
  receive(group: string, json: Uint8Array): void {
    const { connection } = this.#session;
    const resets = this.#groups.get(group) ?? new Map<string, Reset>();
    this.#groups.set(group, resets);
    for (const position of JSON.parse(bufferOf(json).toString()) as Position[]) {
      if (!resets.has(keyOf(position)) && !this.#session.reserve(RESET_BYTES)) {
        connection.end('there is no memory for an offset reset');
        return;
      }
      resets.set(keyOf(position), { offset: position.offset, arrivedAt: connection.context.monotonic() });
    }
  }

  forgetGroup(group: string): void {
    this.#session.release(RESET_BYTES * (this.#groups.get(group)?.size ?? 0));
    this.#groups.delete(group);
  }

  /** The offset to which a pull must be sent instead of getting messages, if any. */
  *redirection(caller: Caller, group: string, pulled: Position): Task<number | undefined> {
    const reset = this.#find(group, pulled);
    if (reset === undefined || reset.next === pulled.offset) return undefined;
    const hasSought = reset.next !== undefined;
    const isOld = this.#session.connection.context.monotonic() - reset.arrivedAt > TRUSTED_MS;
    if (hasSought || (isOld && (yield* positionAt(caller, group, pulled)) !== reset.offset)) {
      if (this.#find(group, pulled) === reset) this.#forget(group, pulled);
      return undefined;
    }
    // A commit that was under way may have overwritten the reset.
    yield* attempt(commit(caller, group, [{ ...pulled, offset: reset.offset }]));
    reset.next = reset.offset;
    return reset.offset === pulled.offset ? undefined : reset.offset;
  }

  /** Call with the next offset of each response to a pull. */
  served(group: string, next: Position): void {
    const reset = this.#find(group, next);
    if (reset?.next !== undefined) reset.next = next.offset;
  }

  /** A consumer keeps committing its position from before a reset until it has processed another message. */
  admitsCommit(group: string, position: Position): boolean {
    const reset = this.#find(group, position);
    if (reset === undefined) return true;
    if (reset.next === undefined || position.offset < reset.offset || position.offset > reset.next) return false;
    this.#forget(group, position);
    return true;
  }

  #find(group: string, position: Position): Reset | undefined {
    return this.#groups.get(group)?.get(keyOf(position));
  }

  #forget(group: string, position: Position): void {
    if (this.#groups.get(group)?.delete(keyOf(position))) this.#session.release(RESET_BYTES);
  }
}
