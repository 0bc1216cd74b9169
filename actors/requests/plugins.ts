/** Passes produce requests through interceptors and schema validation, and forwards plugin administration. */

import type { Lease } from '../../runtime/actor.ts';
import { copyBytes } from '../../src/model/copy.ts';
import { type Fault, fault } from '../../src/model/faults.ts';
import type { PluginStatus } from '../../src/model/plugins.ts';
import type { PrepareMessageRequest } from '../../src/requests/half-messages.ts';
import type { PluginsRequest } from '../../src/requests/plugins.ts';
import type { ProduceRequest } from '../../src/requests/request.ts';
import type { ScheduleRequest } from '../../src/requests/scheduling.ts';
import type { Rejection } from '../plugins/contract.ts';
import { TopicOrder } from '../plugins/topic-order.ts';
import type { ProduceHandler } from './produce.ts';
import { type Done, gather, NO_HOLDS, RESPONSE_MS_MAX, type RequestContext, refuse } from './request-context.ts';
import { schedulingCall } from './scheduling.ts';

type Part = ProduceRequest['parts'][number];

interface Verdict {
  readonly batch?: Uint8Array | undefined;
  readonly fault?: Fault;
}

/**
 * A rewritten batch keeps its producer id, epoch, sequence and record count, so the partition deduplicates it and
 * ties it to its transaction like any other.
 */
export class InterceptedProduces {
  readonly #context: RequestContext;
  readonly #handler: ProduceHandler;
  #order: TopicOrder | null = null;

  constructor(context: RequestContext, handler: ProduceHandler) {
    this.#context = context;
    this.#handler = handler;
  }

  /** Takes ownership of the lease. */
  start(request: ProduceRequest, lease: Lease | undefined, done: Done): void {
    const mayWait = this.#context.plugins?.mayIntercept || this.#order?.idle === false;
    if (mayWait && request.parts.some((part) => this.#mustWait(part))) this.#intercept(request, lease, done);
    else this.#handler.start(request, lease, done);
  }

  /** Delayed messages are intercepted when they are accepted, while their client can still receive an error. */
  schedule(request: ScheduleRequest | PrepareMessageRequest, done: Done): void {
    this.#interceptPart(request, undefined, this.#context.monotonic() + RESPONSE_MS_MAX, (verdict) => {
      if (verdict.fault !== undefined) refuse(done, verdict.fault);
      else schedulingCall(this.#context, { ...request, batch: verdict.batch ?? request.batch }, done);
    });
  }

  #mustWait({ topic }: Part): boolean {
    const name = this.#context.topics.known(topic)?.name;
    return name === undefined || this.#order?.has(topic) || this.#context.plugins?.interceptCall(name, false) !== null;
  }

  #intercept(request: ProduceRequest, lease: Lease | undefined, done: Done): void {
    this.#order ??= new TopicOrder();
    const ready = this.#order.enter(request.parts.map(({ topic }) => topic));
    const settle = gather<Verdict>(request.parts.length, (verdicts) =>
      ready(() => this.#resume(request, verdicts, lease, done)),
    );
    const deadline = this.#context.monotonic() + (request.acks === 'none' ? RESPONSE_MS_MAX : request.timeoutMs);
    for (const [index, part] of request.parts.entries())
      this.#interceptPart(part, lease, deadline, (verdict) => settle(index, verdict));
  }

  #interceptPart(part: Part, lease: Lease | undefined, deadline: number, then: (verdict: Verdict) => void): void {
    const { topics, plugins, tracker } = this.#context;
    topics.lookUp(part.topic, (topic) => {
      if (!topic.ok) return then({ fault: topic.fault });
      const call = plugins?.interceptCall(topic.value.name, false);
      if (!call) return then({});
      const fields = lease ? { call, bytes: part.batch, lease: lease.retain() } : { call, payload: part.batch };
      plugins?.call<readonly Rejection[]>(tracker, fields, deadline, ({ result, batch }) => {
        if (!result.ok) return then({ fault: result.fault });
        const [rejection] = result.value;
        then(rejection === undefined ? { batch } : { fault: rejectionFault(rejection) });
      });
    });
  }

  #resume(request: ProduceRequest, verdicts: readonly Verdict[], lease: Lease | undefined, done: Done): void {
    let { parts } = request;
    let holder = lease;
    let shortage: Fault | undefined;
    if (verdicts.some(({ batch }) => batch !== undefined)) {
      const copy = this.#copyToArena(
        parts.map((part, index) => ({ ...part, batch: verdicts[index]?.batch ?? part.batch })),
      );
      if (copy === null) shortage = fault('OVERLOADED', 'no memory is free for a rewritten batch');
      else {
        lease?.release();
        [parts, holder] = copy;
      }
    }
    const rejected = new Map<Part, Fault>();
    for (const [index, part] of parts.entries()) {
      const reason = verdicts[index]?.fault ?? shortage;
      if (reason !== undefined) rejected.set(part, reason);
    }
    this.#handler.start({ ...request, parts }, holder, done, rejected);
  }

  /** All batches of a request must lie in one lease. */
  #copyToArena(parts: readonly Part[]): [Part[], Lease] | null {
    const lease = this.#context.lease(parts.reduce((sum, { batch }) => sum + batch.length, 0));
    if (lease === null) return null;
    let end = 0;
    const copies = parts.map((part) => {
      copyBytes(lease.bytes, end, part.batch);
      end += part.batch.length;
      return { ...part, batch: lease.bytes.subarray(end - part.batch.length, end) };
    });
    return [copies, lease];
  }
}

const rejectionFault = ([at, reason]: Rejection): Fault => ({
  ...fault('REJECTED_RECORD', `record ${at}: ${reason}`),
  records: { count: 1, named: [{ at, why: 'unsound' }] },
});

export function pluginsCall(context: RequestContext, { action, name }: PluginsRequest, done: Done): void {
  if (context.plugins === undefined) {
    refuse(done, fault('UNAVAILABLE', 'this node has no plugin host'));
    return;
  }
  const deadline = context.monotonic() + RESPONSE_MS_MAX;
  context.plugins.call<PluginStatus[]>(
    context.tracker,
    { call: { kind: 'manage', action, name } },
    deadline,
    ({ result }) => {
      if (result.ok) done({ call: 'plugins', plugins: result.value }, NO_HOLDS);
      else refuse(done, result.fault);
    },
  );
}
