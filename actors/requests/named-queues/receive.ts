/**
 * Leases messages from the parts of a named queue. Parts are first tried one by one, so that a consumer does not lease
 * more than it asked for. If all are empty, they are long-polled together, and the first delivery ends the other polls.
 * A part that does not respond is left behind, so that the messages of the others reach the consumer within their leases.
 */
import { fault, ok, type Result } from '../../../src/model/faults.ts';
import { supports } from '../../../src/model/features.ts';
import { id } from '../../../src/model/ids.ts';
import {
  declaredSettings,
  definitionOf,
  isolationOf,
  QUEUE_DOCUMENTS,
  retryTopicOf,
  SHARE_DEFAULTS,
} from '../../../src/model/queues/named-queue.ts';
import type { PartitionQueueRef, QueueRef } from '../../../src/model/queues/queue.ts';
import type { ReceivedPart } from '../../../src/requests/calls/named-queues.ts';
import type { QueueDeclaration } from '../../../src/requests/calls/queues.ts';
import type { ReplyOf, RequestOf } from '../../../src/requests/request.ts';
import { type Done, NO_HOLDS, type RequestContext, refuse } from '../request-context.ts';
import { accumulate, hasRedelivery } from './accumulate.ts';
import { askQueue } from './parts.ts';
import { recheck, release } from './recheck.ts';

/** Each attempt is a round trip to a coordinator, so further parts are only polled together. */
const SINGLE_ATTEMPTS_MAX = 16;
const ERROR_DELAY_MS = 100;
/** How long one part may hold up the next attempt, or messages that are already leased. */
const SLOW_PART_MS = 500;
/** How long an empty response waits, beyond the request's own wait, for the parts that have not responded. */
const LATE_PART_MS = 3_000;
/** How long the other parts are still polled after one has failed, whose messages wait for the next request. */
const POLL_AFTER_ERROR_MS = 1_000;
const OUTDATED_POLL_MS = 2_000;

export function receive(context: RequestContext, request: RequestOf<'receive'>, done: Done): void {
  const { name, places } = request;
  const definition = definitionOf(context.metadata.documents, name);
  if (definition.kind === 'unused' || (definition.kind === 'indexed' && request.share === true)) {
    refuse(done, fault('UNKNOWN_QUEUE', `queue ${name} does not exist`));
    return;
  }
  const settings = declaredSettings(definition);
  const reset = request.share === true ? (definition.share.offsetReset ?? SHARE_DEFAULTS.offsetReset) : 'begin';
  const declare: QueueDeclaration = {
    settings,
    definitionsVersion: context.metadata.documents.version(QUEUE_DOCUMENTS),
    from: typeof reset === 'number' ? { timestamp: id(Math.max(0, context.now() - reset)) } : reset,
    ...(reset !== 'begin' && supports(context.metadata.cluster, 'safeDefaults') && { unlessAdded: true }),
  };
  const queues =
    definition.kind === 'indexed' ? [{ name }] : places.map((topicPartition) => ({ name, ...topicPartition }));
  const { names, reportsStarts } = request;
  const limit = reportsStarts && { deliveriesMax: settings.deliveriesMax };
  const respond = (received: ReceivedPart[]): void =>
    recheck(context, request, received, (parts) =>
      parts.ok
        ? done({ call: 'receive', leaseMs: settings.leaseMs, ...limit, parts: parts.value }, NO_HOLDS)
        : refuse(done, parts.fault),
    );
  const uncommitted = request.share === true && isolationOf(definition) === 'read_uncommitted';
  const acquireOptions = {
    declare,
    ...(uncommitted && { uncommitted }),
    ...(names && { names }),
    ...(reportsStarts && { reportsStarts }),
  };
  const receiveOnce = (round: RequestOf<'receive'>, then: typeof respond): void =>
    new Reception(context, round, acquireOptions, then).start(round.bytesMax === 0 ? [] : queues);
  if ((request.bytesMin ?? 0) > 1) accumulate(context, request, settings.leaseMs, receiveOnce, respond);
  else receiveOnce(request, respond);
}

/**
 * Whether the partition was added after the share group began to read its topic. All its records are then new to the group,
 * so it starts at its beginning (KAFKA-20742). A queue of an earlier release has no count, and had all partitions of its time.
 */
