/** Connects to the other MQTT broker, and finds out who it is. A connection is never resumed; the connector makes a new one. */

import { randomBytes } from 'node:crypto';
import type { ClientRequest } from 'node:http';
import type { Socket } from 'node:net';
import type { Duplex, Transform } from 'node:stream';
import type { IClientOptions, IConnackPacket, MqttClient } from 'mqtt';
import { CLUSTER_PROPERTY } from '../../../model/mqtt/bridge.ts';
import type { ConnectorContext } from '../../kind.ts';
import { Disconnection } from '../brokers/forwarder.ts';
import { Lifetime } from '../brokers/lifetime.ts';
import { type AtOneUrl, connectToAny, loginOf, tlsOptions } from '../brokers/options.ts';
import { awaitTransfers, UploadRate } from './keep-alive.ts';
import { shortId } from './loops.ts';
import { type BridgeOptions, firstUrlOf } from './options.ts';

const KEEP_ALIVE_SECONDS = 20;
const CONNECT_MS_MAX = 10_000;
const CLOSE_MS_MAX = 1_000;
const DEFAULT_PORTS: Readonly<Record<string, string>> = { 'mqtt:': '1883', 'mqtts:': '8883' };
/** Malformed packet, not authorized, invalid name, too large, invalid payload, no retained messages, no such QoS. */
const MESSAGE_REASONS = new Set([0x81, 0x87, 0x90, 0x95, 0x99, 0x9a, 0x9b]);
/** Mosquitto acknowledges a message over its `message_size_limit` with a reason that MQTT does not allow there. */
const UNKNOWN_REASON = /Invalid pub(ack|rec) reason code/;
/** MQTT 3 can refuse a message only by closing the connection, which may also have other causes. */
const SILENT_CLOSES_MAX = 5;

const uploadRates = new WeakMap<BridgeOptions, UploadRate>();

export interface Session {
  /** This cluster's id in the list of the brokers that a message has passed. */
  readonly own: string;
  readonly clientId: string;
  /** Seconds for which the broker keeps it. With 0, each connection starts a new one. */
  readonly expiry: number;
  /** Attaches listeners before the first packet, because queued messages follow the CONNACK at once. */
  prepare?(connection: Connection): void;
}

export class Connection {
  readonly client: MqttClient;
  readonly lifetime = new Lifetime();
  readonly version: 4 | 5;
  /** The other broker's id in the list of those that a message has passed. */
  remote: string;
  /** The id that release 0.2.0 gave a broker other than Callboard. */
  readonly formerId: string;
  isCallboard = false;
  connack: IConnackPacket | undefined;

  constructor(client: MqttClient, url: URL, own: string) {
    this.client = client;
    this.version = client.options.protocolVersion as 4 | 5;
    const host = url.hostname.toLowerCase().replace(/^(127\.0\.0\.1|\[::1\])$/, 'localhost');
    this.formerId = shortId(`${host}:${url.port || DEFAULT_PORTS[url.protocol]}`);
    // At another site, the same address may be another broker. So may another path of a WebSocket proxy.
    const path = url.protocol.startsWith('ws') ? url.pathname : '';
    this.remote = shortId(`${own} ${this.formerId} ${path}`);
    const closed = (): void => this.#end(new Disconnection('the broker closed the connection', SILENT_CLOSES_MAX));
    client.on('close', closed);
    client.on('error', (error: NodeJS.ErrnoException | Error) => {
      const { code = '' } = error as NodeJS.ErrnoException;
      if (this.connack !== undefined && ['ECONNRESET', 'EPIPE'].includes(code)) closed();
      else if (UNKNOWN_REASON.test(error.message))
        this.#end(new Disconnection('the broker refused the message, probably for its size', 1));
      else this.#end(error.message ? error : new Error(`failed to connect: ${code}`));
    });
    client.on('disconnect', ({ reasonCode = 0, properties }) => {
      const text = `the broker disconnected with reason 0x${reasonCode.toString(16)} ${properties?.reasonString ?? ''}`;
      this.#end(MESSAGE_REASONS.has(reasonCode) ? new Disconnection(text.trim(), 1) : new Error(text.trim()));
    });
    client.on('packetreceive', (packet) => {
      const cluster = packet.cmd === 'connack' ? packet.properties?.userProperties?.[CLUSTER_PROPERTY] : undefined;
      if (typeof cluster !== 'string') return;
      this.remote = shortId(cluster);
      this.isCallboard = true;
    });
  }

