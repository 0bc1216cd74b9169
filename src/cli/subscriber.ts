/** The read loops of `sub`: finds the topics and start offsets, and prints from readers or from a group consumer. */

import { setMaxListeners } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import { printableLines } from '../base/printable.ts';
import type { PartitionOffset } from '../client/admin.ts';
import type { Client } from '../client/client.ts';
import type { Consumer } from '../client/consumer/consumer.ts';
import type { Reader } from '../client/consumer/reader.ts';
import { type CallboardError, toError } from '../client/errors.ts';
import type { Message } from '../client/message.ts';
import type { TimedPosition } from '../client/position.ts';
import type { CommandContext } from './command.ts';
import { CommandError, EXIT, usage } from './exit.ts';
import { Lines } from './output.ts';
import type { Position, StartPosition } from './position.ts';

export interface SubscriberOptions {
  /** Topic names, or a pattern that selects them. */
  readonly topics: readonly string[] | RegExp;
  /** Empty means all. */
  readonly partitions: readonly number[];
  readonly count: number;
  /** An SQL92 condition. */
  readonly filter: string | undefined;
  readonly exitAtEnd: boolean;
  /** Wait for missing topics instead of failing. */
  readonly wait: boolean;
  /** Returns a line, or bytes to write as they are. */
  readonly format: (message: Message) => string | Buffer;
}

/** Without a group, each topic needs its own connection and prefetch buffer. */
const TOPICS_MAX = 256;
const TOPIC_POLL_MS = 500;
/** Small enough that several workers share a short backlog. */
const QUEUE_BATCH = 100;
/** With --exit-at-end, a queue counts as drained once it delivers nothing for this long. */
const QUEUE_IDLE_MS = 1_000;
/** A partition can reach its end without delivering a message, for example by skipping a transaction marker. */
const END_POLL_MS = 100;
/** Time allowed for committing and leaving the group on exit. */
const LEAVE_TIMEOUT_MS = 3_000;
/** Minimum interval between warnings with the same error code. */
const WARNING_INTERVAL_MS = 10_000;

export class Subscriber {
  readonly #context: CommandContext;
  readonly #client: Client;
  readonly #options: SubscriberOptions;
  readonly #lines: Lines;
  readonly #stop = new AbortController();
  /** Aborted by an interrupt, an output error, a failed reader, or reaching the count. */
  readonly #signal: AbortSignal;
  readonly #warnedAtMs = new Map<string, number>();
  #printed = 0;

