/** One user's connections, in every protocol. Each opens on first use, and again after the broker has closed it. */
import amqplib, { type ChannelModel, type ConfirmChannel } from 'amqplib';
import { type Client, connect } from '../../../../src/client/index.ts';
import type { RunningNode } from '../../../../src/node.ts';
import { saslAuthenticate } from '../../../../src/protocols/kafka/calls/sasl-authenticate.ts';
import { saslHandshake } from '../../../../src/protocols/kafka/calls/sasl-handshake.ts';
import { type ApiClient, apiClient } from '../../http.ts';
import { Wire as KafkaWire } from '../../kafka/wire.ts';
import { type ConnectOptions, Wire as MqttWire } from '../../mqtt-wire.ts';
import { portOf, Remoting } from '../../rocketmq-wire.ts';

export const SIGNING_KEY = 'a-test-signing-key';

export class User {
  readonly name: string;
  readonly http: ApiClient;
  readonly #node: RunningNode;
  /** A token, because hashing passwords would take most of a seed's time. */
  readonly #token: string;
  readonly #closers: (() => unknown)[] = [];
  #native: Client | undefined;
  #kafka: KafkaWire | undefined;
  #publisher: MqttWire | undefined;
  #amqp: ChannelModel | undefined;
  #rocketmq: Remoting | undefined;

  constructor(node: RunningNode, name: string, token: string) {
    this.name = name;
    this.#node = node;
    this.#token = token;
    this.http = apiClient(`http://127.0.0.1:${node.admin?.port}`, { authorization: `Bearer ${token}` });
  }

  async native(): Promise<Client> {
    if (this.#native !== undefined) return this.#native;
    const client = await connect({ server: `127.0.0.1:${this.#node.native.port}`, token: this.#token });
    this.#closers.push(() => client.close({ signal: AbortSignal.abort() }));
    this.#native = client;
    return client;
  }

  async kafka(): Promise<KafkaWire> {
    if (this.#kafka !== undefined) return this.#kafka;
    const wire = await KafkaWire.connect(this.#node.kafka?.port ?? 0);
    this.#closers.push(() => wire.end());
    await wire.request(saslHandshake, 1, { mechanism: 'PLAIN' });
    await wire.request(saslAuthenticate, 2, { authBytes: Buffer.from(`\0${this.name}\0${this.#token}`) });
    this.#kafka = wire;
    return wire;
  }

  /** Always a new connection. */
  async mqtt(options: ConnectOptions = {}): Promise<MqttWire> {
    const login = { clientId: '', username: this.name, password: Buffer.from(this.#token) };
    const wire = await MqttWire.connect(portOf(this.#node, 'mqtt'), { ...login, ...options });
    this.#closers.push(() => wire.socket.destroy());
    if (wire.connack.reasonCode !== 0) throw new Error(`CONNACK ${wire.connack.reasonCode}`);
    return wire;
  }

  async mqttPublisher(): Promise<MqttWire> {
    if (this.#publisher?.socket.closed !== false) this.#publisher = await this.mqtt();
    return this.#publisher;
  }

  /** Always a new channel, because a refusal closes it. */
  async channel(): Promise<ConfirmChannel> {
    if (this.#amqp === undefined) {
      const login = { username: this.name, password: this.#token };
      const connection = await amqplib.connect(
        { hostname: '127.0.0.1', port: portOf(this.#node, 'amqp'), ...login },
        { noDelay: true },
      );
      this.#closers.push(() => connection.close());
      this.#amqp = connection.on('error', () => {});
    }
    return (await this.#amqp.createConfirmChannel()).on('error', () => {});
  }

  async rocketmq(): Promise<Remoting> {
    if (this.#rocketmq !== undefined) return this.#rocketmq;
    const wire = await Remoting.open(portOf(this.#node));
    wire.login = { user: this.name, secret: SIGNING_KEY };
    this.#closers.push(() => wire.socket.destroy());
    this.#rocketmq = wire;
    return wire;
  }

  async close(): Promise<void> {
    await Promise.allSettled(this.#closers.splice(0).map(async (close) => close()));
  }
}
