/** Appends the batches that other shards' stages send for this shard's partitions, and reports the outcomes in bulk. */

import type { Address, ArenaRef, Context } from '../../runtime/actor.ts';
import type { Fault } from '../../src/model/faults.ts';
import type { Offset, PartitionId } from '../../src/model/ids.ts';
import type { Acks } from '../../src/requests/calls/produce.ts';
import type { Relay, Relayed, RelayedRow, RelayRow } from './contract.ts';
import type { Append, Dispatcher, Route } from './dispatcher.ts';

/** One incarnation of another stage. Request numbers mean nothing to its successor. */
interface Origin {
  readonly address: Address;
  outcomes: RelayedRow[];
}

export class Relays {
  readonly #context: Context<never>;
  readonly #dispatcher: Dispatcher;
  readonly #origins = new Map<string, Origin>();

  constructor(context: Context<never>, dispatcher: Dispatcher) {
    this.#context = context;
    this.#dispatcher = dispatcher;
  }

  receive({ rows, bytes, arenaRef }: Relay, from: Address): void {
    const known = this.#origins.get(from.name);
    const origin = known?.address.incarnation === from.incarnation ? known : { address: from, outcomes: [] };
    this.#origins.set(from.name, origin);
    const now = this.#context.monotonic();
    for (const row of rows)
      this.#dispatcher.send(new RelayedAppend(origin, row, bytes, arenaRef?.retain(), now), this.#context.node);
    arenaRef?.release();
  }

  /** Call at the end of each turn. */
  flush(): void {
    if (this.#origins.size === 0) return;
    for (const origin of this.#origins.values()) {
      if (origin.outcomes.length === 0) continue;
      this.#context.reply<Relayed>(origin.address, { type: 'relayed', rows: origin.outcomes });
      origin.outcomes = [];
    }
  }
}

class RelayedAppend implements Append {
  readonly log: PartitionId;
  readonly bytes: Uint8Array;
  readonly arenaRef: ArenaRef | undefined;
  readonly acks: Acks;
  readonly transaction: Append['transaction'];
  readonly follows: boolean;
  readonly deadline: number;
  route: Route | null = null;
  readonly #origin: Origin;
  readonly #request: number;

  constructor(origin: Origin, row: RelayRow, all: Uint8Array, arenaRef: ArenaRef | undefined, monotonic: number) {
    const [request, log, at, length, acks, timeoutMs, follows, transaction] = row;
    this.#origin = origin;
    this.#request = request;
    this.log = log;
    this.bytes = all.subarray(at, at + length);
    this.arenaRef = arenaRef;
    this.acks = acks;
    this.transaction = transaction ?? undefined;
    this.follows = follows;
    this.deadline = monotonic + timeoutMs;
  }

  appended(baseOffset: Offset, begin: Offset): void {
    this.#origin.outcomes.push([this.#request, baseOffset, begin]);
  }

  refused(reason: Fault): void {
    this.#origin.outcomes.push([this.#request, reason]);
  }
}
