/** MQTT subscribers of every kind, each with a publisher and an unacknowledged first message. None reconnects. */
import type { Packet, QoS } from 'mqtt-packet';
import type { Task } from '../../../src/testing/simulation/cluster.ts';
import type { Run } from '../cluster/run.ts';
import { Link } from '../mqtt/client.ts';
import { Flow } from './flow.ts';

interface Style {
  readonly qos: QoS;
  readonly clean: boolean;
  readonly prefix?: string;
}

const STYLES: Readonly<Record<string, Style>> = {
  unconfirmed: { qos: 0, clean: true },
  clean: { qos: 1, clean: true },
  persistent: { qos: 2, clean: false },
  shared: { qos: 1, clean: true, prefix: '$share/workers/' },
};
const RECEIVE_MAXIMUM = 8;

/** The names vary, so that a session and its shared subscription move together in some seeds, and apart in others. */
export const mqttClients = (run: Run): Task[] => [
  ...Object.entries(STYLES).map(([name, style]) =>
    subscribe(run, new Flow(run, `MQTT-${name}-${run.random.below(100)}`), style),
  ),
  holdAtLimit(run, `held-${run.random.below(100)}`),
];

function* subscribe(run: Run, flow: Flow, { qos, clean, prefix = '' }: Style): Task {
  const topic = flow.name;
  const inFlight = new Set<number>();
  const properties = { receiveMaximum: RECEIVE_MAXIMUM, sessionExpiryInterval: clean ? 0 : 3_600 };
  const will = { topic, payload: Buffer.from('a will'), qos };
  const answer = (packet: Packet): void =>
    void run.cluster.world.clock.after(5, () => {
      if (packet.cmd !== 'pubrec') inFlight.delete(packet.messageId as number);
      link.send(packet);
    });
  const link = new Link(run, { clientId: topic, clean, keepalive: 0, properties }, (packet) => {
    const { messageId = 0 } = packet;
    if (packet.cmd === 'pubrel') {
      flow.check(inFlight.has(messageId) && !packet.reasonCode, `PUBREL ${messageId} is unexpected`);
      answer({ cmd: 'pubcomp', messageId });
    }
    if (packet.cmd !== 'publish') return;
    const isLong = flow.received(String(packet.payload), packet.dup);
    if (qos === 0) return;
    flow.check(!inFlight.has(messageId), `packet id ${messageId} is in use`);
    flow.check(inFlight.add(messageId).size <= RECEIVE_MAXIMUM, 'the Receive Maximum is exceeded');
    if (!isLong) answer({ cmd: qos === 1 ? 'puback' : 'pubrec', messageId });
  });
  flow.check((yield* link.accepted()) && (yield* link.subscribe(prefix + topic, qos)), 'subscribing failed');

  let unconfirmed = 0;
  const publisher: Link = new Link(
    run,
    { clientId: `to-${topic}`, clean, keepalive: 0, properties, will },
    (packet) => {
      flow.check(!('reasonCode' in packet && packet.reasonCode), `the publisher got an error in ${packet.cmd}`);
      if (packet.cmd === 'pubrec') publisher.send({ cmd: 'pubrel', messageId: packet.messageId as number });
      else if (packet.cmd === 'puback' || packet.cmd === 'pubcomp') unconfirmed--;
    },
  );
  yield* publisher.accepted();
  yield* flow.produce(function* (bodies) {
    unconfirmed = bodies.length;
    for (const [index, payload] of bodies.entries())
      publisher.send({
        cmd: 'publish',
        topic,
        payload,
        qos: qos || 1,
        retain: false,
        dup: false,
        messageId: index + 1,
      });
    return yield* publisher.connection.expect(() => unconfirmed === 0);
  });
  flow.check(yield* link.ping(), 'the connection was closed');
}

/** A member without room polls nothing. Its message must stay its own, and go to another member when it leaves. */
function* holdAtLimit(run: Run, topic: string): Task {
  const receivers: string[] = [];
  function* join(name: string): Task<Link> {
    const hello = { clientId: `${name}-${topic}`, keepalive: 0, properties: { receiveMaximum: 1 } };
    const link = new Link(run, hello, ({ cmd }) => cmd === 'publish' && receivers.push(name));
    if (yield* link.accepted()) yield* link.subscribe(`$share/workers/${topic}`, 1);
    return link;
  }
  const holder = yield* join('holder');
  holder.send({ cmd: 'publish', topic, payload: 'job', qos: 1, retain: false, dup: false, messageId: 1 });
  yield* holder.connection.expect(() => receivers.length > 0);
  const other = yield* join('other');
  while (!run.stopping) yield* run.cluster.sleep(200);
  run.check(receivers.join() === 'holder', `the job of ${topic} went to ${receivers}`);
  holder.connection.close();
  run.check(yield* other.connection.expect(() => receivers.includes('other')), `the job of ${topic} did not return`);
}
