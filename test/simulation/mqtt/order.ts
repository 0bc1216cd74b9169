/**
 * Clients on all nodes write to different partitions while the topic is widened. Checks the order that subscribers are
 * promised across connections: after an acknowledgement, after a will or a reconnect, and of retained values.
 */

import { DEFAULT_TOPIC_MARK } from '../../../src/model/mqtt/mapping.ts';
import type { Task } from '../../../src/testing/simulation/cluster.ts';
import { type Run, Tally } from '../cluster/run.ts';
import { Link, persistent, Session } from './client.ts';

const TOPIC = 'mqtt';
const PARTITIONS_MAX = 7;

/** Must precede the first connection. In half of the seeds the topic gains partitions, and in some it starts with several. */
export function* widening(run: Run): Task<Task> {
  const first = run.cluster.pick([0, 0, 0, 1, 1, 2]);
  if (first > 0) yield* run.createTopic(TOPIC, first, { mqttPrefix: DEFAULT_TOPIC_MARK, keepUnconsumed: true });
  function* widen(): Task {
    for (let partitions = 3; first > 0 && partitions <= PARTITIONS_MAX; partitions += 2) {
      yield* run.cluster.sleep(500, 5_000);
      const client = run.cluster.client('operator');
      yield* run.cluster.call(client, { call: 'alterTopic', name: TOPIC, partitions, settings: {} });
      client.leave(false);
      run.mark('mqtt: widened topic');
    }
  }
  return widen();
}

/** Publishers take turns, each after the acknowledgement of the last. Subscribes, and returns the task that checks. */
export function* relay(run: Run): Task<Task> {
  const watcher = new Session(run, persistent('relay-watcher'));
  let latest = 0;
  watcher.onMessage = ({ payload }) => {
    const number = Number(String(payload));
    if (number <= latest) return;
    run.check(number === latest + 1, `message ${number} overtook ${latest + 1}, which was acknowledged before it`);
    latest = number;
    run.mark('mqtt: relayed message');
  };
  yield* watcher.subscribe('relay', 1);

  function* publishAndCheck(): Task {
    const runners = [1, 2, 3].map((index) => new Session(run, persistent(`runner-${index}`)));
    let number = 0;
    while (!run.stopping) {
      const runner = run.cluster.pick(runners);
      yield* runner.publish('relay', String(++number), run.cluster.pick([1, 1, 2]));
      yield* runner.accepted();
      if (run.random.chance(0.3)) yield* run.cluster.sleep(0, 500);
    }
    for (const runner of runners) runner.end();
    yield* run.expectAll('the relay never reached', () => (latest < number ? [number] : []));
  }
  return publishAndCheck();
}

/** A device publishes as soon as it has reconnected. What its last connection left behind must come first. */
export function* returns(run: Run): Task<Task> {
  const watcher = new Session(run, persistent('presence-watcher'));
  const seen = new Tally();
  /** The highest number of a connection whose greeting has arrived. */
  let latest = 0;
  watcher.onMessage = ({ payload }) => {
    const [kind, text] = String(payload).split(' ');
    const number = Number(text);
    if (seen.add(String(payload)) > 1) return;
    if (kind === 'hello') latest = Math.max(latest, number);
    // A coordinator that fails over forgets the connections that were still publishing.
    else if (kind === 'will' || run.phase === 'calm') {
      run.check(number >= latest, `the ${kind} of connection ${number} came after a message of connection ${latest}`);
      run.mark(`mqtt: ${kind} before a return`);
    }
  };
  yield* watcher.subscribe('presence', 1);

  function* device(): Task {
    for (let number = 1; !run.stopping; number++) {
      const will = { topic: 'presence', payload: Buffer.from(`will ${number}`), qos: 1 } as const;
      const link = new Link(run, { clientId: 'returner', clean: true, will });
      if (yield* link.accepted()) {
        const message = { cmd: 'publish', topic: 'presence', dup: false, retain: false } as const;
        link.send({ ...message, payload: `hello ${number}`, qos: 1, messageId: 1 });
        yield* link.ping();
        if (run.random.chance(0.3)) yield* run.cluster.sleep(0, 800);
        // Each change between retained and other messages waits for a commit, which keeps the last ones in flight.
        for (const [index, retain] of [false, true].entries())
          link.send({ ...message, payload: `farewell ${number} ${index}`, qos: 0, retain });
        if (run.random.chance(0.3)) link.send({ cmd: 'disconnect' });
        yield* run.cluster.sleep(0, 2);
      } else yield* run.cluster.sleep(0, 300);
      // Otherwise the next connection takes this one over.
      if (run.random.chance(0.5)) link.connection.close();
    }
  }
  return device();
}

/** Two publishers retain a value under the same name at once. A subscriber's last value must be the retained one. */
export function* races(run: Run): Task<Task> {
  const watcher = new Session(run, persistent('race-watcher'));
  const last = new Map<string, string>();
  const received = new Tally();
  watcher.onMessage = ({ topic, payload }) => {
    last.set(topic, String(payload));
    received.add(`${topic} ${payload}`);
  };
  yield* watcher.subscribe('race/+', 1);

  function* readRetained(): Task<Map<string, string> | null> {
    const values = new Map<string, string>();
    const link: Link = new Link(run, { clientId: 'race-reader', clean: true }, (packet) => {
      if (packet.cmd === 'publish') values.set(packet.topic, String(packet.payload));
    });
    if ((yield* link.accepted()) && (yield* link.subscribe('race/+', 0))) yield* link.stay(3_000);
    const wasOpen = link.connection.open;
    link.connection.close();
    return wasOpen ? values : null;
  }

  function* raceAndCheck(): Task {
    const rivals = ['rival-1', 'rival-2'].map((name) => new Session(run, persistent(name)));
    const published: string[] = [];
    for (let round = 1; !run.stopping; round++) {
      for (const rival of rivals) {
        published.push(`race/${round} ${rival.name}`);
        yield* rival.publish(`race/${round}`, rival.name, 1, true);
      }
      for (const rival of rivals) yield* rival.accepted();
      yield* run.cluster.sleep(0, 600);
    }
    for (const rival of rivals) rival.end();
    yield* run.expectAll('race-watcher never received', () => received.lacking(published));
    const retained = yield* run.retry(readRetained);
    const differing = () => [...last].filter(([name, value]) => retained.get(name) !== value);
    yield* run.expectAll('these last values are not the retained ones', differing);
    run.mark('mqtt: contested retained value', last.size);
  }
  return raceAndCheck();
}