function wasAdded(context: RequestContext, queue: PartitionQueueRef, then: (added: Result<boolean>) => void): void {
  askQueue(context, { call: 'describeQueue', queue: { ...queue, partition: id(0) } }, (first) => {
    if (first.ok) then(ok(queue.partition >= (first.value.partitionsAtStart ?? 0)));
    else then(first.fault.code === 'UNKNOWN_QUEUE' ? ok(false) : first);
  });
}

/** A long poll then ends early, so that its worker can ask for the other partitions, or with the new settings. */
function isOutdated({ metadata }: RequestContext, { name, places }: RequestOf<'receive'>, settings: string): boolean {
  const ids = new Set([...places.map(({ topic }) => topic), metadata.topic(retryTopicOf(name))?.id]);
  const partitions = [...ids].flatMap((topic) =>
    topic === undefined ? [] : (metadata.topic(topic)?.partitions ?? []),
  );
  return partitions.length !== places.length || settingsOf(metadata, name) !== settings;
}

const settingsOf = ({ documents }: RequestContext['metadata'], name: string): string =>
  JSON.stringify(definitionOf(documents, name).settings);

/** What the queue's definition contributes to each `acquire`. */
type AcquireOptions = Pick<RequestOf<'acquire'>, 'declare' | 'uncommitted' | 'names' | 'reportsStarts'>;

class Reception {
  readonly #context: RequestContext;
  readonly #request: RequestOf<'receive'>;
  readonly #acquireOptions: AcquireOptions;
  readonly #respond: (parts: ReceivedPart[]) => void;
  readonly #parts: ReceivedPart[] = [];
  #leased = 0;
  #batchBytes = 0;
  /** The parts whose response is outstanding. */
  readonly #waiting = new Set<QueueRef>();
  /** Set once all parts are polled: the monotonic time at which their wait ends. */
  #pollEndsAt: number | null = null;
  #alarm: number | null = null;
  #outdatedAlarm: number | null = null;
  #hasResponded = false;

  constructor(
    context: RequestContext,
    request: RequestOf<'receive'>,
    acquireOptions: AcquireOptions,
    respond: (parts: ReceivedPart[]) => void,
  ) {
    this.#context = context;
    this.#request = request;
    this.#acquireOptions = acquireOptions;
    this.#respond = respond;
  }

  start(queues: readonly QueueRef[], attempt = 0): void {
    const queue = queues.length > 1 && attempt < SINGLE_ATTEMPTS_MAX ? queues[attempt] : undefined;
    if (queues.length === 0 || this.#leased > 0 || this.#context.isClosing?.()) this.#finish();
    else if (queue === undefined) this.#poll(queues);
    else {
      this.#setAlarm(this.#context.monotonic() + SLOW_PART_MS, () => this.#poll(queues));
      this.#waiting.add(queue);
      this.#acquire(queue, 1, 0, (reply) => {
        if (this.#pollEndsAt !== null) return this.#polled(queue, reply);
        this.#waiting.delete(queue);
        if (reply.ok) this.#keep(queue, reply.value);
        this.start(queues, attempt + 1);
      });
    }
  }

