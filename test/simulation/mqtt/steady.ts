/**
 * Clients with clean sessions that keep their connection for as long as the broker does, also while their session
 * moves. Checks that such a connection gets every QoS 2 message once and in order, and QoS 0 messages in order.
 */
import type { Task } from '../../../src/testing/simulation/cluster.ts';
import type { Run } from '../cluster/run.ts';
import { Link, persistent, Session } from './client.ts';

export function* steady(run: Run): Task {
  function* count(): Task {
    const session = new Session(run, persistent('counter'));
    for (let number = 1; !run.stopping; number++) {
      yield* session.publish('steady/count', String(number), 2);
      yield* run.cluster.sleep(0, 200);
    }
    yield* session.flush();
    session.end();
  }
  function* watch(name: string): Task {
    for (let number = 1; !run.stopping; number++) {
      yield* watchOnce(run, `${name}-${number}`);
      yield* run.cluster.sleep(0, 300);
    }
  }
  yield* run.all([count(), sense(run), watch('steady-a'), watch('steady-b')]);
}

/** Each connection has a name of its own, because QoS 0 keeps no order from one connection to the next. */
function* sense(run: Run): Task {
  for (let connection = 1; !run.stopping; connection++) {
    const link = new Link(run, { clientId: `sensor-${connection}`, clean: true });
    const topic = `steady/sensor/${connection % 1_000}`;
    if (yield* link.accepted())
      for (let number = 1; !run.stopping && link.connection.open; number++) {
        link.send({ cmd: 'publish', topic, payload: String(number), qos: 0, retain: number % 8 === 0, dup: false });
        yield* run.cluster.sleep(0, 300);
      }
    link.connection.close();
    yield* run.cluster.sleep(0, 300);
  }
}

function* watchOnce(run: Run, clientId: string): Task {
  const last = new Map<string, number>();
  const unreleased = new Set<number>();
  const link: Link = new Link(run, { clientId, clean: true }, (packet) => {
    const { messageId = 0 } = packet;
    if (packet.cmd === 'pubrel') {
      unreleased.delete(messageId);
      link.send({ cmd: 'pubcomp', messageId });
    }
    if (packet.cmd !== 'publish' || packet.retain) return;
    if (packet.qos === 2) link.send({ cmd: 'pubrec', messageId });
    if (unreleased.has(messageId)) return;
    if (packet.qos === 2) unreleased.add(messageId);
    const number = Number(String(packet.payload));
    const previous = last.get(packet.topic) ?? number - 1;
    const isInOrder = packet.qos === 2 ? number === previous + 1 : number > previous;
    run.check(isInOrder, `${clientId} received ${number} after ${previous} under ${packet.topic}`);
    run.mark(packet.qos === 2 ? 'mqtt: message on a steady connection' : 'mqtt: relayed QoS 0 message');
    last.set(packet.topic, number);
  });
  if ((yield* link.accepted()) && (yield* link.subscribe('steady/#', 2))) yield* link.stay(600_000, () => run.stopping);
  link.connection.close();
}
