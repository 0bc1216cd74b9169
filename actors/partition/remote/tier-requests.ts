/** Serves the requests that concern a partition's tier: reads below the local log, timestamp lookups and record deletion. */

import type { Address, Context } from '../../../runtime/actor.ts';
import { copyBytes } from '../../../src/base/copy.ts';
import { newestTime } from '../../../src/core/log/partition/reading.ts';
import { type Fault, fault } from '../../../src/model/faults.ts';
import type { Offset } from '../../../src/model/ids.ts';
import type { RemoteResults } from '../../../src/model/topics/remote.ts';
import type { Continuation } from '../../messaging/continuation.ts';
import type { PartitionRequest, PartitionResponse } from '../contract.ts';
import type { Parts } from '../parts.ts';
import type { RemoteLog } from './remote-log.ts';

type Request<Type> = Extract<PartitionRequest, { type: Type }>;

const TRIMS_MAX = 1_000;
const IN_TIER = fault('UNAVAILABLE', 'the records are only in the remote store');

export class TierRequests {
  readonly #context: Context<Continuation>;
  readonly #parts: Parts;
  readonly #tier: RemoteLog;
  readonly #trims: [Request<'trim'>, Address][] = [];

  constructor(context: Context<Continuation>, parts: Parts, tier: RemoteLog) {
    this.#context = context;
    this.#parts = parts;
    this.#tier = tier;
  }

  get #localBegin(): number {
    return Math.max(this.#parts.log.logStartOffset, this.#tier.head.resumeAt);
  }

  /** Returns false if the local log should answer. */
  read(message: Request<'read'>, from: Address): boolean {
    const { log, reads } = this.#parts;
    const { offset, bytesMax } = message;
    const { head } = this.#tier;
    if (offset < log.firstOffset || offset >= this.#localBegin) return false;
    if (message.localOnly) {
      this.#context.reply<PartitionResponse>(from, {
        type: 'refused',
        request: message.request,
        fault: IN_TIER,
        isInTier: true,
      });
      return true;
    }
    this.#tier.call({ type: 'read', head, offset, bytesMax }, (result) => {
      if (offset < log.firstOffset) {
        if (result.ok) this.#tier.returnLoan(result.value.loan);
        reads.read(message, from);
      } else if (result.ok) this.#reply(message, from, result.value);
      else if (head.root !== this.#tier.head.root && result.fault.code === 'STORAGE_FAILED')
        reads.readNothing(message, from);
      else this.#refuse(message, from, result.fault);
    });
    return true;
  }

  #reply(message: Request<'read'>, from: Address, { bytes, next, aborted, loan }: RemoteResults['read']): void {
    const arenaRef = this.#context.allocate(bytes.length);
    if (arenaRef !== null) copyBytes(arenaRef.bytes, 0, bytes);
    const isIntact = this.#tier.returnLoan(loan);
    if (arenaRef === null) this.#refuse(message, from, fault('OVERLOADED', 'no memory is free for a remote read'));
    else if (isIntact)
      this.#parts.reads.replyRecords(message, from, { bytes: arenaRef.bytes, arenaRef, next }, aborted);
    else {
      arenaRef.release();
      this.#refuse(message, from, fault('OVERLOADED', 'a remote read waited too long for its shard'));
    }
  }

  /** Returns false if the local log should answer. */
  find(message: Request<'find'>, from: Address): boolean {
    const { log, reads } = this.#parts;
    const { head } = this.#tier;
    const { at, request } = message;
    if (message.withTier) {
      const offset = log.firstOffset;
      const tier = { localBegin: Math.max(offset, this.#localBegin), uploadedTo: Math.max(offset, head.end) };
      this.#context.reply<PartitionResponse>(from, { type: 'found', request, offset, timestamp: -1, tier });
      return true;
    }
    if (at === 'begin' || at === 'end' || log.firstOffset >= this.#localBegin) return false;
    const time = at === 'newest' ? Math.max(0, head.maxTimestamp, newestTime(log)) : at;
    if (time > head.maxTimestamp) return false;
    this.#tier.call({ type: 'find', head, time }, (result) => {
      if (!result.ok) this.#refuse(message, from, result.fault);
      else if (result.value !== null)
        this.#context.reply<PartitionResponse>(from, {
          type: 'found',
          request,
          ...result.value,
          offset: Math.max(result.value.offset, log.firstOffset) as Offset,
        });
      else if (log.logStartOffset <= head.end || !this.find(message, from)) reads.find(message, from);
    });
    return true;
  }

  /** Returns false if the tier is not affected. */
  trim(message: Request<'trim'>, from: Address): boolean {
    if (message.offset > this.#parts.log.highWatermark || message.offset <= this.#tier.head.begin) return false;
    if (this.#trims.length < TRIMS_MAX) this.#trims.push([message, from]);
    else this.#refuse(message, from, fault('OVERLOADED', 'too many record deletions are pending for this partition'));
    return true;
  }

  commitTrims(): void {
    if (this.#tier.busy || this.#trims.length === 0) return;
    const trims = this.#trims.splice(0);
    const offset = Math.max(...trims.map(([message]) => message.offset));
    this.#tier.change({ type: 'trim', head: this.#tier.head, offset }, (failure) => {
      for (const [message, from] of trims)
        if (failure === null) this.#parts.maintenance.trim(message, from);
        else this.#refuse(message, from, failure);
    });
  }

  #refuse({ request }: PartitionRequest, from: Address, reason: Fault): void {
    this.#context.reply<PartitionResponse>(from, { type: 'refused', request, fault: reason });
  }
}
