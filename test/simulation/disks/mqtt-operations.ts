/** The MQTT operations of the table of waits. */
import assert from 'node:assert/strict';
import type { Packet, QoS } from 'mqtt-packet';
import type { Task } from '../../../src/testing/simulation/cluster.ts';
import { type Hello, Link, persistent } from '../mqtt/client.ts';
import { type Operation, PATIENCE_MS, type Site } from './site.ts';

const ANSWERS = { pubrec: 'pubrel', pubrel: 'pubcomp' } as const;

/** A client that completes every handshake at once. */
export class MqttClient {
  readonly link: Link;
  readonly received: Packet[] = [];
  #packetId = 0;
  #unanswered = 0;

  static *connect(site: Site, isPersistent = false, more: Partial<Hello> = {}): Task<MqttClient> {
    const clientId = site.newName();
    const client = new MqttClient(site, {
      ...(isPersistent ? persistent(clientId) : { clientId }),
      keepalive: 0,
      ...more,
    });
    yield* client.until(() => client.link.sessionPresent !== null);
    return client;
  }

  private constructor({ run }: Site, hello: Hello) {
    this.link = new Link(run, hello, (packet) => {
      const { cmd, messageId = 0 } = packet;
      this.received.push(packet);
      if (cmd === 'puback' || cmd === 'pubcomp' || cmd === 'suback') this.#unanswered--;
      else if (cmd === 'pubrec' || cmd === 'pubrel') this.link.send({ cmd: ANSWERS[cmd], messageId });
      else if (cmd === 'publish' && packet.qos > 0)
        this.link.send({ cmd: packet.qos === 1 ? 'puback' : 'pubrec', messageId });
    });
  }

  get payloads(): string[] {
    return this.received.flatMap((packet) => (packet.cmd === 'publish' ? String(packet.payload) : []));
  }

  publish(topic: string, qos: QoS, { payload = 'x'.repeat(100), retain = false } = {}): void {
    if (qos > 0) this.#unanswered++;
    this.link.send({ cmd: 'publish', topic, payload, qos, retain, dup: false, messageId: ++this.#packetId });
  }

  subscribe(topic: string, qos: QoS = 2): this {
    this.#unanswered++;
    this.link.send({ cmd: 'subscribe', messageId: ++this.#packetId, subscriptions: [{ topic, qos }] });
    return this;
  }

  answered(): Task {
    return this.until(() => this.#unanswered === 0);
  }

  next(cmd: Packet['cmd']): Task {
    const before = this.received.length;
    return this.until(() => this.received.slice(before).some((packet) => packet.cmd === cmd));
  }

  *until(condition: () => boolean): Task {
    assert(yield* this.link.connection.expect(condition, PATIENCE_MS), 'an MQTT client has waited in vain');
  }
}

export function* mqttPair(site: Site, isPersistent: boolean) {
  const topic = site.newName();
  const subscriber = yield* MqttClient.connect(site, isPersistent);
  yield* subscriber.subscribe(topic).answered();
  return { topic, subscriber, publisher: yield* MqttClient.connect(site, isPersistent) };
}

const connect =
  (isPersistent: boolean): Operation =>
  async (site) => {
    const clientId = site.newName();
    return function* () {
      (yield* MqttClient.connect(site, isPersistent, { clientId, clean: true })).link.send({ cmd: 'disconnect' });
    };
  };

const deliver = (qos: QoS, isPersistent: boolean, last: Packet['cmd'] = 'publish', retain = false): Operation =>
  function* (site) {
    const { topic, subscriber, publisher } = yield* mqttPair(site, isPersistent);
    return () => {
      publisher.publish(topic, qos, { retain });
      return subscriber.next(last);
    };
  };

const pipeline = (isPersistent: boolean): Operation =>
  function* (site) {
    const client = yield* MqttClient.connect(site, isPersistent);
    return () => {
      for (let index = 0; index < 100; index++)
        if (index % 4 === 3) client.subscribe(site.newName());
        else client.publish(`sensors/${index}`, (index % 4) as QoS, { retain: index % 5 === 0 });
      return client.answered();
    };
  };

export const MQTT_OPERATIONS = {
  'MQTT: connect with a clean session': connect(false),
  'MQTT: connect with a persistent session': connect(true),
  *'MQTT: subscribe with a clean session'(site) {
    const client = yield* MqttClient.connect(site);
    return () => client.subscribe(site.newName()).answered();
  },
  *'MQTT: QoS 1 until its ack, and then a subscription'(site) {
    const client = yield* MqttClient.connect(site, true);
    return function* () {
      client.publish(site.newName(), 1);
      yield* client.answered();
      yield* client.subscribe(site.newName()).answered();
    };
  },
  'MQTT: QoS 0 until delivery': deliver(0, false),
  'MQTT: QoS 1 until delivery': deliver(1, true),
  'MQTT: retained QoS 1 until delivery': deliver(1, true, 'publish', true),
  'MQTT: QoS 2 until the subscriber has PUBREL, clean sessions': deliver(2, false, 'pubrel'),
  'MQTT: QoS 2 until the subscriber has PUBLISH, persistent sessions': deliver(2, true),
  'MQTT: QoS 2 until the subscriber has PUBREL, persistent sessions': deliver(2, true, 'pubrel'),
  'MQTT: 100 pipelined publishes of all kinds and subscriptions, clean session': pipeline(false),
  'MQTT: 100 pipelined publishes of all kinds and subscriptions, persistent session': pipeline(true),
  *'MQTT: 100 pipelined publishes and subscriptions that match them, persistent session'(site) {
    const client = yield* MqttClient.connect(site, true);
    return () => {
      for (let index = 0; index < 50; index++) {
        const device = site.newName();
        client.publish(`${device}/state`, (index % 3) as QoS, { retain: index % 2 === 0 });
        client.subscribe(`${device}/#`, 1);
      }
      return client.answered();
    };
  },
} satisfies Record<string, Operation>;
