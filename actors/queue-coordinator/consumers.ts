/** The consumers that other actors register, by `acquire`. They end with their sender. */

import type { Address } from '../../runtime/actor.ts';
import { assert } from '../../src/base/assert.ts';
import type { Consumer } from '../../src/core/delivery/consumer.ts';
import { digestOf } from '../../src/core/delivery/dispatch.ts';
import type { Queue } from '../../src/core/delivery/queue.ts';
import { connectedHolders } from '../../src/core/delivery/suspects.ts';
import type { Principal } from '../../src/model/access/access.ts';
import type { RecordOrigin } from '../../src/model/components/plugins.ts';
import { type Fault, fault, MOVED } from '../../src/model/faults.ts';
import type { StoredMessage } from '../../src/model/message.ts';
import type { Delivery, MessageLease } from '../../src/model/queues/queue.ts';
import { readNextOffset } from '../../src/records/batch.ts';
import type { QueueReply } from '../../src/requests/calls/queues.ts';
import type { ReplyOf, RequestOf } from '../../src/requests/request.ts';
import type { Recheck } from './rights.ts';
import type { Commits } from './roles.ts';
import { type WorkerConnection, Workers } from './workers.ts';

type Respond = (reply: QueueReply | Fault) => void;

export interface Caller {
  readonly from: Address;
  /** Absent if the sender has checked all rights itself. */
  readonly principal?: Principal | undefined;
  readonly origin?: RecordOrigin | undefined;
  readonly recheck: Recheck;
  readonly respond: Respond;
  /** Responds once all changes so far are committed. */
  readonly commit: Respond;
}

/** Messages that an acquire has leased, and whose response waits for the commit. */
interface Unsent {
  readonly queue: Queue;
  readonly owner: string;
  readonly leases: readonly MessageLease[];
}

interface Sender extends WorkerConnection {
  readonly address: Address;
  readonly consumers: Map<Consumer, Queue>;
  /** The queues in which it may hold connection-bound leases, by id. */
  readonly bound: Set<number>;
}

const CONSUMERS_PER_QUEUE_MAX = 10_000;
/** Heap of a consumer with its request, closures and timer. */
const CONSUMER_BYTES = 2_500;
/** How long after its `waitMs` an acquire still waits for a read. */
const READ_GRACE_MS = 2_000;
const NAME_BYTES = 60;
const encoder = new TextEncoder();

const bytesOf = ({ names }: Consumer): number => CONSUMER_BYTES + NAME_BYTES * (names?.size ?? 0);

/** The owner of a connection-bound lease. */
export const boundOwner = ({ name, incarnation }: Address, consumer = ''): string =>
  `${name}#${incarnation}/${consumer}`;

function leasesOf(messages: readonly Delivery[]): MessageLease[] {
  const leases: (Omit<MessageLease, 'last'> & { last: number })[] = [];
  for (const { position, deliveryCount, leaseId } of messages) {
    const previous = leases.at(-1);
    if (previous?.last === position - 1 && previous.deliveryCount === deliveryCount) previous.last = position;
    else leases.push({ first: position, last: position, deliveryCount, leaseId });
  }
  return leases;
}

function batchesOf(messages: readonly StoredMessage[]): Uint8Array[] {
  const batches: Uint8Array[] = [];
  let next = 0;
  for (const { batch, logOffset } of messages) {
    if (logOffset < next) continue;
    batches.push(batch);
    next = readNextOffset(batch);
  }
  return batches;
}

/**
 * Keeps the consumers that other actors register with `QueueCalls`. Extensions subscribe their own consumers directly. This
 * class only subscribes a consumer to its queue and sends what it is given; `Dispatcher` chooses the messages.
 *
 * An `acquire` is a long poll. Its consumer ends with the first delivery, a timeout or a cancellation. If the delivery has
 * timed leases, the response is unsent until those are logged. With `leaseMs` 0 the leases are connection-bound: they have no
 * time limit, and are released when the sender, which is the actor that has made the request, goes down.
 *
 * What always holds:
 * - An acquire gets exactly one response, unless the coordinator stops first.
 * - A timed lease is logged before the client learns of it, so a successor does not give the message to another worker.
 * - The leases of an unsent response are either sent or released, never both. They are released if the client has lost its
 *   rights or its connection by the time of the commit.
 * - A registered consumer belongs to one sender, is subscribed to a queue that exists, and is charged to queue memory.
 * - Only one incarnation of a sender is known, and it is watched. A request from another one first ends the known one.
 * - A sender's `bound` includes every queue in which it has had a consumer without timed leases.
 */
