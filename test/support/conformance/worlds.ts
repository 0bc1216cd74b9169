/** The real and simulated environments in which the conformance suites run, and helpers to call their ports. */
import assert from 'node:assert/strict';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { NodeDisk } from '../../../runtime/disk/disk.ts';
import { createArena } from '../../../runtime/memory/arena-memory.ts';
import { NodeNetwork } from '../../../runtime/net/listener.ts';
import { NodeClock } from '../../../runtime/platform/clock.ts';
import { NodeRandom } from '../../../runtime/platform/random.ts';
import type { Clock, Disk, DiskError, DoneWith, Network, Pool, Random } from '../../../runtime/ports.ts';
import { World } from '../../../runtime/simulated/world.ts';
import { ThreadPool } from '../../../runtime/threads/pool.ts';
import { freePort } from '../node.ts';
import { unless } from '../optional.ts';
import * as functions from './pool-functions.ts';

export interface PortsWorld {
  readonly clock: Clock;
  readonly random: Random;
  readonly disk: Disk;
  readonly network: Network;
  /** Runs the functions in pool-functions.ts. */
  readonly pool: Pool;
  /** The host name for connecting to a local listener. */
  readonly host: string;
  /** Returns a port that no other test will take, even after it is closed, or 0 if any port will do. */
  port(): Promise<number>;
  /** Waits until `ready` returns true, and fails on timeout. */
  until(ready: () => boolean): Promise<void>;
  /** Lets at least `ms` pass. */
  pass(ms: number): Promise<void>;
  end(): void;
}

const FUNCTIONS_URL = new URL('./pool-functions.ts', import.meta.url).href;
const WAIT_MS_MAX = 60_000;

export function realWorld(): PortsWorld {
  const folder = mkdtempSync(join(tmpdir(), 'callboard-conformance-'));
  const byName = Object.fromEntries(Object.keys(functions).map((name) => [name, FUNCTIONS_URL]));
  const pool = new ThreadPool({ functions: byName, threadsMax: 1, queueMax: 16 });
  return {
    pool,
    clock: new NodeClock(),
    random: new NodeRandom(),
    disk: new NodeDisk({ folder }),
    network: new NodeNetwork((reason) => {
      throw new Error(reason);
    }),
    host: '127.0.0.1',
    port: freePort,
    async until(ready) {
      const start = performance.now();
      while (!ready()) {
        assert(performance.now() - start < WAIT_MS_MAX, 'timed out');
        await sleep(1);
      }
    },
    async pass(ms) {
      // Node's timers use the event loop's cached time, so they can fire early after a stall.
      const end = performance.now() + ms;
      do await sleep(ms + 1);
      while (performance.now() < end);
    },
    end() {
      pool.close(() => {});
      rmSync(folder, { recursive: true, force: true });
    },
  };
}

export function simulatedWorld(seed = 1): PortsWorld {
  const world = new World({ seed, functions });
  const ports = world.ports('here');
  return {
    ...ports,
    host: 'here',
    port: async () => 0,
    async until(ready) {
      assert(world.clock.advanceUntil(ready, WAIT_MS_MAX), 'timed out');
    },
    async pass(ms) {
      world.clock.advance(ms);
    },
    end: () => {},
  };
}

export const worlds: readonly { readonly name: string; readonly make: () => PortsWorld }[] = [
  { name: 'Node', make: realWorld },
  { name: 'simulated', make: () => simulatedWorld() },
];

/** Thrown by {@link callPort} when the operation reports an error. */
export class Refused extends Error {
  readonly code: string;
  constructor(error: DiskError | string) {
    super(typeof error === 'string' ? error : `${error.code}: ${error.message}`);
    this.code = typeof error === 'string' ? error : error.code;
  }
}

/** Runs a port operation and checks that it calls back asynchronously and exactly once. */
export async function callPort<T>(
  world: PortsWorld,
  call: (done: (error: DiskError | string | null, value?: T) => void) => void,
): Promise<T> {
  let callbacks = 0;
  let returned = false;
  let early = false;
  let result: { error: DiskError | string | null; value: T | undefined } | undefined;
  call((error, value) => {
    callbacks += 1;
    early ||= !returned;
    result = { error, value };
  });
  returned = true;
  await world.until(() => callbacks > 0);
  await world.pass(0);
  assert.equal(early, false, 'called back synchronously');
  assert.equal(callbacks, 1, 'called back more than once');
  const { error, value } = result as NonNullable<typeof result>;
  if (error !== null) throw new Refused(error);
  return value as T;
}

/** Returns the error code of a disk operation, or `not refused`. */
export async function refusal(world: PortsWorld, call: (done: DoneWith<unknown>) => void): Promise<string> {
  try {
    await callPort(world, call as (done: (error: DiskError | string | null, value?: unknown) => void) => void);
  } catch (error) {
    if (error instanceof Refused) return error.code;
    throw error;
  }
  return 'not refused';
}

/** Allocates page-aligned memory for direct I/O. */
export function alignedMemory(bytes: number): Uint8Array {
  return new Uint8Array(createArena(bytes).pages, 0, bytes);
}

/** One rule of a port's contract. `run` throws if it is violated. */
export interface Clause {
  readonly title: string;
  run(world: PortsWorld): Promise<void>;
}

/** Registers a test for each clause in each environment that supports it. */
export function registerSuite(
  clauses: readonly Clause[],
  unsupported: Readonly<Record<string, ReadonlyMap<string, string>>> = {},
): void {
  for (const { name, make } of worlds) {
    for (const { title: promise, run } of clauses) {
      unless(unsupported[name]?.get(promise) ?? null)(`${name}: ${promise}`, async (t) => {
        const world = make();
        t.teardown(world.end);
        await t.notThrowsAsync(run(world));
      });
    }
  }
}

/** Returns the first clause that an implementation violates, or null. Used to show that a suite detects bugs. */
export async function firstBroken(clauses: readonly Clause[], make: () => PortsWorld): Promise<string | null> {
  for (const clause of clauses) {
    const world = make();
    try {
      await clause.run(world);
    } catch {
      // The failure is the expected result.
      return clause.title;
    } finally {
      world.end();
    }
  }
  return null;
}
