/**
 * A connection's produce requests: hands each to the shard's produce stage, and sends the responses. It keeps them in a
 * linked list, because touching a connection's own tables costs more than all the rest of a small request.
 *
 * A request with `acks=0` gets no response, but still counts as in flight until it is stored. A connection may have only a
 * limited number of requests in flight, so this slows its client down to the pace of the disk. A shutdown waits up to 2 s
 * for such requests.
 */

import type { ArenaRef, Context } from '../../runtime/actor.ts';
import type { Principal } from '../../src/model/access/access.ts';
import type { ClientTraffic } from '../../src/model/activity/client-traffic.ts';
import type { UseProtocol } from '../../src/model/activity/use.ts';
import type { RecordOrigin } from '../../src/model/components/plugins.ts';
import type { Fault } from '../../src/model/faults.ts';
import { id, type Offset } from '../../src/model/ids.ts';
import type { ProduceCall, ProtocolSession } from '../../src/protocols/session.ts';
import { type ProduceReply, producedBytes } from '../../src/requests/calls/produce.ts';
import type { ControlRequest } from '../../src/requests/request.ts';
import { type Produce, type Produced, produceAddress } from '../produce/contract.ts';
import { ProduceSource } from '../produce/source.ts';
import type { Done, RequestServices } from '../requests/request-context.ts';
import type { Requests } from '../requests/requests.ts';

export interface ProducesOwner {
  /** The request layer if the client has a quota, otherwise null. */
  readonly throttle: Requests | null;
  readonly origin: RecordOrigin;
  readonly protocol: UseProtocol;
  readonly traffic: ClientTraffic;
  /** The request's frame is no longer in flight. */
  finished(frameBytes: number): void;
  /** The views must be written or copied at once. */
  respond(views: readonly Uint8Array[]): void;
  disconnect(reason: Fault): void;
  /** Makes a request with the client's rights. */
  ask(request: ControlRequest, done: Done): void;
}

/** A request until its response is sent. It is also the message to the stage. */
class Pending implements Produce {
  readonly type = 'produce';
  readonly request = 0;
  readonly ask: Produce['ask'];
  readonly source: ProduceSource;
  readonly arenaRef: ArenaRef | undefined;
  readonly call: ProduceCall;
  readonly frameBytes: number;
  readonly startedAt: number;
  principal: Principal | undefined = undefined;
  /** Undefined until the outcome is known. */
  reply: Produced['reply'] | undefined = undefined;
  /** Closes the connection after the response. */
  ending: Fault | null = null;
  next: Pending | null = null;

  constructor(
    call: ProduceCall,
    source: ProduceSource,
    frameBytes: number,
    arenaRef: ArenaRef | undefined,
    now: number,
  ) {
    this.ask = call.request ?? NOTHING;
    this.source = source;
    this.arenaRef = arenaRef;
    this.call = call;
    this.frameBytes = frameBytes;
    this.startedAt = now;
  }
}

const NOTHING: Produce['ask'] = { call: 'produce', acks: 'all', timeoutMs: 0, parts: [] };

/** The retries of such a request are free, or they would keep an overdrawn app in debt for ever. */
const isOverloaded = (reply: Produced['reply']): boolean =>
  reply?.call === 'produce' && reply.parts.every((part) => 'fault' in part && part.fault.code === 'OVERLOADED');

export class ConnectionProduces {
  /** Number of requests whose response has not been sent. */
  inFlight = 0;
  /** Number of those whose client expects none. */
  silent = 0;
  readonly #context: Context<Produced>;
  readonly #meter: RequestServices['meter'];
  readonly #owner: ProducesOwner;
  readonly #stage: ReturnType<typeof produceAddress>;
  readonly #source: ProduceSource;
  readonly #isSerial: boolean;
  #frameBytes = 0;
  /** The requests in the order of their responses. Unless the protocol is serial, they join it when they are complete. */
  #first: Pending | null = null;
  #last: Pending | null = null;