export class Consumers {
  readonly workers = new Workers();
  readonly #engine: Commits;
  /** By the name of the actor. */
  readonly #senders = new Map<string, Sender>();
  /** Completes a waiting acquire without messages. */
  readonly #cancellations = new WeakMap<Consumer, () => void>();
  readonly #unsent = new Set<Unsent>();

  constructor(engine: Commits) {
    this.#engine = engine;
  }

  acquire(queue: Queue, request: RequestOf<'acquire'>, { from, respond, origin, recheck }: Caller): void {
    const engine = this.#engine;
    const { messagesMax, bytesMax, waitMs, raw = false, owner = '', leaseMs = queue.settings.leaseMs } = request;
    const empty: ReplyOf<'acquire'> = { call: 'acquire', messages: [], batches: [], leases: [], leaseMs };
    if (request.resumes) {
      this.cancelAcquires(queue, owner);
      this.withholdUnsent(queue, owner);
      queue.undeliver(owner);
    }
    const sender = this.#senderOf(from);
    if (sender.origin === undefined && origin !== undefined) {
      sender.origin = origin;
      connectedHolders.add(origin);
    }
    this.workers.asked(queue, sender, engine.now + waitMs);
    let open = true;
    let waited = waitMs === 0;
    const respondWhenCommitted = (reply: ReplyOf<'acquire'>): void => {
      assert(!queue.window.hasChanges || engine.state.changedQueues.has(queue), 'the commit must include the leases');
      const unsent = { queue, owner, leases: reply.leases };
      this.#unsent.add(unsent);
      engine.whenLogged(() => {
        if (!this.#unsent.has(unsent)) return respond(empty);
        const denied = engine.state.has(queue) ? recheck() : engine.whyDeleted(queue);
        if (denied !== null || sender.isClosed) this.#withhold(unsent);
        respond(denied ?? (this.#unsent.delete(unsent) ? reply : empty));
      });
    };
    const close = (reply: ReplyOf<'acquire'> | Fault): void => {
      if (!open) return;
      open = false;
      timer.cancel();
      this.#remove(from, consumer, queue);
      if (leaseMs > 0 && 'leases' in reply && reply.leases.length > 0) respondWhenCommitted(reply);
      else respond(reply);
    };
    const timeOut = (): void => {
      if (waited || !open) {
        close(empty);
        return;
      }
      waited = true;
      timer = engine.client.after(READ_GRACE_MS, timeOut);
      queue.wake();
    };
    let timer = engine.client.after(waited ? READ_GRACE_MS : waitMs, timeOut);
    const consumer: Consumer = {
      owner: leaseMs > 0 ? owner : boundOwner(from, owner),
      holder: sender.origin,
      credit: { messages: messagesMax, bytes: bytesMax },
      leaseMs,
      once: true,
      wholeBatches: raw,
      uncommitted: request.uncommitted === true,
      takesRuns: request.takesRuns === true,
      reportsStarts: request.reportsStarts === true,
      names: request.names && new Set(request.names.map((name) => digestOf(encoder.encode(name)))),
      denial: recheck,
      deliver: (messages, stored) => {
        const leases = leasesOf(messages);
        const position = leases[0]?.first ?? -1;
        const quietMs = queue.suspects?.find(({ slot }) => slot.entry.position === position)?.quietMs;
        const content = raw ? { batches: batchesOf(stored) } : { messages };
        close({ ...empty, leases, ...content, ...(quietMs && { suspect: { position, quietMs } }) });
      },
      drained: () => waited && close(empty),
      cancelled: close,
    };
    this.#cancellations.set(consumer, () => close(empty));
    const refusal = this.#add(from, consumer, queue);
    if (refusal !== null) close(refusal);
  }

  cancelAcquires(queue: Queue, owner?: string): void {
    for (const consumer of queue.consumers)
      if (owner === undefined || consumer.owner === owner) this.#cancellations.get(consumer)?.();
  }

  /** Sends the waiting acquires to the coordinator's successor. */
  redirectAcquires(): void {
    for (const { consumers } of this.#senders.values())
      for (const consumer of consumers.keys()) consumer.cancelled(MOVED);
  }

  /** Takes back the owner's leases that no response has handed out yet, without counting the deliveries. */
  withholdUnsent(queue: Queue, owner?: string): void {
    for (const unsent of this.#unsent)
      if (unsent.queue === queue && (owner ?? unsent.owner) === unsent.owner) this.#withhold(unsent);
  }

  #withhold(unsent: Unsent): void {
    const { queue, leases } = unsent;
    if (!this.#unsent.delete(unsent) || !this.#engine.state.has(queue)) return;
    for (const lease of leases) queue.settle({ ...lease, action: 'release' });
  }

  down({ name, incarnation }: Address): void {
    const sender = this.#senders.get(name);
    if (sender === undefined || (incarnation !== 0 && incarnation !== sender.address.incarnation)) return;
    this.#senders.delete(name);
    sender.isClosed = true;
    if (sender.origin !== undefined) connectedHolders.delete(sender.origin);
    for (const [consumer, queue] of sender.consumers) {
      queue.unsubscribe(consumer);
      this.#engine.state.charge(-bytesOf(consumer));
    }
    const prefix = boundOwner(sender.address);
    for (const id of sender.bound)
      this.#engine.state.queues.get(id)?.releaseWhere(({ owner, until }) => until === 0 && owner.startsWith(prefix));
  }

  checkInvariants(): void {
    const subscribed = new Set([...this.#engine.state.queues.values()].flatMap(({ consumers }) => consumers));
    for (const { isClosed, consumers, bound } of this.#senders.values()) {
      assert(!isClosed, 'a sender that is down must be forgotten');
      for (const [consumer, queue] of consumers) {
        assert(subscribed.delete(consumer), 'a consumer must have one sender, and be subscribed to an existing queue');
        assert(consumer.leaseMs || bound.has(queue.id), 'a sender must know the queues of its connection-bound leases');
      }
    }
    assert(this.#unsent.size <= this.#engine.awaitingCommit, 'an unsent response must wait for a commit');
  }

  #add(from: Address, consumer: Consumer, queue: Queue): Fault | null {
    if (queue.consumerCount >= CONSUMERS_PER_QUEUE_MAX)
      return fault('GROUP_FULL', `queue ${queue.ref.name} has ${CONSUMERS_PER_QUEUE_MAX} consumers`);
    const sender = this.#senderOf(from);
    assert(!sender.isClosed, 'a sender that is down must not get a consumer');
    sender.consumers.set(consumer, queue);
    this.#engine.state.charge(bytesOf(consumer));
    if (!consumer.leaseMs) sender.bound.add(queue.id);
    queue.subscribe(consumer);
    return null;
  }

  #senderOf(from: Address): Sender {
    const known = this.#senders.get(from.name);
    if (known?.address.incarnation === from.incarnation) return known;
    if (known !== undefined) this.down(known.address);
    const connection = { id: `${from.node}/${from.name}`, origin: undefined, isClosed: false };
    const sender: Sender = { ...connection, address: from, consumers: new Map(), bound: new Set() };
    this.#senders.set(from.name, sender);
    this.#engine.client.context.watch(from);
    return sender;
  }

  #remove(from: Address, consumer: Consumer, queue: Queue): void {
    if (this.#senders.get(from.name)?.consumers.delete(consumer)) this.#engine.state.charge(-bytesOf(consumer));
    queue.unsubscribe(consumer);
  }
}
