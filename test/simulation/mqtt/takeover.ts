/**
 * Connections with one client id replace each other, on any node. Checks that the new one finds the session, and that
 * the old one can no longer change it and is closed [MQTT-3.1.4-3].
 */
import type { Task } from '../../../src/testing/simulation/cluster.ts';
import { RECOVERY_MS_MAX, type Run } from '../cluster/run.ts';
import { Link, persistent } from './client.ts';

export function* takeover(run: Run): Task {
  const replaced: (() => boolean)[] = [];
  let current: Link | null = null;
  while (!run.stopping) {
    const link = new Link(run, persistent('twin'));
    if (yield* link.accepted()) {
      if (current !== null) {
        run.check(link.sessionPresent === true, 'a takeover lost the session');
        replaced.push(run.cluster.spawn(checkReplaced(run, current)));
      }
      current = link;
    }
    yield* run.cluster.sleep(0, 1_000);
  }
  while (!replaced.every((isDone) => isDone())) yield* run.cluster.sleep(200);
}

function* checkReplaced(run: Run, link: Link): Task {
  if (run.random.chance(0.5)) run.check(!(yield* link.subscribe('twin', 1)), 'a replaced connection could subscribe');
  yield* link.stay(RECOVERY_MS_MAX);
  run.check(!link.connection.open, 'a replaced connection stays open');
  run.mark('mqtt: takeover');
}
