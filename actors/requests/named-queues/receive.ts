/**
 * Leases messages from the parts of a named queue. Parts are first tried one by one, so that a consumer does not lease
 * more than it asked for. If all are empty, they are long-polled together, and the first delivery ends the other polls.
 */
import { type Fault, fault, type Result } from '../../../src/model/faults.ts';
import { id, type TopicId } from '../../../src/model/ids.ts';
import { definitionOf, SHARE_DEFAULTS } from '../../../src/model/named-queue.ts';
import { QUEUE_DEFAULTS, type QueueRef } from '../../../src/model/queue.ts';
import type { ReceivedPart, ReceiveRequest } from '../../../src/requests/named-queues.ts';
import type { AcquireReply, QueueDeclaration } from '../../../src/requests/queues.ts';
import { type Done, NO_HOLDS, type RequestContext, refuse } from '../request-context.ts';
import { askQueue } from './parts.ts';

/** Each attempt is a round trip to a coordinator, so further parts are only polled together. */
const SINGLE_ATTEMPTS_MAX = 16;
const ERROR_DELAY_MS = 100;

export function receive(context: RequestContext, request: ReceiveRequest, done: Done): void {
  const { name, places } = request;
  const definition = definitionOf(context.metadata.documents, name);
  if (definition.kind === 'unused' || (definition.kind === 'indexed' && request.share === true)) {
    refuse(done, fault('UNKNOWN_QUEUE', `queue ${name} does not exist`));
    return;
  }
  const settings = { ...QUEUE_DEFAULTS, ...definition.settings };
  const reset = request.share === true ? (definition.share.offsetReset ?? SHARE_DEFAULTS.offsetReset) : 'begin';
  const declare: QueueDeclaration = {
    settings,
    from: typeof reset === 'number' ? { timestamp: id(Math.max(0, context.now() - reset)) } : reset,
  };
  const queues = definition.kind === 'indexed' ? [{ name }] : places.map((place) => ({ name, ...place }));
  const respond = (parts: ReceivedPart[]): void =>
    done({ call: 'receive', leaseMs: settings.leaseMs, parts }, NO_HOLDS);
  new Reception(context, request, declare, respond).start(queues);
}

class Reception {
  readonly #context: RequestContext;
  readonly #request: ReceiveRequest;
  readonly #declare: QueueDeclaration;
  readonly #respond: (parts: ReceivedPart[]) => void;
  readonly #parts: ReceivedPart[] = [];
  #leased = 0;

  constructor(
    context: RequestContext,
    request: ReceiveRequest,
    declare: QueueDeclaration,
    respond: (parts: ReceivedPart[]) => void,
  ) {
    this.#context = context;
    this.#request = request;
    this.#declare = declare;
    this.#respond = respond;
  }

  start(queues: readonly QueueRef[], attempt = 0): void {
    const queue = queues.length > 1 && attempt < SINGLE_ATTEMPTS_MAX ? queues[attempt] : undefined;
    if (queues.length === 0 || this.#leased > 0) this.#respond(this.#parts);
    else if (queue === undefined) this.#poll(queues);
    else
      this.#acquire(queue, 1, 0, (reply) => {
        if (reply.ok) this.#keep(queue, reply.value);
        this.start(queues, attempt + 1);
      });
  }

  #poll(queues: readonly QueueRef[]): void {
    const { owner, waitMs } = this.#request;
    const waiting = new Set(queues);
    for (const queue of queues)
      this.#acquire(queue, queues.length, waitMs, (reply) => {
        const wasEmpty = this.#leased === 0;
        waiting.delete(queue);
        if (reply.ok) this.#keep(queue, reply.value);
        else this.#parts.push({ queue, messages: [], fault: reply.fault });
        if (waiting.size === 0) this.#finish();
        else if (wasEmpty && this.#leased > 0)
          for (const other of waiting)
            askQueue(this.#context, { call: 'cancelAcquire', queue: other, owner }, () => {});
      });
  }

  /** Errors alone are delayed, because clients poll again at once. */
  #finish(): void {
    const respond = (): void => this.#respond(this.#parts);
    if (this.#leased > 0 || this.#parts.length === 0) respond();
    else this.#context.tracker.alarm(this.#context.monotonic() + ERROR_DELAY_MS, respond);
  }

  /** @param shares the number of parts that divide the request's limits. */
  #acquire(queue: QueueRef, shares: number, waitMs: number, then: (reply: Result<AcquireReply>) => void): void {
    const { owner, messagesMax, bytesMax, share = false, stored = false } = this.#request;
    const limits = {
      messagesMax: Math.max(1, Math.floor(messagesMax / shares)),
      bytesMax: Math.ceil(bytesMax / shares),
      waitMs,
    };
    askQueue(
      this.#context,
      { call: 'acquire', queue, declare: this.#declare, owner, raw: (share || stored) && 'topic' in queue, ...limits },
      then,
    );
  }

  /** A right can be revoked during a long poll. */
  #denyRead(sources: readonly { readonly topic: TopicId }[]): Fault | null {
    let checked: TopicId | undefined;
    for (const { topic } of sources) {
      const denied = topic === checked ? null : this.#context.denyRead?.(topic);
      if (denied) return denied;
      checked = topic;
    }
    return null;
  }

  /** With more parts than `messagesMax`, too many can deliver at once. The surplus is released. */
  #keep(queue: QueueRef, { messages, batches, leases }: AcquireReply): void {
    if (leases.length === 0) return;
    const denied = this.#denyRead('topic' in queue ? [queue] : messages);
    if (denied !== null) this.#parts.push({ queue, messages: [], fault: denied });
    else if (this.#leased < this.#request.messagesMax) {
      this.#leased += leases.reduce((sum, { first, last }) => sum + last - first + 1, 0);
      this.#parts.push({ queue, messages, batches, leases });
      return;
    }
    const settlements = leases.map(({ first, last, leaseId }) => ({
      first,
      last,
      leaseId,
      action: 'release' as const,
    }));
    askQueue(this.#context, { call: 'settle', queue, settlements }, () => {});
  }
}
