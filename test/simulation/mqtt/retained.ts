/**
 * One session replaces and deletes retained values while new clients subscribe, twice. Checks that a subscriber first gets
 * a value at least as new as the last acknowledged one, that values never go back, and that the final state is exact.
 */
import type { Task } from '../../../src/testing/simulation/cluster.ts';
import type { Run } from '../cluster/run.ts';
import { Link, persistent, Session } from './client.ts';

/** Only this name is ever deleted. */
const DELETED = 'state/deleted';
const NAMES = ['state/a', 'state/b', DELETED];

/** The last acknowledged write of each name. Writes are numbered, and the number is the value. */
type Written = Map<string, { readonly number: number; readonly isDeletion: boolean }>;

export function* retained(run: Run): Task {
  const written: Written = new Map();
  function* read(): Task {
    for (let client = 1; !run.stopping; client++) {
      yield* subscribe(run, `reader-${client}`, new Map(written), run.random.between(0, 800));
      yield* run.cluster.sleep(0, 300);
    }
  }
  yield* run.all([write(run, written), read()]);
  const values = yield* run.retry(() => subscribe(run, 'last-reader', written, 5_000));
  for (const [name, { number, isDeletion }] of written)
    run.check(
      values.get(name) === (isDeletion ? undefined : number),
      `${name} retains ${values.get(name)} after ${isDeletion ? 'deletion' : 'write'} ${number}`,
    );
}

/** Uses QoS 2, because the late duplicate of a QoS 1 message may replace a newer value. */
function* write(run: Run, written: Written): Task {
  const session = new Session(run, persistent('retainer'));
  for (let number = 1; !run.stopping; number++) {
    const name = run.cluster.pick(NAMES);
    const isDeletion = name === DELETED && run.random.chance(0.5);
    yield* session.publish(name, isDeletion ? '' : String(number), 2, true);
    yield* session.flush();
    written.set(name, { number, isDeletion });
  }
  session.end();
}

/**
 * Returns the last value received for each name, or null if the connection was lost. Uses QoS 2, because the connection
 * outlasts a failover, after which QoS 1 messages may repeat.
 */
function* subscribe(run: Run, clientId: string, before: Written, stayMs: number): Task<Map<string, number> | null> {
  const values = new Map<string, number>();
  const unreleased = new Set<number>();
  const link: Link = new Link(run, { clientId, clean: true }, (packet) => {
    if (packet.cmd === 'pubrel') {
      unreleased.delete(packet.messageId ?? 0);
      link.send({ cmd: 'pubcomp', messageId: packet.messageId ?? 0 });
    }
    if (packet.cmd !== 'publish') return;
    const { topic, payload, retain, messageId = 0 } = packet;
    link.send({ cmd: 'pubrec', messageId });
    if (unreleased.has(messageId)) return;
    unreleased.add(messageId);
    if (payload.length === 0) return run.check(!retain, `${clientId} received a deletion as a retained value`);
    const value = Number(String(payload));
    const least = values.get(topic) ?? before.get(topic)?.number ?? 0;
    run.check(value >= least, `${clientId} received value ${value} of ${topic} after write ${least}`);
    if (topic !== DELETED && before.has(topic) && !values.has(topic))
      run.check(retain, `${clientId} received no retained value of ${topic}`);
    if (retain) run.mark('mqtt: retained value');
    values.set(topic, value);
  });
  if (yield* link.accepted())
    for (let left = 2; left > 0 && (yield* link.subscribe('state/#', 2)); left--) yield* link.stay(stayMs / 2);
  const wasOpen = link.connection.open;
  link.connection.close();
  return wasOpen ? values : null;
}
