/**
 * Reports a shard's liveness, load and storage status. Kind `shard-status`, keyed by shard, started with the node.
 * Lives on: every shard. View: the shard.
 */

import type { Actor, Address, Context } from '../runtime/actor.ts';
import type { DiskError, DiskSpace } from '../runtime/ports.ts';
import type { EmitMetric } from '../src/model/activity/metrics.ts';
import { failed, ok, type Result } from '../src/model/faults.ts';
import type { StoreProblem } from '../src/model/topics/store-problem.ts';
import type { ShardTree } from '../src/requests/calls/cluster.ts';
import { type Continuation, resume } from './messaging/continuation.ts';

export type ShardStatusRequest =
  /** Requests the status; the reply is `counted`. */
  | { readonly type: 'count'; readonly request: number }
  /** → `tree` */
  | { readonly type: 'describeTree'; readonly request: number }
  /** From the janitor: whether the shard is rejecting writes for lack of disk space. */
  | { readonly type: 'writes'; readonly refused: boolean }
  | ({ readonly type: 'durations' } & WriteDurations);

/** From the journal. */
interface WriteDurations {
  /** The mean of its latest durable writes, or 0. */
  readonly writeMs: number;
  /** The age of a write that hangs, or 0. */
  readonly stallMs: number;
}

export interface ShardStatusReport extends WriteDurations {
  readonly type: 'counted';
  readonly request: number;
  /** Increases with every restart of the shard. */
  readonly incarnation: number;
  /** A fault if free space could not be measured. */
  readonly space: Result<DiskSpace>;
  readonly refusingWrites: boolean;
  readonly storeProblem: StoreProblem | null;
}

export interface ShardStatusInit {
  readonly storeProblem?: () => StoreProblem | null;
}

export interface ShardTreeReport {
  readonly type: 'tree';
  readonly request: number;
  readonly tree: ShardTree;
}

const ACTORS_PER_KIND_MAX = 100;
/** A load covers at least this time, once the shard has run for so long. */
const LOAD_MS = 10_000;

interface Reading {
  /** Monotonic ms. */
  readonly at: number;
  readonly busyMs: number;
}

type Inbox = ShardStatusRequest | Continuation;

export const shardStatusAddress = (node: Address['node'], shard: number): Address<ShardStatusRequest> => ({
  node,
  name: `shard-status/${shard}`,
  incarnation: 0,
});

class ShardStatusActor implements Actor<Inbox> {
  readonly #context: Context<Inbox>;
  readonly #init: ShardStatusInit;
  #refusingWrites = false;
  #durations: WriteDurations = { writeMs: 0, stallMs: 0 };
  #space: DiskSpace | undefined;
  #older: Reading;
  #newer: Reading;

  constructor(context: Context<Inbox>, init: ShardStatusInit) {
    this.#context = context;
    this.#init = init;
    this.#newer = this.#read();
    this.#older = this.#newer;
  }

  metrics(emit: EmitMetric): void {
    emit('shard_load_ratio', [String(this.#context.shard)], this.#load());
  }

  #read(): Reading {
    return { at: this.#context.monotonic(), busyMs: this.#context.busyMs() };
  }

  /** The fraction of the recent time in which the thread has worked. */
  #load(): number {
    const { at, busyMs } = this.#read();
    return Math.min(1, (busyMs - this.#older.busyMs) / Math.max(1, at - this.#older.at));
  }

  /** The janitor's regular reports serve as the timer. */
  #noteLoad(): void {
    const reading = this.#read();
    if (reading.at < this.#newer.at + LOAD_MS) return;
    this.#older = this.#newer;
    this.#newer = reading;
  }

  receive(message: Inbox, from: Address): void {
    switch (message.type) {
      case 'writes':
        this.#refusingWrites = message.refused;
        this.#noteLoad();
        break;
      case 'durations':
        this.#durations = { writeMs: message.writeMs, stallMs: message.stallMs };
        break;
      case 'count':
        // A measurement would wait behind the writes that hang.
        if (this.#durations.stallMs > 0 && this.#space !== undefined)
          this.#reply(from, message.request, null, this.#space);
        else this.#context.disk.space((error, space) => resume(() => this.#reply(from, message.request, error, space)));
        break;
      case 'describeTree':
        this.#context.reply<ShardTreeReport>(from, { type: 'tree', request: message.request, tree: this.#tree() });
        break;
      case 'resume':
        message.run();
        break;
    }
  }

  #tree(): ShardTree {
    const counts = new Map<string, number>();
    const actors = this.#context
      .listActors()
      .sort((a, b) => b.crashes - a.crashes || b.mailbox - a.mailbox)
      .filter(({ name }) => {
        const [kind = ''] = name.split('/');
        const count = (counts.get(kind) ?? 0) + 1;
        counts.set(kind, count);
        return count <= ACTORS_PER_KIND_MAX;
      });
    const kinds = [...counts].map(([kind, count]) => ({ kind, count }));
    return { shard: this.#context.shard, actors, kinds, loadPercent: Math.round(100 * this.#load()) };
  }

  #reply(to: Address, request: number, error: DiskError | null, space: DiskSpace | undefined): void {
    this.#space = space;
    const counted: ShardStatusReport = {
      type: 'counted',
      request,
      incarnation: this.#context.self.incarnation,
      space:
        space === undefined
          ? failed('STORAGE_FAILED', `free space of the data folder: ${error?.message ?? 'unknown'}`)
          : ok(space),
      refusingWrites: this.#refusingWrites,
      storeProblem: this.#init.storeProblem?.() ?? null,
      ...this.#durations,
    };
    this.#context.reply(to, counted);
  }
}

export function makeShardStatus(context: Context<Inbox>, _key: string, init: ShardStatusInit): Actor<Inbox> {
  return new ShardStatusActor(context, init);
}
