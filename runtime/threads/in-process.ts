/**
 * Runs several shards in one thread, for tests and the simulator. Messages between shards are serialized as in
 * production. A shard can be killed between any two messages and then replaced.
 */

import { assert } from '../../src/base/assert.ts';
import { id, type NodeId, type ShardId } from '../../src/model/ids.ts';
import type { Tree } from '../actor.ts';
import type { CreateRemote } from '../kernel/remote.ts';
import { Shard, type ShardDoorbell } from '../kernel/shard.ts';
import { Arena } from '../memory/arena.ts';
import { ArenaMap } from '../memory/arena-map.ts';
import { type ArenaMemory, createUnalignedArena, resetArena } from '../memory/arena-memory.ts';
import type { Clock, Ports } from '../ports.ts';
import type { LinkEnds } from '../transport/link.ts';
import { Pipe } from '../transport/pipe.ts';

export interface InProcessOptions {
  readonly node: NodeId;
  readonly shards: number;
  readonly tree: Tree;
  readonly init: unknown;
  /** Gives each shard, and each replacement, its own `init` and its links to other nodes. */
  readonly compose?: (shard: number) => { readonly init: unknown; readonly remote?: CreateRemote };
  readonly arenaBytes: number;
  /** Capacity of each pipe. */
  readonly pipeBytes: number;
  /** Called again for a replacement shard. The caller must shut down the dead shard's ports. */
  readonly ports: (shard: number) => Ports;
  /** Called when a shard stops because a top-level actor escalated. */
  readonly failed: (shard: number, error: Error) => void;
}

class LocalBell implements ShardDoorbell {
  readonly #clock: Clock;
  #wake: (() => void) | null = null;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  arm(wake: () => void): void {
    this.#wake = wake;
  }

  disarm(): void {
    this.#wake = null;
  }

  ring(): void {
    if (this.#wake !== null) this.#clock.soon(this.#wake);
    this.#wake = null;
  }
}

interface Lane {
  requests: Pipe;
  replies: Pipe;
}

export class InProcessShards {
  readonly #options: InProcessOptions;
  readonly #memories: readonly ArenaMemory[];
  /** Indexed by sender, then receiver. */
  readonly #lanes: Lane[][];
  readonly #bells: (LocalBell | null)[];
  readonly #shards: (Shard | null)[];
  #incarnation = 0;

  constructor(options: InProcessOptions) {
    this.#options = options;
    const all = Array.from({ length: options.shards }, (_, shard) => shard);
    this.#memories = all.map(() => createUnalignedArena(options.arenaBytes, options.shards));
    this.#lanes = all.map(() => all.map(() => this.#lane()));
    this.#bells = all.map(() => null);
    this.#shards = all.map(() => null);
    for (const shard of all) this.#shards[shard] = this.#create(shard);
  }

  start(): void {
    for (const shard of this.#shards) shard?.start();
  }

  /** @throws AssertionError if the shard is dead. */
  shard(index: number): Shard {
    const shard = this.#shards[index];
    assert(shard, `shard ${index} is not running`);
    return shard;
  }

  /** Kills a shard and notifies the others. Calls `done` when they have released its memory. */
  kill(index: number, done: () => void): void {
    this.shard(index).abandon();
    this.#shards[index] = null;
    this.#bells[index] = null;
    const others = this.#others(index);
    let waiting = others.length;
    const died = (): void => {
      waiting -= 1;
      if (waiting <= 0) this.#resetMemory(index, done);
    };
    if (others.length === 0) died();
    for (const other of others) other.shardDied(index, died);
  }

  /** Starts a replacement for a killed shard. */
  replace(index: number): void {
    assert(this.#shards[index] === null, 'only a dead shard can be replaced');
    const shard = this.#create(index);
    this.#shards[index] = shard;
    for (const other of this.#others(index)) other.shardCameBack(index, this.#ends(other.shard, index));
    shard.start();
  }

  #resetMemory(index: number, done: () => void): void {
    resetArena(this.#memories[index] as ArenaMemory);
    for (let other = 0; other < this.#lanes.length; other++) {
      (this.#lanes[index] as Lane[])[other] = this.#lane();
      (this.#lanes[other] as Lane[])[index] = this.#lane();
    }
    done();
  }

  #others(index: number): Shard[] {
    return this.#shards.filter((shard): shard is Shard => shard !== null && shard.shard !== index);
  }

  #lane(): Lane {
    return { requests: new Pipe(this.#options.pipeBytes), replies: new Pipe(this.#options.pipeBytes) };
  }

  #create(index: number): Shard {
    const { node, shards, tree, init } = this.#options;
    const ports = this.#options.ports(index);
    const arena = new Arena(index, this.#memories[index] as ArenaMemory);
    const bell = new LocalBell(ports.clock);
    this.#bells[index] = bell;
    return new Shard({
      node,
      shard: id<ShardId>(index),
      shards,
      tree,
      init,
      ports,
      ...this.#options.compose?.(index),
      nextIncarnation: () => ++this.#incarnation,
      arena,
      arenas: new ArenaMap(arena, this.#memories, (owner) => this.#bells[owner]?.ring()),
      links: this.#lanes.map((_, other) => (other === index ? null : this.#ends(index, other))),
      bell,
      failed: (error) => this.#options.failed(index, error),
    });
  }

  #ends(from: number, to: number): LinkEnds {
    const out = (this.#lanes[from] as Lane[])[to] as Lane;
    const back = (this.#lanes[to] as Lane[])[from] as Lane;
    return {
      requestsOut: out.requests,
      repliesOut: out.replies,
      requestsIn: back.requests,
      repliesIn: back.replies,
      ring: () => this.#bells[to]?.ring(),
    };
  }
}
