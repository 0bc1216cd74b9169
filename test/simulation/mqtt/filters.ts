/**
 * Devices change their filters while a publisher goes on. A device must get every message that was published between its
 * SUBACK and its UNSUBSCRIBE.
 */
import { filterMatches } from '../../../src/model/mqtt/topics.ts';
import type { Task } from '../../../src/testing/simulation/cluster.ts';
import type { Run } from '../cluster/run.ts';
import { persistent, Session } from './client.ts';

const NAMES = ['site/a/door', 'site/a/lamp', 'site/b/door', 'site/b/lamp/on', 'site'];
const FILTERS = [...NAMES, 'site/+/door', 'site/a/+', 'site/b/#', '+/+/lamp/#', 'site/#'];
const DEVICES = 3;

export function* changingFilters(run: Run): Task {
  /** The name of each message, by its number. */
  const published: string[] = [];
  let acknowledged = 0;

  function* publish(): Task {
    const publisher = new Session(run, persistent('site-publisher'));
    while (!run.stopping) {
      const name = run.cluster.pick(NAMES);
      yield* publisher.publish(name, String(published.push(name) - 1), 1);
      yield* publisher.accepted();
      acknowledged = published.length;
      yield* run.cluster.sleep(0, 60);
    }
    publisher.end();
  }

  function* device(name: string): Task {
    const session = new Session(run, persistent(name));
    const received = new Set<number>();
    const owed: number[] = [];
    session.onMessage = ({ payload }) => received.add(Number(String(payload)));
    while (!run.stopping) {
      const filter = run.cluster.pick(FILTERS);
      yield* session.subscribe(filter, 1);
      const from = published.length;
      yield* run.cluster.sleep(0, 1_500);
      for (let number = from; number < acknowledged; number++)
        if (filterMatches(filter, published[number] as string)) owed.push(number);
      yield* session.unsubscribe(filter);
      // Sometimes long enough for the coordinator to withdraw the filter from the distributor.
      yield* run.cluster.sleep(0, run.random.chance(0.2) ? 7_000 : 100);
    }
    yield* run.expectAll(`${name} never got`, () => owed.filter((number) => !received.has(number)));
    run.mark('mqtt: message for a new filter', owed.length);
    session.end();
  }

  yield* run.all([publish(), ...Array.from({ length: DEVICES }, (_, index) => device(`site-device-${index}`))]);
}
