/**
 * Actors for the worker thread tests. Pingers exchange inline and allocated messages with counters on every shard. A
 * saboteur on the last shard (the last two, if there are three) makes its thread fail on request.
 */
import type { Actor, Address, Context, Message, Tree } from '../../../../runtime/actor.ts';
import type { SharedMemory } from '../../../../runtime/memory/arena-memory.ts';
import type { Compose, Composition } from '../../../../runtime/threads/shard-host.ts';
import { undeliverableLog } from '../../../../runtime/undeliverable.ts';

export type Sabotage = 'exit' | 'uncaught' | 'memory' | 'escalate' | 'crash' | 'hang' | 'stop' | 'none';
export interface TestInit {
  readonly sabotage: Sabotage;
  /** Word 0 counts the failures injected so far. Word `1 + shard` counts those still requested of that shard. */
  readonly words: SharedArrayBuffer;
  /** For each shard, the number of arenas it can access through its borrowed WebAssembly memories. */
  readonly reached: SharedArrayBuffer;
}

type CounterInbox = { readonly type: 'ping'; readonly n: number; readonly bytes?: Uint8Array } & Message;
type PingerInbox =
  | { readonly type: 'pong'; readonly n: number; readonly sum: number }
  | { readonly type: 'down'; readonly address: Address; readonly reason: string }
  | { readonly type: 'tick' }
  | { readonly type: 'drain' };

export interface PingerView {
  readonly pongs: readonly number[];
  readonly downs: readonly string[];
  readonly wrong: number;
}

const LARGE_BYTES = 50_000;
const TICK_MS = 2;

class Counter implements Actor<CounterInbox> {
  readonly #context: Context<CounterInbox>;

  constructor(context: Context<CounterInbox>) {
    this.#context = context;
  }

  receive({ n, bytes, arenaRef }: CounterInbox, from: Address): void {
    const sum = (bytes?.[0] ?? 0) + (bytes?.at(-1) ?? 0);
    arenaRef?.release();
    this.#context.reply(from, { type: 'pong', n, sum } as Message);
  }
}

/** One ping in flight to each counter; a lost one is sent again when the counter is down. */
class Pinger implements Actor<PingerInbox> {
  readonly #context: Context<PingerInbox>;
  readonly #pongs: number[];
  readonly #waiting: number[];
  readonly #downs: string[] = [];
  #wrong = 0;
  #n = 0;

  constructor(context: Context<PingerInbox>) {
    this.#context = context;
    this.#pongs = new Array(context.shards).fill(0);
    this.#waiting = new Array(context.shards).fill(0);
    context.after(0, { type: 'tick' });
  }