  #poll(queues: readonly QueueRef[]): void {
    const waitMs = this.#context.isClosing?.() ? 0 : this.#request.waitMs;
    const idle = queues.filter((queue) => !this.#waiting.has(queue));
    this.#cancelAlarm();
    this.#pollEndsAt = this.#context.monotonic() + waitMs;
    for (const queue of idle) this.#waiting.add(queue);
    if (this.#request.reportsStarts && waitMs > OUTDATED_POLL_MS)
      this.#watch(settingsOf(this.#context.metadata, this.#request.name));
    for (const queue of idle) this.#acquire(queue, queues.length, waitMs, (reply) => this.#polled(queue, reply));
  }

  #watch(settings: string): void {
    this.#outdatedAlarm = this.#context.actor.alarm(this.#context.monotonic() + OUTDATED_POLL_MS, () => {
      if (!isOutdated(this.#context, this.#request, settings)) this.#watch(settings);
      else if (this.#leased === 0) this.#cancelPolls();
    });
  }

  #polled(queue: QueueRef, reply: Result<ReplyOf<'acquire'>>): void {
    const wasEmpty = this.#leased === 0;
    const now = this.#context.monotonic();
    this.#waiting.delete(queue);
    if (reply.ok) this.#keep(queue, reply.value);
    if (this.#hasResponded) return;
    if (!reply.ok) this.#parts.push({ queue, messages: [], fault: reply.fault });
    if (this.#waiting.size === 0) this.#finish();
    else if (wasEmpty && (this.#leased > 0 || (reply.ok && reply.value.isBusy))) this.#cancelPolls();
    else if (!reply.ok && wasEmpty && now + POLL_AFTER_ERROR_MS < (this.#pollEndsAt ?? now)) {
      this.#pollEndsAt = now + POLL_AFTER_ERROR_MS;
      this.#setAlarm(this.#pollEndsAt, () => this.#cancelPolls());
    } else if (this.#alarm === null)
      this.#setAlarm(Math.max(now, this.#pollEndsAt ?? now) + LATE_PART_MS, () => this.#finish());
  }

  #cancelPolls(): void {
    const { owner } = this.#request;
    this.#setAlarm(this.#context.monotonic() + SLOW_PART_MS, () => this.#finish());
    for (const queue of this.#waiting) askQueue(this.#context, { call: 'cancelAcquire', queue, owner }, () => {});
  }

  /** Errors alone are delayed, because clients poll again at once. */
  #finish(): void {
    const respond = (): void => this.#respond(this.#parts);
    this.#hasResponded = true;
    if (this.#outdatedAlarm !== null) this.#context.actor.forget(this.#outdatedAlarm);
    this.#cancelAlarm();
    if (this.#leased > 0 || this.#parts.length === 0) respond();
    else this.#setAlarm(this.#context.monotonic() + ERROR_DELAY_MS, respond);
  }

  #setAlarm(at: number, run: () => void): void {
    this.#cancelAlarm();
    this.#alarm = this.#context.actor.alarm(at, run);
  }

  #cancelAlarm(): void {
    if (this.#alarm !== null) this.#context.actor.forget(this.#alarm);
    this.#alarm = null;
  }

  /** @param shares the number of parts that divide the request's limits. */
  #acquire(queue: QueueRef, shares: number, waitMs: number, then: (reply: Result<ReplyOf<'acquire'>>) => void): void {
    const { owner, messagesMax, bytesMax, share = false, stored = false } = this.#request;
    const limits = {
      messagesMax: Math.max(1, Math.floor(messagesMax / shares)),
      bytesMax: Math.ceil(bytesMax / shares),
      waitMs,
    };
    const raw = (share || stored) && 'topic' in queue;
    const request: RequestOf<'acquire'> = { call: 'acquire', queue, ...this.#acquireOptions, owner, raw, ...limits };
    askQueue(this.#context, request, (reply) => {
      const { declare } = request;
      if (reply.ok || reply.fault.code !== 'UNKNOWN_QUEUE' || !declare?.unlessAdded || !('topic' in queue))
        return then(reply);
      wasAdded(this.#context, queue, (added) => {
        if (!added.ok) return then(added);
        const decided = { ...declare, unlessAdded: false, ...(added.value && { from: 'begin' as const }) };
        const isOver = this.#hasResponded || this.#leased > 0;
        askQueue(this.#context, { ...request, declare: decided, waitMs: isOver ? 0 : waitMs }, then);
      });
    });
  }

  /** Each part may exceed its share of the limits, so too much can arrive at once. The surplus is released, as are late messages. */
  #keep(queue: QueueRef, { messages, batches, leases }: ReplyOf<'acquire'>): void {
    if (leases.length === 0) return;
    const batchBytes = batches.reduce((sum, { length }) => sum + length, this.#batchBytes);
    const { messagesMax, bytesMax } = this.#request;
    const fits =
      this.#leased === 0 ||
      (this.#leased < messagesMax && batchBytes <= bytesMax && ![{ leases }, ...this.#parts].some(hasRedelivery));
    if (fits && !this.#hasResponded) {
      this.#batchBytes = batchBytes;
      this.#leased += leases.reduce((sum, { first, last }) => sum + last - first + 1, 0);
      const isNew = this.#request.reportsStarts && messages.length > 0 && !messages.some((one) => one.redelivered);
      this.#parts.push({ queue, messages, batches, leases, ...(isNew && { isNew }) });
    } else release(this.#context, { queue, leases });
  }
}