  /** Passes the broker's bytes through `filter`. Call it before {@link open}. */
  readThrough(filter: Transform): void {
    const client = this.client as unknown as { streamBuilder(client: unknown): Duplex };
    const build = client.streamBuilder;
    filter.on('error', (error) => this.#end(error));
    client.streamBuilder = () => {
      const stream = build(client);
      stream.pipe(filter);
      return Object.assign(stream, { pipe: filter.pipe.bind(filter) });
    };
  }

  async open(rate: UploadRate): Promise<this> {
    let socket: Socket | undefined;
    this.client.options.wsOptions = {
      ...this.client.options.wsOptions,
      finishRequest(request: ClientRequest) {
        request.once('socket', (opened) => {
          socket = opened;
        });
        request.end();
      },
    };
    const connected = new Promise<IConnackPacket>((resolve) => this.client.once('connect', resolve));
    this.client.connect();
    (this.client.stream as Partial<Socket>).setNoDelay?.(true);
    this.connack = await this.lifetime.within(connected);
    awaitTransfers(this.client, socket ?? (this.client.stream as Duplex), rate);
    return this;
  }

  /** Sends what is written, such as acknowledgements, and a DISCONNECT. */
  async close(): Promise<void> {
    const ended = new Promise((resolve) => this.client.end(false, resolve));
    const timer = setTimeout(() => this.#end(new Error('the connection is closed')), CLOSE_MS_MAX);
    await Promise.allSettled([this.lifetime.within(ended)]);
    clearTimeout(timer);
    this.#end(new Error('the connection is closed'));
  }

  #end(failure: Error): void {
    this.lifetime.end(failure);
    this.client.stream?.destroy();
  }
}

async function dial(
  bridge: BridgeOptions,
  options: AtOneUrl,
  session: Session,
  version: 4 | 5,
  asBridge = false,
): Promise<Connection> {
  const { connect } = await import('mqtt');
  const url = new URL(options.url);
  const { username, password } = loginOf(options);
  const settings: IClientOptions = {
    ...(await tlsOptions(options)),
    ...((username || password) && { username, password }),
    protocolVersion: version,
    clientId: session.clientId,
    clean: session.expiry === 0,
    keepalive: KEEP_ALIVE_SECONDS,
    connectTimeout: CONNECT_MS_MAX,
    reconnectPeriod: 0,
    resubscribe: false,
    manualConnect: true,
    writeCache: false,
    ...(version === 5 && {
      properties: {
        sessionExpiryInterval: session.expiry,
        receiveMaximum: 1_024,
        userProperties: { [CLUSTER_PROPERTY]: '?' },
      },
    }),
  };
  const connection = new Connection(
    connect(`${url.protocol}//${url.host}${url.pathname}${url.search}`, settings),
    firstUrlOf(bridge),
    session.own,
  );
  if (asBridge)
    connection.client.on(
      'packetsend',
      (packet) => packet.cmd === 'connect' && Object.assign(packet, { bridgeMode: true }),
    );
  session.prepare?.(connection);
  const rate = uploadRates.get(bridge) ?? new UploadRate();
  uploadRates.set(bridge, rate);
  return connection.open(rate);
}

/** The broker was reached, and did not take the CONNECT packet. */
const isRefusal = (error: unknown): boolean =>
  error instanceof Disconnection || typeof Object(error).code === 'number' || Object(error).code === 'ECONNRESET';

/**
 * Another Callboard always gets MQTT 5, because only its properties stop a loop between two of them. With 3.1.1, a
 * subscriber first sets Mosquitto's bridge bit, without which live messages arrive without their retain flag.
 */
async function negotiate(options: BridgeOptions, node: AtOneUrl, session: Session, context: ConnectorContext) {
  if (options.version === '5') return dial(options, node, session, 5);
  const nullIfRefused = (error: unknown): null => {
    if (!isRefusal(error)) throw error;
    context.log.debug(`the broker declined a feature of the bridge: ${(error as Error).message}`);
    return null;
  };
  const asked = { own: session.own, clientId: `${session.clientId}-${randomBytes(3).toString('hex')}`, expiry: 0 };
  const probe = await dial(options, node, asked, 5).catch(nullIfRefused);
  await probe?.close();
  if (probe?.isCallboard) return dial(options, node, session, 5);
  const bridge = session.expiry > 0 ? await dial(options, node, session, 4, true).catch(nullIfRefused) : null;
  return bridge ?? dial(options, node, session, 4);
}

export const connectBridge = (
  options: BridgeOptions,
  session: Session,
  context: ConnectorContext,
): Promise<Connection> => connectToAny(options, (node) => negotiate(options, node, session, context));
