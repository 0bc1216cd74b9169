/** MQTT clients for the simulation: one connection, and a persistent session that reconnects as section 4.4 requires. */
import { generate, type IConnectPacket, type IPublishPacket, type Packet, parser, type QoS } from 'mqtt-packet';
import { REASON } from '../../../src/protocols/mqtt/reasons.ts';
import type { Task } from '../../../src/testing/simulation/cluster.ts';
import { Connection } from '../cluster/connection.ts';
import type { Run } from '../cluster/run.ts';

export const MQTT_PORT = 1883;
/** Packet ids are reused at once, so that a broker that remembers one for too long loses a message. */
const WINDOW = 4;
const SUBSCRIBE_ID = 1_000;

export type Hello = Omit<IConnectPacket, 'cmd'>;

export const persistent = (clientId: string, protocolVersion: 4 | 5 = 5): Hello => ({
  clientId,
  protocolVersion,
  clean: false,
  properties: { sessionExpiryInterval: 3_600 },
});

export class Link {
  readonly connection: Connection;
  /** Null until the broker has accepted the connection. */
  sessionPresent: boolean | null = null;
  readonly #run: Run;
  readonly #format: { readonly protocolVersion: number };
  readonly #counts = new Map<Packet['cmd'], number>();

  constructor(run: Run, hello: Hello, handle: (packet: Packet) => void = () => undefined) {
    const { clientId, protocolVersion = 5 } = hello;
    this.#run = run;
    this.#format = { protocolVersion };
    const packets = parser(this.#format);
    packets.on('error', (error) => run.cluster.violate(`${clientId} received a malformed packet: ${error}`));
    packets.on('packet', (packet) => {
      run.cluster.trace(`${clientId} receives ${describe(packet)}`);
      this.#counts.set(packet.cmd, this.#count(packet.cmd) + 1);
      if (packet.cmd === 'connack') {
        if (packet.reasonCode || packet.returnCode) return this.connection.close();
        this.sessionPresent = packet.sessionPresent;
      }
      run.check(this.sessionPresent !== null, `${clientId} received ${packet.cmd} before the CONNACK`);
      if (packet.cmd === 'suback')
        run.check(Number(packet.granted[0]) <= 2, `a subscription of ${clientId} was refused with ${packet.granted}`);
      handle(packet);
    });
    this.connection = new Connection(run, MQTT_PORT, (input) => {
      packets.parse(input);
      return input.length;
    });
    this.send({ cmd: 'connect', keepalive: 10, ...hello, protocolVersion });
  }

  send(packet: Packet): void {
    this.connection.send(generate(packet, this.#format));
  }

  *accepted(): Task<boolean> {
    return yield* this.connection.expect(() => this.sessionPresent !== null);
  }

  *subscribe(topic: string, qos: QoS): Task<boolean> {
    return yield* this.#ask({ cmd: 'subscribe', messageId: SUBSCRIBE_ID, subscriptions: [{ topic, qos }] }, 'suback');
  }

  *unsubscribe(filter: string): Task<boolean> {
    return yield* this.#ask({ cmd: 'unsubscribe', messageId: SUBSCRIBE_ID, unsubscriptions: [filter] }, 'unsuback');
  }

  *ping(): Task<boolean> {
    return yield* this.#ask({ cmd: 'pingreq' }, 'pingresp');
  }

  /** Pings until the time is up or the connection is lost. */
  *stay(ms: number, isDone = () => false): Task {
    for (const end = this.#run.now + ms; this.#run.now < end && !isDone() && (yield* this.ping()); )
      yield* this.connection.wait(isDone, Math.min(1_000, ms));
  }

  *#ask(request: Packet, response: Packet['cmd']): Task<boolean> {
    const before = this.#count(response);
    this.send(request);
    return yield* this.connection.expect(() => this.#count(response) > before);
  }

  #count(cmd: Packet['cmd']): number {
    return this.#counts.get(cmd) ?? 0;
  }
}

const describe = (packet: Packet): string =>
  [packet.cmd, packet.messageId, 'payload' in packet && packet.payload, 'reasonCode' in packet && packet.reasonCode]
    .filter(Boolean)
    .join(' ');

export class Session {
  readonly name: string;
  onRefused: (payload: string) => void = () => {};
  onMessage: (message: IPublishPacket) => void = () => undefined;
  readonly #run: Run;
  readonly #hello: Hello;
  /** The unacknowledged PUBLISH or PUBREL of each packet id, in the order of sending. */
  readonly #outbound = new Map<number, Packet>();
  /** The ids of QoS 2 messages that await their PUBREL. */
  readonly #inbound = new Set<number>();
  #link: Link | null = null;
  #exists = false;
  #ended = false;

  /** Connects in the background, and drops its connection now and then. */
  constructor(run: Run, hello: Hello) {
    this.name = hello.clientId;
    this.#run = run;
    this.#hello = hello;
    run.cluster.spawn(this.#stayConnected());
  }

  /** The client would discard the next QoS 2 messages with these ids. */
  get unreleasedIds(): number[] {
    return [...this.#inbound];
  }

  end(): void {
    this.#ended = true;
  }

  *subscribe(filter: string, qos: QoS): Task {
    while (!(this.#link !== null && (yield* this.#link.subscribe(filter, qos)))) yield* this.#run.cluster.sleep(50);
  }

  *unsubscribe(filter: string): Task {
    while (!(this.#link !== null && (yield* this.#link.unsubscribe(filter)))) yield* this.#run.cluster.sleep(50);
  }

  /** Returns once the message has a packet id. */
  *publish(topic: string, payload: string, qos: 1 | 2, retain = false): Task {
    while (this.#outbound.size >= WINDOW) yield* this.#run.cluster.sleep(50);
    let messageId = 1;
    while (this.#outbound.has(messageId)) messageId++;
    this.#send({ cmd: 'publish', topic, payload, qos, retain, dup: false, messageId });
  }

  /** Returns right after the last PUBACK or PUBREC. */
  *accepted(): Task {
    const isAccepted = (): boolean => [...this.#outbound.values()].every(({ cmd }) => cmd !== 'publish');
    while (!isAccepted())
      if (this.#link?.connection.open) yield* this.#link.connection.wait(isAccepted, 1_000);
      else yield* this.#run.cluster.sleep(20);
  }

  /** Returns once every message is acknowledged. */
  *flush(): Task {
    yield* this.#run.expectAll(`${this.name} has unacknowledged packets`, () =>
      [...this.#outbound.values()].map(describe),
    );
  }

  *#stayConnected(): Task {
    const run = this.#run;
    while (!this.#ended) {
      const link: Link = new Link(run, this.#hello, (packet) => this.#handle(link, packet));
      if (yield* link.accepted()) yield* link.stay(run.random.between(0, 8_000), () => this.#ended);
      link.connection.close();
      this.#link = null;
      yield* run.cluster.sleep(0, 500);
    }
  }

  /**
   * The broker may refuse a message for a full disk only if no replica of a partition is usable. A partition may have been moved
   * to fewer replicas than there are nodes, and a node with a slow disk learns of new room late.
   */
  #knowsNoUsableDisk({ host }: Connection): boolean {
    const { state, nodes } = this.#run.cluster;
    const logs = nodes.flatMap(({ metadata }) => metadata?.topic('mqtt')?.partitions ?? []);
    return [state, nodes.find(({ name }) => name === host)?.metadata?.cluster ?? state].some((view) => {
      const usable = view.members.filter(({ alive, impaired }) => alive && !impaired).map(({ id }) => id);
      return (
        usable.length === 0 || logs.some((log) => view.groupOf(log)?.members.every((node) => !usable.includes(node)))
      );
    });
  }

  #send(packet: Packet): void {
    this.#outbound.set(packet.messageId as number, packet);
    this.#link?.send(packet);
  }

  #handle(link: Link, packet: Packet): void {
    const { messageId = 0 } = packet;
    switch (packet.cmd) {
      case 'connack':
        this.#run.check(packet.sessionPresent || !this.#exists, `the session of ${this.name} is lost`);
        if (this.#exists) this.#run.mark('mqtt: resumed session');
        this.#exists = true;
        this.#link = link;
        for (const sent of this.#outbound.values()) link.send(sent.cmd === 'publish' ? { ...sent, dup: true } : sent);
        break;
      case 'publish':
        if (packet.qos < 2 || !this.#inbound.has(messageId)) this.onMessage(packet);
        if (packet.qos === 2) this.#inbound.add(messageId);
        if (packet.qos > 0) this.#acknowledge(link, { cmd: packet.qos === 1 ? 'puback' : 'pubrec', messageId });
        break;
      case 'pubrel':
        this.#inbound.delete(messageId);
        this.#acknowledge(link, { cmd: 'pubcomp', messageId });
        break;
      case 'puback':
      case 'pubrec':
        if (packet.reasonCode === REASON.quotaExceeded && this.#knowsNoUsableDisk(link.connection)) {
          // The next connection sends the message again, and those whose responses it does not wait for.
          for (const sent of this.#outbound.values()) if (sent.cmd === 'publish') this.onRefused(String(sent.payload));
          link.connection.close();
          break;
        }
        this.#run.check(!packet.reasonCode, `a message of ${this.name} was refused with ${packet.reasonCode}`);
        this.#run.check(this.#outbound.delete(messageId), `${this.name} received an unexpected ${describe(packet)}`);
        if (packet.cmd === 'pubrec') this.#send({ cmd: 'pubrel', messageId });
        break;
      case 'pubcomp':
        this.#outbound.delete(messageId);
        break;
    }
  }

  /** Sometimes loses the connection instead, which leaves the handshake in the middle. */
  #acknowledge(link: Link, packet: Packet): void {
    if (!this.#run.stopping && this.#run.random.chance(0.02)) link.connection.close();
    else link.send(packet);
  }
}
