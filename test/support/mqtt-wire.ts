/** A packet-level MQTT client built on mqtt-packet, and an embedded node to run it against. */

import { strictEqual } from 'node:assert';
import { randomUUID } from 'node:crypto';
import { EventEmitter, once } from 'node:events';
import { connect, type Socket } from 'node:net';
import { type ConnectionOptions, connect as connectTls } from 'node:tls';
import {
  generate,
  type IConnackPacket,
  type IConnectPacket,
  type IPublishPacket,
  type ISubscription,
  type Packet,
  parser,
} from 'mqtt-packet';
import { type NodeOptions, type RunningNode, startNode } from './start.ts';

const WAIT_MS_MAX = 60_000;

export type ConnectOptions = Partial<IConnectPacket>;

export const persistent = (clientId: string, properties: IConnectPacket['properties'] = {}): ConnectOptions => ({
  clientId,
  clean: false,
  properties: { sessionExpiryInterval: 3_600, ...properties },
});

export const willOf = (topic: string, willDelayInterval = 0): NonNullable<IConnectPacket['will']> => ({
  topic,
  payload: Buffer.from('gone'),
  qos: 1,
  properties: { willDelayInterval },
});

export class Wire {
  readonly socket: Socket;
  connack!: IConnackPacket;
  readonly #format: { protocolVersion: number };
  readonly #events = new EventEmitter();
  readonly #received: Packet[] = [];
  #lastId = 1_000;

  constructor(port: number, protocolVersion = 5, tls?: ConnectionOptions) {
    const packets = parser({ protocolVersion }).on('packet', (packet) => this.#received.push(packet));
    const changed = (): boolean => this.#events.emit('change');
    this.#format = { protocolVersion };
    this.socket = tls
      ? connectTls({ host: '127.0.0.1', port, ...tls })
      : connect({ host: '127.0.0.1', port, noDelay: true });
    this.socket
      .on('data', (chunk: Buffer) => packets.parse(chunk))
      .on('data', changed)
      .on('error', changed)
      .on('close', changed);
  }

  static async connect(
    port: number,
    { protocolVersion = 5, ...options }: ConnectOptions = {},
    tls?: ConnectionOptions,
  ): Promise<Wire> {
    const wire = new Wire(port, protocolVersion, tls);
    const protocolId = protocolVersion === 3 ? 'MQIsdp' : 'MQTT';
    wire.send({ cmd: 'connect', protocolId, protocolVersion, clientId: randomUUID(), clean: true, ...options });
    wire.connack = await wire.next('connack');
    return wire;
  }

  /** Strings are bytes in hex. */
  send(...packets: (Packet | string)[]): void {
    const bytesOf = (packet: Packet | string): Buffer =>
      typeof packet === 'string' ? Buffer.from(packet.replaceAll(' ', ''), 'hex') : generate(packet, this.#format);
    this.socket.write(Buffer.concat(packets.map(bytesOf)));
  }

  async next<Cmd extends Packet['cmd']>(cmd: Cmd): Promise<Packet & { cmd: Cmd }> {
    await this.#wait(cmd, () => this.#received.length > 0);
    const packet = this.#received.shift();
    if (packet?.cmd !== cmd)
      throw new Error(`expected ${cmd}, got ${JSON.stringify(packet ?? 'a close').slice(0, 300)}`);
    return packet as Packet & { cmd: Cmd };
  }

  /** Resolves to the SUBACK code. */
  async subscribe(topic: string, options: Partial<ISubscription> = {}, subscriptionIdentifier = 0): Promise<unknown> {
    const properties = subscriptionIdentifier === 0 ? {} : { subscriptionIdentifier };
    this.send({
      cmd: 'subscribe',
      messageId: ++this.#lastId,
      subscriptions: [{ topic, qos: 1, ...options }],
      properties,
    });
    const { granted, messageId } = await this.next('suback');
    strictEqual(messageId, this.#lastId);
    return granted[0];
  }

  async unsubscribe(filter: string): Promise<unknown> {
    this.send({ cmd: 'unsubscribe', messageId: ++this.#lastId, unsubscriptions: [filter] });
    return (await this.next('unsuback')).granted?.[0];
  }

  message(
    topic: string,
    payload: string | Buffer,
    options: Partial<IPublishPacket> = {},
  ): IPublishPacket & { messageId: number } {
    return { cmd: 'publish', topic, payload, qos: 1, dup: false, retain: false, messageId: ++this.#lastId, ...options };
  }

  /** Completes the handshake of the message's QoS, and resolves to the reason code. */
  async publish(topic: string, payload: string | Buffer, options: Partial<IPublishPacket> = {}): Promise<number> {
    const message = this.message(topic, payload, options);
    this.send(message);
    if (message.qos === 0) return 0;
    const { reasonCode = 0 } = await this.next(message.qos === 1 ? 'puback' : 'pubrec');
    if (message.qos === 1 || reasonCode !== 0) return reasonCode;
    this.ack('pubrel', message);
    return (await this.next('pubcomp')).reasonCode ?? 0;
  }

  ack(cmd: 'puback' | 'pubrec' | 'pubrel' | 'pubcomp', { messageId = 0 }: Packet): void {
    this.send({ cmd, messageId });
  }

  /** Takes the next messages, acknowledges those with QoS 1, and returns them as `topic=payload`. */
  async take(count = 1): Promise<string[]> {
    const messages: string[] = [];
    while (messages.length < count) {
      const packet = await this.next('publish');
      if (packet.qos === 1) this.ack('puback', packet);
      messages.push(`${packet.topic}=${packet.payload}`);
    }
    return messages;
  }

  /** Fails if anything arrives. An UNSUBSCRIBE is answered only after all earlier publishes have been routed. */
  async expectNothing(): Promise<void> {
    await this.unsubscribe('nothing');
  }

  /** Waits for the server to close, and returns the reason code of the last packet before that, or null. */
  async closed(): Promise<number | null> {
    await this.#wait('the close', () => false);
    const last = this.#received.at(-1) as IConnackPacket | undefined;
    return last?.reasonCode ?? last?.returnCode ?? null;
  }

  async disconnect(): Promise<void> {
    this.send({ cmd: 'disconnect' });
    await this.closed();
  }

  async #wait(what: string, isDone: () => boolean): Promise<void> {
    while (!isDone() && !this.socket.closed)
      await once(this.#events, 'change', { signal: AbortSignal.timeout(WAIT_MS_MAX) }).catch(() => {
        throw new Error(`timed out waiting for ${what}`);
      });
  }
}

export interface MqttNode extends RunningNode {
  readonly port: number;
  readonly server: string;
  connect(options?: ConnectOptions): Promise<Wire>;
  subscriber(filter: string, options?: ConnectOptions, subscription?: Partial<ISubscription>): Promise<Wire>;
  /** Reads from the admin API. */
  api(path: string): Promise<Response>;
}

export async function startMqttNode(options: NodeOptions = {}): Promise<MqttNode> {
  const node = await startNode({ engine: 'memory', 'mqtt.port': 0, ...options });
  const port = node.listeners?.find(({ name }) => name === 'mqtt')?.port as number;
  return {
    ...node,
    port,
    server: `127.0.0.1:${node.native.port}`,
    connect: (connectOptions) => Wire.connect(port, connectOptions),
    async subscriber(filter, connectOptions, subscription) {
      const wire = await Wire.connect(port, connectOptions);
      strictEqual(await wire.subscribe(filter, subscription), subscription?.qos ?? 1);
      return wire;
    },
    api: (path) => fetch(`http://127.0.0.1:${node.admin.port}/api/v1${path}`),
  };
}
