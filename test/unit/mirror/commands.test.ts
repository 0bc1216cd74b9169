/** A mirror command outlasts a request, and has an effect only while its client asks for the outcome. */
import test from 'ava';
import { runTask, type Task, wait } from '../../../actors/messaging/task.ts';
import { attempt, MirrorHost } from '../../../actors/mirror/host.ts';
import { type Run, Runs } from '../../../actors/mirror/manager/runs.ts';
import { World } from '../../../runtime/simulated/world.ts';
import * as functions from '../../../src/node/pool-functions.ts';

/** Runs a command that needs 2 s, for a client that stalls after the first response. Returns whether it took effect. */
function takesEffect(stallMs: number): boolean {
  const { clock, random } = new World({ seed: 1, functions });
  const sleep = (ms: number): Task => wait((done) => clock.after(ms, done));
  const context = { random, monotonic: () => clock.monotonic() };
  const commands = new Runs({ context, client: clock, sleep, spawn: MirrorHost.prototype.spawn } as never);
  let hasEffect = false;
  function* command(job: Run): Task {
    yield* sleep(2_000);
    yield* job.commit();
    hasEffect = true;
  }
  function* client(): Task {
    const { job = '' } = yield* commands.start(command);
    yield* sleep(stallMs);
    yield* commands.wait(job);
  }
  runTask(attempt(client()));
  clock.advance(stallMs + 1_000);
  return hasEffect;
}

test('a command survives a client that stalls for some seconds, but not one that is gone', (t) => {
  t.deepEqual([8_000, 12_000].map(takesEffect), [true, false]);
});