  constructor(context: CommandContext, client: Client, options: SubscriberOptions) {
    this.#context = context;
    this.#client = client;
    this.#options = options;
    this.#lines = new Lines(context.console.output);
    this.#signal = AbortSignal.any([context.signal, this.#stop.signal]);
    setMaxListeners(2 * TOPICS_MAX, this.#signal);
  }

  /** Prints messages without a group. The first reader that fails stops all of them. */
  async read(from: StartPosition): Promise<void> {
    const readers: Promise<void>[] = [];
    const failures: unknown[] = [];
    const fail = (error: unknown): void => {
      if (!this.#signal.aborted) failures.push(error);
      this.#stop.abort();
    };
    try {
      for await (const { names, isNew } of this.#discover()) {
        for (const name of names) readers.push(this.#readTopic(name, isNew ? inNewTopic(from) : from).catch(fail));
      }
    } catch (error) {
      fail(error);
    }
    await Promise.all(readers);
    await this.#lines.end();
    if (failures.length > 0) throw failures[0];
  }

  /** Prints messages as a member of `group`, and commits those that were printed. */
  async consume(group: string, from: TimedPosition): Promise<void> {
    const { topics, exitAtEnd, wait } = this.#options;
    const { names, isNew } = topics instanceof RegExp ? await this.#firstMatches(topics) : await this.#check(topics);
    const ends: PartitionOffset[] = [];
    for (const name of exitAtEnd ? names : []) {
      if (wait) await this.#waitFor(name);
      ends.push(...(await this.#offsets(name, 'end')));
    }
    const start = isNew && from === 'end' ? 'begin' : from;
    const consumer = this.#client.consumer({
      group,
      topics: names,
      from: start,
      filter: this.#options.filter,
      onError: this.#warn,
    });
    const close = (): Promise<void> => {
      // If the output failed, buffered lines were lost, so close without committing them.
      const outputFailed = this.#context.signal.reason instanceof CommandError;
      return consumer.close({ signal: outputFailed ? AbortSignal.abort() : AbortSignal.timeout(LEAVE_TIMEOUT_MS) });
    };
    let isPrinting = false;
    const closeAtEnd = (): void => {
      if (!isPrinting && hasReached(consumer, ends)) void this.#lines.end().then(close);
    };
    this.#signal.throwIfAborted();
    this.#context.signal.addEventListener('abort', close);
    const timer = exitAtEnd ? setInterval(closeAtEnd, END_POLL_MS) : undefined;
    try {
      for await (const message of consumer) {
        isPrinting = true;
        await this.#print(message);
        isPrinting = false;
        if (!this.#signal.aborted) continue;
        consumer.markProcessed(message);
        break;
      }
    } finally {
      clearInterval(timer);
      await this.#lines.end();
      await close();
    }
  }

  /** Prints messages as a worker of `queue`, and acks them once they are written. */
  async work(queue: string, from: TimedPosition): Promise<void> {
    const { topics, exitAtEnd, count } = this.#options;
    const names = topics instanceof RegExp ? (await this.#firstMatches(topics)).names : topics;
    const worker = this.#client.queue({
      queue,
      topics: names,
      from,
      filter: this.#options.filter,
      onError: this.#warn,
    });
    const wait = { signal: this.#signal, ...(exitAtEnd && { waitMs: QUEUE_IDLE_MS }) };
    try {
      while (!this.#signal.aborted) {
        const messages = await worker.receive({ messagesMax: Math.min(QUEUE_BATCH, count - this.#printed), ...wait });
        for (const message of messages) await this.#print(message);
        await this.#lines.end();
        // After an output error the lines may be lost, so their messages return to the queue.
        if (messages.length === 0 || !this.#context.console.output.writable) return;
        for (const message of messages) void message.ack();
      }
    } finally {
      await worker.close({ signal: AbortSignal.timeout(LEAVE_TIMEOUT_MS) });
    }
  }

  /** Yields the topics to read. For a pattern, keeps yielding matches as they are created. */
  async *#discover(): AsyncGenerator<FoundTopics> {
    const { topics, exitAtEnd } = this.#options;
    const first = topics instanceof RegExp ? await this.#firstMatches(topics) : { names: topics, isNew: false };
    checkTopicCount(first.names);
    yield first;
    for (let known = first.names; topics instanceof RegExp && !exitAtEnd; ) {
      await sleep(TOPIC_POLL_MS, undefined, { signal: this.#signal });
      const names = await this.#matches(topics);
      checkTopicCount(names);
      yield { names: names.filter((name) => !known.includes(name)), isNew: true };
      known = names;
    }
  }

  async #firstMatches(pattern: RegExp): Promise<FoundTopics> {
    for (let isNew = false; ; isNew = true) {
      const names = await this.#matches(pattern);
      if (names.length > 0) return { names, isNew };
      if (!this.#options.wait)
        throw new CommandError(EXIT.refused, `no topic matches ${pattern}`, 'Use --wait to wait for one.');
      if (!isNew) this.#notify(`No topic matches ${pattern} yet; waiting for one.`);
      await sleep(TOPIC_POLL_MS, undefined, { signal: this.#signal });
    }
  }

  async #matches(pattern: RegExp): Promise<string[]> {
    // No timeout: like the readers, discovery outlasts an outage of the node.
    const topics = await this.#client.admin().listTopics({ signal: this.#signal, timeoutMs: Number.MAX_SAFE_INTEGER });
    return topics.map(({ name }) => name).filter((name) => pattern.test(name));
  }

  /** Announces the missing topics that will be waited for, since a misspelt name would look like an idle topic. */
  async #check(names: readonly string[]): Promise<FoundTopics> {
    let missing = 0;
    for (const name of this.#options.wait ? names : []) {
      if (!(await this.#isMissing(name))) continue;
      this.#notify(`Topic "${name}" does not exist yet; waiting for it.`);
      missing += 1;
    }
    return { names, isNew: missing === names.length };
  }

  async #waitFor(topic: string): Promise<void> {
    while (await this.#isMissing(topic)) await sleep(TOPIC_POLL_MS, undefined, { signal: this.#signal });
  }

  async #isMissing(topic: string): Promise<boolean> {
    for (;;) {
      try {
        await this.#client.admin().offsets(topic, 'end', { partitions: [0], signal: this.#signal });
        return false;
      } catch (thrown) {
        const error = toError(thrown);
        if (error.code === 'UNKNOWN_TOPIC') return true;
        if (!error.retryable) throw error;
        await sleep(TOPIC_POLL_MS, undefined, { signal: this.#signal });
      }
    }
  }

  async #readTopic(topic: string, position: StartPosition): Promise<void> {
    const { isNew } = await this.#check([topic]);
    if (isNew) await this.#waitFor(topic);
    const from = await this.#resolve(topic, isNew ? inNewTopic(position) : position);
    const reader = this.#client.reader({
      topic,
      from,
      filter: this.#options.filter,
      onError: this.#warn,
      ...this.#partitionFilter(),
    });
    try {
      await this.#printFrom(reader);
    } catch (error) {
      if (!(this.#options.topics instanceof RegExp) || toError(error).code !== 'UNKNOWN_TOPIC') throw error;
      this.#notify(`Topic "${topic}" was deleted.`);
    } finally {
      await reader.close();
    }
  }

  async #printFrom(reader: Reader): Promise<void> {
    const signal = this.#signal;
    const ends = this.#options.exitAtEnd ? await reader.ends({ signal }) : null;
    const isPastEnd = (partition: number, offset: number): boolean =>
      ends !== null && offset >= (ends.get(partition) ?? 0);
    while (!signal.aborted) {
      if (ends !== null) {
        const positions = [...reader.positions()];
        const finished = positions.filter(([partition, offset]) => isPastEnd(partition, offset));
        if (finished.length === positions.length) return;
      }
      for (const message of await reader.poll({ signal, ...(ends !== null && { waitMs: END_POLL_MS }) })) {
        if (signal.aborted) return;
        if (isPastEnd(message.partition, message.offset)) {
          reader.pause([message.partition]);
          continue;
        }
        const drained = this.#print(message);
        if (drained !== undefined) await drained;
      }
    }
  }

  /** Turns an offset or a count from the end into a position per partition. Shorter partitions start at their end. */
  async #resolve(topic: string, from: StartPosition): Promise<Position | Map<number, Position>> {
    if (typeof from === 'string' || 'timestamp' in from) return from;
    const starts = (await this.#offsets(topic, 'begin')).map(({ offset }) => offset);
    const ends = await this.#offsets(topic, 'end');
    const highest = Math.max(...ends.map(({ offset }) => offset));
    if ('offset' in from && from.offset > highest) {
      const message = `offset ${from.offset} is past the end of ${topic}: the valid range is ${Math.min(...starts)} to ${highest}`;
      throw usage(message, 'Use --from end for new messages, or --from -10 for the last ten.');
    }
    const offsetIn = (start: number, end: number): number =>
      'last' in from ? Math.max(start, end - from.last) : Math.min(from.offset, end);
    return new Map(
      ends.map(({ partition, offset }, index) => [partition, { offset: offsetIn(starts[index] ?? 0, offset) }]),
    );
  }

  #offsets(topic: string, at: TimedPosition): Promise<readonly PartitionOffset[]> {
    return this.#client.admin().offsets(topic, at, { signal: this.#signal, ...this.#partitionFilter() });
  }

  #partitionFilter(): { readonly partitions?: readonly number[] } {
    const { partitions } = this.#options;
    return partitions.length === 0 ? {} : { partitions };
  }

  #print(message: Message): Promise<void> | undefined {
    this.#printed += 1;
    if (this.#printed === this.#options.count) this.#stop.abort();
    const output = this.#options.format(message);
    return typeof output === 'string' ? this.#lines.add(output) : this.#lines.addBytes(output);
  }

  #notify(line: string): void {
    this.#context.console.errors.write(`${printableLines(line)}\n`);
  }

  readonly #warn = ({ code, message }: CallboardError): void => {
    const sinceMs = performance.now() - (this.#warnedAtMs.get(code) ?? Number.NEGATIVE_INFINITY);
    // These only result from this command's own shutdown.
    if (code === 'ABORTED' || code === 'CLOSED' || sinceMs < WARNING_INTERVAL_MS) return;
    this.#warnedAtMs.set(code, performance.now());
    this.#notify(`callboard: ${code}: ${message}; trying again`);
  };
}

interface FoundTopics {
  readonly names: readonly string[];
  /** True if none of the topics existed when the command started. */
  readonly isNew: boolean;
}

/** Every message of a topic created after the command started is new, so positions relative to the end mean its beginning. */
function inNewTopic(from: StartPosition): StartPosition {
  return from === 'end' || (typeof from === 'object' && 'last' in from) ? 'begin' : from;
}

function checkTopicCount({ length }: readonly string[]): void {
  if (length > TOPICS_MAX) throw usage(`${length} topics are selected; the limit without --group is ${TOPICS_MAX}`);
}

/** True once the consumer has an assignment and has read all its partitions up to `ends`. */
function hasReached(consumer: Consumer, ends: readonly PartitionOffset[]): boolean {
  const owned = new Set(consumer.assignment().map(({ topic, partition }) => `${topic}/${partition}`));
  const ownEnds = ends.filter(({ topic, partition }) => owned.has(`${topic}/${partition}`));
  return owned.size > 0 && ownEnds.every((end) => consumer.position(end) >= end.offset);
}
