/** Conformance suite for the real and simulated thread pools, and deliberately broken pools that it must reject. */
import assert from 'node:assert/strict';
import test from 'ava';
import type { Pool } from '../../../runtime/ports.ts';
import {
  type Clause,
  callPort,
  firstBroken,
  type PortsWorld,
  Refused,
  registerSuite,
  simulatedWorld,
} from '../../support/conformance/worlds.ts';

const run = <T>(world: PortsWorld, functionName: string, argument: unknown): Promise<T> =>
  callPort<T>(world, (done) =>
    world.pool.run(functionName, argument, done as (error: string | null, result?: unknown) => void),
  );

async function reason(call: Promise<unknown>): Promise<string> {
  try {
    await call;
  } catch (error) {
    if (error instanceof Refused) return error.message;
    throw error;
  }
  return 'not refused';
}

const clauses: readonly Clause[] = [
  {
    title: 'runs concurrent jobs by name and returns their results',
    async run(world) {
      const sums = await Promise.all([1, 2, 3].map((number) => run<number>(world, 'sum', [number, 10])));
      assert.deepEqual(sums, [11, 12, 13]);
    },
  },
  {
    title: 'arguments and results are copies',
    async run(world) {
      const mine = { list: [1, 2], bytes: Uint8Array.of(1) };
      const theirs = await run<typeof mine>(world, 'echo', mine);
      assert.deepEqual(theirs, mine);
      assert.notEqual(theirs.list, mine.list);
      await run(world, 'fill', mine.bytes);
      assert.deepEqual([...mine.bytes], [1]);
    },
  },
  {
    title: 'shared memory is shared',
    async run(world) {
      const shared = new Uint8Array(new SharedArrayBuffer(3));
      assert.equal(await run(world, 'fill', shared), 3);
      assert.deepEqual([...shared], [7, 7, 7]);
    },
  },
  {
    title: 'a job that throws reports its message and does not affect later jobs',
    async run(world) {
      assert.equal(await reason(run(world, 'fail', 'no reason')), 'no reason');
      assert.equal(await run(world, 'sum', [1]), 1);
    },
  },
  {
    title: 'an unknown job is rejected',
    async run(world) {
      for (const functionName of ['other', '__proto__', 'constructor', 'toString'])
        assert.equal(await reason(run(world, functionName, null)), `no pool function is named ${functionName}`);
    },
  },
];

registerSuite(clauses);

const defects: Readonly<Record<string, (pool: Pool) => Pool>> = {
  'synchronous callbacks': () => ({ run: (_functionName, _argument, done) => done(null, 11) }),
  'arguments that are not copied': (pool) => ({
    run: (functionName, argument, done) => pool.run(functionName, argument, (error) => done(error, argument)),
  }),
  'shared memory that is copied': (pool) => ({
    run: (functionName, argument, done) =>
      pool.run(functionName, argument instanceof Uint8Array ? argument.slice() : argument, done),
  }),
  'errors reported as results': (pool) => ({
    run: (functionName, argument, done) =>
      pool.run(functionName, argument, (error, result) => done(null, error ?? result)),
  }),
};

for (const [name, defect] of Object.entries(defects)) {
  test(`the suite detects ${name}`, async (t) => {
    const make = (): PortsWorld => {
      const world = simulatedWorld();
      return { ...world, pool: defect(world.pool) };
    };
    t.not(await firstBroken(clauses, make), null);
  });
}