  receive(message: PingerInbox): void {
    switch (message.type) {
      case 'tick':
        for (let shard = 0; shard < this.#waiting.length; shard++) this.#ping(shard);
        this.#context.after(TICK_MS, { type: 'tick' });
        break;
      case 'pong': {
        const shard = this.#waiting.indexOf(message.n);
        if (shard < 0 || message.sum !== this.#expected(message.n)) this.#wrong += 1;
        else this.#pongs[shard] = (this.#pongs[shard] as number) + 1;
        if (shard >= 0) this.#waiting[shard] = 0;
        break;
      }
      case 'down':
        this.#downs.push(`${message.address.name} ${message.reason}`);
        this.#waiting[Number(message.address.name.split('/')[1])] = 0;
        break;
      case 'drain':
        this.#context.stop();
        break;
    }
  }

  inspect(): PingerView {
    return { pongs: this.#pongs, downs: this.#downs, wrong: this.#wrong };
  }

  #expected(n: number): number {
    return n % 2 === 0 ? 2 * (n & 0x7f) : 0;
  }

  #ping(shard: number): void {
    if (this.#waiting[shard] !== 0) return;
    const to: Address<CounterInbox> = { node: this.#context.node, name: `counter/${shard}`, incarnation: 0 };
    const n = ++this.#n;
    let ping: CounterInbox = { type: 'ping', n };
    const arenaRef = n % 2 === 0 ? this.#context.allocate(LARGE_BYTES) : null;
    if (arenaRef !== null) {
      arenaRef.bytes.fill(n & 0x7f);
      ping = { ...ping, bytes: arenaRef.bytes, arenaRef };
    } else if (n % 2 === 0) return;
    this.#context.watch(to);
    if (this.#context.send(to, ping) === 'sent') this.#waiting[shard] = n;
    else arenaRef?.release();
  }
}

function sabotage(context: Context, { sabotage, words }: TestInit): Actor {
  const counts = new Int32Array(words);
  const own = 1 + context.shard;
  context.after(TICK_MS, { type: 'look' });
  return {
    receive() {
      context.after(TICK_MS, { type: 'look' });
      if (Atomics.load(counts, own) === 0) return;
      Atomics.sub(counts, own, 1);
      Atomics.add(counts, 0, 1);
      if (sabotage === 'exit') process.exit(3);
      if (sabotage === 'uncaught')
        setImmediate(() => {
          throw new Error('sabotage');
        });
      if (sabotage === 'escalate' || sabotage === 'crash') throw new Error('sabotage');
      // Blocks forever, like an infinite loop.
      if (sabotage === 'hang') Atomics.wait(counts, 0, Atomics.load(counts, 0));
      const hoard: number[][] = [];
      while (sabotage === 'memory') hoard.push(new Array(100_000).fill(hoard.length));
    },
  };
}

/** Waits during shutdown for its peer on the last shard, which kills its thread when drained. */
function mourner(context: Context): Actor {
  const last = context.shards - 1;
  if (context.shard !== last) context.watch({ node: context.node, name: `mourner/${last}`, incarnation: 0 });
  return {
    receive({ type }) {
      if (type === 'drain' && context.shard === last) process.exit(3);
      if (type === 'down') context.stop();
    },
  };
}

/** Writes a marker at the unused end of each arena, and counts those visible through the borrowed memories. */
function reachedBy({ shard, arenas, borrow }: Parameters<Compose>[1]): number {
  const memories = borrow();
  return arenas.filter(({ pages }, arena) => {
    const mark = 1 + shard * arenas.length + arena;
    const at = pages.byteLength - 1 - shard;
    new Uint8Array(pages)[at] = mark;
    return new Uint8Array((memories[arena] as SharedMemory).buffer)[at] === mark;
  }).length;
}

const keys = (shards: number): string[] => Array.from({ length: shards }, (_, shard) => String(shard));
const place = (key: string): number => Number(key);

export const compose: Compose = (init, where): Composition => {
  const test = init as TestInit;
  Atomics.store(new Int32Array(test.reached), where.shard, reachedBy(where));
  const restart = { directive: 'restart', crashesMax: 5, windowMs: 10_000, backoffMs: [10, 100] } as const;
  const escalate = { ...restart, directive: 'escalate' } as const;
  const tree: Tree = {
    'dead-letters': undeliverableLog,
    counter: {
      make: (context: Context<CounterInbox>) => new Counter(context),
      supervision: restart,
      place,
      begins: 'demand',
      mailboxMax: 10,
    },
    pinger: {
      make: (context: Context<PingerInbox>) => new Pinger(context),
      supervision: restart,
      place,
      begins: 'start',
      keys,
      mailboxMax: 10,
      stops: 1,
    },
    saboteur: {
      make: (context: Context) => sabotage(context, test),
      supervision: test.sabotage === 'escalate' ? escalate : restart,
      place,
      begins: 'start',
      keys: (shards) => keys(shards).slice(shards === 3 ? 1 : -1),
      mailboxMax: 10,
    },
    mourner: {
      make: mourner,
      supervision: restart,
      place,
      begins: 'start',
      keys: (shards) => (test.sabotage === 'stop' ? keys(shards) : []),
      mailboxMax: 10,
      stops: 2,
    },
  };
  return { tree, init };
};
