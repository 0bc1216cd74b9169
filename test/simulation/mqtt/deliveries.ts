/**
 * Persistent sessions publish numbered messages. Checks that each subscriber receives every message, first in the order
 * of its publisher, and a QoS 2 message only once, and that a shared subscription as a whole misses none.
 */
import type { Task } from '../../../src/testing/simulation/cluster.ts';
import { type Run, Tally } from '../cluster/run.ts';
import { persistent, Session } from './client.ts';

/** Subscribes, and returns the task that publishes and checks. */
export function* deliveries(run: Run): Task<Task> {
  const published: string[] = [];
  const refused = new Set<string>();
  /** Describes each message that a later one overtook. */
  const overtaken = new Map<string, string>();
  const recipients = new Map<string, Tally>();
  for (const qos of [1, 2] as const) {
    const hello = persistent(`subscriber-${qos}`, run.cluster.pick([4, 5]));
    const properties = { ...hello.properties, receiveMaximum: run.cluster.pick([2, 100]) };
    const session = new Session(run, { ...hello, properties });
    recipients.set(session.name, checkOrder(run, session, overtaken));
    yield* session.subscribe('data/#', qos);
  }
  const shared = new Tally();
  recipients.set('the shared subscription', shared);
  for (const name of ['member-1', 'member-2']) {
    const session = new Session(run, persistent(name));
    session.onMessage = ({ payload }) => void (shared.add(String(payload)) === 1 && run.mark('mqtt: shared message'));
    yield* session.subscribe('$share/group/data/#', 1);
  }

  function* publishAndCheck(): Task {
    yield* run.all(
      ([[1], [2], [1, 2]] as const).map((levels, index) =>
        publish(run, `publisher-${index}`, levels, published, refused),
      ),
    );
    for (const [name, received] of recipients)
      yield* run.expectAll(`${name} never received`, () => received.lacking(published));
    // MQTT 5 refuses single messages, so one that is sent again comes after those that were in flight behind it.
    for (const [value, text] of overtaken) run.check(refused.has(value), text);
  }
  return publishAndCheck();
}

function* publish(run: Run, name: string, levels: readonly (1 | 2)[], published: string[], refused: Set<string>): Task {
  const session = new Session(run, persistent(name, run.cluster.pick([4, 5])));
  session.onRefused = (payload) => refused.add(payload);
  for (let number = 1; !run.stopping; number++) {
    published.push(`${name}#${number}`);
    // A retained message takes another partition than the others.
    yield* session.publish(`data/${name}`, `${name}#${number}`, run.cluster.pick(levels), run.random.chance(0.2));
    if (run.random.chance(0.5)) yield* run.cluster.sleep(0, 600);
  }
  yield* session.flush();
  session.end();
}

function checkOrder(run: Run, session: Session, overtaken: Map<string, string>): Tally {
  const received = new Tally();
  const latest = new Map<string, number>();
  session.onMessage = ({ topic, payload, qos }) => {
    const value = String(payload);
    if (received.add(value) > 1) return run.check(qos < 2, `${session.name} received ${value} twice with QoS 2`);
    const [publisher, number] = value.split('#');
    const before = latest.get(topic) ?? 0;
    for (let skipped = before + 1; skipped < Number(number); skipped++)
      overtaken.set(`${publisher}#${skipped}`, `${session.name} received ${value} before number ${skipped}`);
    latest.set(topic, Math.max(before, Number(number)));
    run.mark(`mqtt: QoS ${qos} message`);
  };
  return received;
}