  constructor(context: Context<Produced>, session: ProtocolSession, services: RequestServices, owner: ProducesOwner) {
    this.#context = context;
    this.#meter = services.meter;
    this.#owner = owner;
    this.#stage = context.bind(produceAddress(context.node, context.shard));
    this.#source = new ProduceSource(session.redirects ? 'redirected' : 'forwarded', owner, owner.protocol);
    this.#isSerial = session.isSerial;
    context.watch(this.#stage);
  }

  /** Takes ownership of the arena reference. May be called from the socket's callback. */
  submit(
    call: ProduceCall,
    frameBytes: number,
    arenaRef: ArenaRef | undefined,
    principal: Principal | undefined,
  ): void {
    const pending = this.#begin(call, frameBytes, arenaRef);
    pending.principal = principal;
    this.#context.call(this.#stage, pending);
  }

  /** Like {@link submit}, for a request that must not be stored. */
  refuse(call: ProduceCall, frameBytes: number, arenaRef: ArenaRef | undefined, fault: Fault, closes: boolean): void {
    const produce = this.#begin(call, frameBytes, undefined);
    arenaRef?.release();
    if (closes) produce.ending = fault;
    const refused: Produced = { type: 'produced', request: 0, produce, reply: { call: 'refused', fault } };
    this.#context.reply(this.#context.self, refused);
  }

  #begin(call: ProduceCall, frameBytes: number, arenaRef: ArenaRef | undefined): Pending {
    const pending = new Pending(call, this.#source, frameBytes, arenaRef, this.#context.monotonic());
    this.inFlight++;
    this.#frameBytes += frameBytes;
    if (pending.ask.acks === 'none') this.silent++;
    if (this.#isSerial) this.#enlist(pending);
    this.#meter?.started(this.#owner.traffic, pending.ask);
    this.#context.count('requests', 1);
    return pending;
  }

  #enlist(pending: Pending): void {
    if (this.#last === null) this.#first = pending;
    else this.#last.next = pending;
    this.#last = pending;
  }

  produced({ produce, reply }: Produced): void {
    if (produce.source !== this.#source) return;
    if (produce.ask.jobs !== undefined && reply?.call === 'produce') this.#confirmJobs(produce as Pending, reply);
    else this.#charge(produce as Pending, reply);
  }

  /** Saves the client of a job queue its second request. */
  #confirmJobs(pending: Pending, reply: ProduceReply): void {
    const { queue: name = '', count = 0 } = pending.ask.jobs ?? {};
    const part = reply.parts[0];
    if (part === undefined || 'fault' in part) {
      this.#charge(pending, reply);
      return;
    }
    const { topic, partition, baseOffset } = part;
    const offsets = Array.from({ length: count }, (_, index) => id<Offset>(baseOffset + index));
    this.#owner.ask({ call: 'confirmJobs', queue: { name }, topic, partition, offsets }, (answer) => {
      if (answer?.call !== 'confirmJobs') return this.#charge(pending, reply);
      const { added, tokens } = answer;
      this.#charge(pending, { ...reply, jobs: tokens ? { added, tokens } : { added } });
    });
  }

  /** Under a quota, the response waits until the request is charged, and carries the throttle time. */
  #charge(pending: Pending, reply: Produced['reply']): void {
    const quotas = this.#owner.throttle?.quotas;
    if (quotas === undefined) {
      this.#complete(pending, reply);
      return;
    }
    quotas.settle((byTimeMs) =>
      quotas.chargeWritten(isOverloaded(reply) ? 0 : producedBytes(pending.ask), (byBytesMs) => {
        const throttleMs = Math.max(byTimeMs, byBytesMs);
        this.#complete(pending, reply?.call === 'produce' && throttleMs > 0 ? { ...reply, throttleMs } : reply);
      }),
    );
  }

  #complete(pending: Pending, reply: Produced['reply']): void {
    pending.reply = reply;
    if (!this.#isSerial) this.#enlist(pending);
  }

  /** Sends the responses that are due, in one write. */
  respond(): void {
    if (this.#first?.reply === undefined) return;
    const now = this.#context.monotonic();
    let views: readonly Uint8Array[] | null = null;
    let more: Uint8Array[] | null = null;
    let ending: Fault | null = null;
    for (let pending: Pending | null = this.#first; pending?.reply !== undefined; pending = this.#first) {
      this.#finish(pending, now);
      if (ending !== null) continue;
      const response = pending.call.respond(pending.reply);
      ending = pending.ending ?? response.fault ?? null;
      if (views === null) views = response.views;
      else {
        more ??= [...views];
        more.push(...response.views);
      }
    }
    this.#owner.respond(more ?? (views as readonly Uint8Array[]));
    if (ending !== null) this.#owner.disconnect(ending);
  }

  #finish({ next, ask, reply = null, frameBytes, startedAt }: Pending, now: number): void {
    this.#first = next;
    if (next === null) this.#last = null;
    this.inFlight--;
    this.#frameBytes -= frameBytes;
    if (ask.acks === 'none') this.silent--;
    this.#meter?.completed('produce', reply, now - startedAt);
    if (reply?.call === 'refused') this.#context.count('requests_refused', 1);
    this.#owner.finished(frameBytes);
  }

  /**
   * Ends the use of this object. Requests still in flight are given up, and those that the stage has not started never will
   * be, because they could overtake the retries of lost ones.
   */
  close(): void {
    this.#source.isClosed = true;
    this.#context.unwatch(this.#stage);
    for (let left = this.inFlight; left > 0; left--) this.#owner.finished(left === 1 ? this.#frameBytes : 0);
  }
}
