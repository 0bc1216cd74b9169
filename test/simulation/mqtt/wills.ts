/**
 * Devices connect with a will and leave in different ways. Checks that the will of a lost connection is published
 * exactly once and never while the connection is served, and that DISCONNECT or a timely reconnect cancels it.
 */
import type { Task } from '../../../src/testing/simulation/cluster.ts';
import { type Run, Tally } from '../cluster/run.ts';
import { Link, persistent, Session } from './client.ts';

const DELAY_SECONDS = 3;
const ENDINGS = ['lost', 'disconnect', 'reconnect'] as const;

/** Subscribes, and returns the task that runs the devices and checks. */
export function* wills(run: Run): Task<Task> {
  const published = new Tally();
  const due: string[] = [];
  const cancelled: string[] = [];
  const watcher = new Session(run, persistent('watcher'));
  watcher.onMessage = ({ payload }) =>
    run.check(published.add(String(payload)) === 1, `the will of ${payload} was published twice`);
  yield* watcher.subscribe('wills', 2);

  function* device(name: string, ending: (typeof ENDINGS)[number]): Task {
    const properties = { willDelayInterval: ending === 'reconnect' ? DELAY_SECONDS : 0 };
    const will = { topic: 'wills', payload: Buffer.from(name), qos: 2, properties } as const;
    const startedAt = run.now;
    const link = new Link(run, { ...persistent(name), will });
    if (!(yield* link.accepted())) return;
    yield* link.stay(run.random.between(0, run.phase === 'calm' ? 300 : 2_000));
    if (published.count(name) > 0)
      run.check(!(yield* link.subscribe(name, 0)), `the will of ${name} was published while it was connected`);
    if (ending === 'disconnect') {
      link.send({ cmd: 'disconnect' });
      yield* link.connection.expect(() => false);
      // DISCONNECT has no acknowledgement, so a fault may lose it.
      yield* run.cluster.sleep(200);
      if (run.phase === 'calm') cancelled.push(name);
      return;
    }
    link.connection.close();
    if (ending === 'lost') due.push(name);
    else {
      const next = new Link(run, persistent(name));
      if ((yield* next.accepted()) && run.now - startedAt < 1_000 * DELAY_SECONDS) cancelled.push(name);
      next.connection.close();
    }
  }

  function* devices(first: number): Task {
    for (let number = first; !run.stopping; number += ENDINGS.length) {
      yield* device(`device-${number}`, ENDINGS[first] as (typeof ENDINGS)[number]);
      yield* run.cluster.sleep(0, 300);
    }
  }

  function* runAndCheck(): Task {
    yield* run.all(ENDINGS.map((_, index) => devices(index)));
    yield* run.expectAll('wills that were never published', () => published.lacking(due));
    yield* run.cluster.sleep(1_000 * DELAY_SECONDS);
    for (const name of cancelled) run.check(published.count(name) === 0, `the cancelled will of ${name} was published`);
    run.mark('mqtt: published will', due.length);
    run.mark('mqtt: cancelled will', cancelled.length);
  }
  return runAndCheck();
}
