/**
 * Accepts connections for one protocol, up to a limit, and spawns an actor for each. Kind `listener`, key
 * `<shard>.<protocol>`, started with the node.
 * Lives on: every shard. View: the connections that this shard accepts on the port.
 */

import type { Actor, Context, Down, Drain } from '../../runtime/actor.ts';
import type { Listening, ListenOptions, Socket } from '../../runtime/ports.ts';
import { assert } from '../../src/base/assert.ts';
import type { HostPort } from '../../src/base/host-port.ts';
import type { TopicDefaults } from '../../src/core/catalog/decide.ts';
import type { EmitMetric } from '../../src/model/activity/metrics.ts';
import { type Fault, fault } from '../../src/model/faults.ts';
import type { GroupBounds } from '../../src/model/groups/group-settings.ts';
import type { Epoch } from '../../src/model/ids.ts';
import { OPERATOR_CONNECTIONS_MAX } from '../../src/model/limits.ts';
import type { ListenerName } from '../../src/model/listeners.ts';
import type { FieldsCodec } from '../../src/protocols/native/frame.ts';
import type { ProtocolSession } from '../../src/protocols/session.ts';
import type { ConnectionInit } from '../connection/connection.ts';
import { FrameBudget } from '../connection/frame-budget.ts';
import type { PushConnectionInit, PushProtocol } from '../connection/push-connection.ts';
import { CONNECTION_BYTES } from '../connection-costs.ts';
import type { Continuation } from '../messaging/continuation.ts';
import type { RequestServices } from '../requests/request-context.ts';
import type { ShardTraffic } from '../requests/traffic.ts';
import { ConnectionShares } from './connection-shares.ts';
import { OperatorReserve } from './operator-reserve.ts';

/** Creates the protocol session for a new connection. */
export type SessionFactory = (socket: Socket) => ProtocolSession;
/** Loads a protocol module and passes it, or the load error, to `done`. May complete synchronously. */
export type LoadProtocol = (done: (setup: ProtocolSetup | Error) => void) => void;
export type ProtocolSetup = (init: ListenerInit, node: number) => SessionFactory | PushProtocol;

export interface ListenerInit {
  /** Listen addresses of the enabled protocols. */
  readonly listeners: Readonly<Partial<Record<ListenerName, ListenOptions>>>;
  readonly protocols: Readonly<Partial<Record<ListenerName, LoadProtocol>>>;
  /** Address advertised to Kafka clients. With an empty host, the connection's local address is used. */
  readonly advertised: HostPort;
  /** Address advertised on the second Kafka listener. */
  readonly outside: HostPort;
  /** Per protocol and shard. */
  readonly connectionsMax: number;
  /** Maximum frame size after the handshake. */
  readonly frameBytesMax: number;
  /** Largest batch that the shard's memory can handle, whatever a topic allows. */
  readonly batchBytesLimit?: number;
  /** Memory budget for partly received frames, per listener. */
  readonly frameBudgetBytes: number;
  readonly fields: FieldsCodec;
  /** Defaults for new topics. */
  readonly defaults: TopicDefaults;
  readonly groupBounds: GroupBounds;
  /** Epoch of in-memory partitions; changes on every node start. */
  readonly memoryEpoch: Epoch;
  readonly requests: RequestServices;
  readonly traffic?: ShardTraffic;
}

type Inbox =
  | { readonly type: 'listening'; readonly error: string | null; readonly listening: Listening | undefined }
  | { readonly type: 'accepted'; readonly socket: Socket }
  | { readonly type: 'load' }
  | { readonly type: 'loaded'; readonly setup: ProtocolSetup | Error }
  | { readonly type: 'closed' }
  | Continuation
  | Down
  | Drain;

/**
 * These protocols are loaded soon after startup even without clients, because file descriptors may run out later.
 * The other protocols are unused on most nodes, and load with their first connection.
 */
const PRELOADED: readonly ListenerName[] = ['native', 'kafka', 'outside'];
const LOAD_AFTER_MS = 1_000;

class Listener implements Actor<Inbox> {
  readonly #context: Context<Inbox>;
  readonly #protocol: ListenerName;
  readonly #init: ListenerInit;
  /** The node's own object, in which the limit can change. */
  readonly #limits: Pick<ListenerInit, 'connectionsMax'>;
  /** Null until the protocol module is loaded. */
  #served: SessionFactory | PushProtocol | null = null;
  #loading = false;
  /** Connections accepted while the protocol module is loading. */
  #waiting: Socket[] = [];
  readonly #frameBudget: FrameBudget;
  #listening: Listening | null = null;
  #draining = false;
  #number = 0;
  #connections = 0;
  readonly #reserve: OperatorReserve;
  readonly #shares: ConnectionShares;

  constructor(context: Context<Inbox>, key: string, init: ListenerInit) {
    const protocol = key.slice(key.indexOf('.') + 1);
    assert(Object.hasOwn(init.protocols, protocol), `unknown protocol ${protocol}`);
    this.#context = context;
    this.#protocol = protocol as ListenerName;
    this.#shares = new ConnectionShares(init.requests, init, () =>
      context.count(`connections_refused.${this.#protocol}`, 1),
    );
    const requests = { ...init.requests, meter: init.traffic?.meter(protocol), connectionShares: this.#shares };
    this.#init = { ...init, requests };
    this.#limits = init;
    this.#reserve = new OperatorReserve(context);
    this.#frameBudget = new FrameBudget(init.frameBudgetBytes, () => context.monotonic());
    const options = init.listeners[this.#protocol];
    assert(options !== undefined, `protocol ${protocol} is not enabled`);
    context.network.listen(
      options,
      (socket) => ({ type: 'accepted', socket }),
      (error, listening) => ({ type: 'listening', error, listening }),
    );
    if (PRELOADED.includes(this.#protocol)) context.after(LOAD_AFTER_MS, { type: 'load' });
  }

  receive(message: Inbox): void {
    switch (message.type) {
      case 'listening':
        assert(message.listening !== undefined, `${this.#protocol}: can't listen: ${message.error}`);
        this.#listening = message.listening;
        this.#context.count('listeners', 1);
        if (this.#draining) this.#close(message.listening);
        break;
      case 'accepted':
        this.#accept(message.socket);
        break;
      case 'load':
        this.#load();
        break;
      case 'loaded':
        if (message.setup instanceof Error) this.#notLoaded(message.setup);
        else this.#served = message.setup(this.#init, this.#context.node);
        for (const socket of this.#waiting.splice(0)) this.#accept(socket);
        break;
      case 'resume':
        message.run();
        break;
      case 'down': {
        const outcome = this.#reserve.remove(message.address);
        if (outcome !== null) this.#context.count(`connections_${outcome}.${this.#protocol}`, 1);
        this.#shares.close(message.address);
        this.#connections--;
        this.#gauge();
        break;
      }
      case 'drain':
        this.#draining = true;
        if (this.#listening !== null) this.#close(this.#listening);
        break;
      case 'closed':
        this.#context.stop();
        break;
    }
  }

  stopped(): void {
    this.#shares.dispose();
    if (this.#listening !== null) this.#context.count('listeners', -1);
  }

  metrics(emit: EmitMetric): void {
    emit('protocol_connections', [this.#protocol], this.#connections);
  }

  inspect(): unknown {
    const { host, port } = this.#listening ?? { host: '', port: 0 };
    return { host, port, connections: this.#connections };
  }

  #load(): void {
    if (this.#loading) return;
    this.#loading = true;
    this.#context.when(this.#init.protocols[this.#protocol] as LoadProtocol, (setup) => ({ type: 'loaded', setup }));
  }

  /**
   * The likely cause is a lack of file descriptors. Closing the waiting sockets frees some, and the next connection
   * retries the load.
   */
  #notLoaded({ message }: Error): void {
    this.#context.log.warn({ error: message }, 'failed to load the protocol module; refusing connections');
    for (const socket of this.#waiting.splice(0)) socket.destroy();
    this.#loading = false;
  }

  /** Queues a socket until the protocol is loaded, subject to the connection limit. */
  #wait(socket: Socket): void {
    if (this.#waiting.length < this.#limits.connectionsMax + OPERATOR_CONNECTIONS_MAX) this.#waiting.push(socket);
    else socket.destroy();
    this.#load();
  }

  #accept(socket: Socket): void {
    const served = this.#served;
    if (served === null) {
      this.#wait(socket);
      return;
    }
    const isPush = typeof served !== 'function';
    const session = isPush ? null : served(socket);
    if (isPush && this.#init.requests.metadata.outage) {
      this.#context.count(`connections_refused.${this.#protocol}`, 1);
      socket.destroy();
      return;
    }
    const full =
      this.#connections - this.#reserve.size >= this.#limits.connectionsMax ||
      (isPush && served.admits?.(this.#context.monotonic()) === false);
    const isReserved = full && session?.admitOnlyOperators !== undefined;
    const refusal = this.#refusal(full && !isReserved);
    if (refusal !== null) {
      this.#refuse(socket, session, refusal);
      return;
    }
    this.#init.requests.heapBudget.noteConnection(CONNECTION_BYTES);
    this.#connections++;
    this.#gauge();
    const common = { socket, services: this.#init.requests, frameBudget: this.#frameBudget };
    const init: ConnectionInit | PushConnectionInit = isPush
      ? { ...common, protocol: served }
      : { ...common, session: session as ProtocolSession };
    // The incarnation keeps keys unique: connections outlive their listener, and every listener counts from 1.
    const key = `${this.#context.shard}.${this.#context.self.incarnation}.${++this.#number}`;
    const address = this.#context.spawn(isPush ? 'push-connection' : 'connection', key, init);
    this.#context.watch(address);
    if (isReserved) this.#reserve.add({ address, session }, this.#limitReached);
    else {
      this.#shares.open(address);
      this.#announce(socket);
    }
  }

  #announce({ remote: address }: Socket): void {
    this.#init.requests.plugins?.emit(this.#context, { type: 'clientConnected', protocol: this.#protocol, address });
    this.#context.count(`connections_accepted.${this.#protocol}`, 1);
  }

  get #limitReached(): Fault {
    const { connectionsMax } = this.#limits;
    return fault('OVERLOADED', `connection limit reached: limits.connections allows ${connectionsMax} on this shard`);
  }

  #refusal(isAtLimit: boolean): Fault | null {
    if (this.#draining) return fault('SHUTTING_DOWN', 'the node is stopping');
    if (isAtLimit) return this.#limitReached;
    const { heapBudget } = this.#init.requests;
    const fits = heapBudget.fits(CONNECTION_BYTES + heapBudget.spareRequestBytes);
    return fits ? null : heapBudget.refusal('OVERLOADED', 'another connection beside the requests of open ones');
  }

  #refuse(socket: Socket, session: ProtocolSession | null, why: Fault): void {
    this.#context.count(`connections_refused.${this.#protocol}`, 1);
    // No need to wait for the write: `end` flushes it first.
    if (session !== null) socket.write(session.refuse(new Uint8Array(0), why), () => undefined);
    socket.end();
  }

  #gauge(): void {
    this.#context.gauge(`connections.${this.#protocol}`, this.#connections);
  }

  #close(listening: Listening): void {
    this.#context.network.close(listening, () => ({ type: 'closed' }));
  }
}

export function makeListener(context: Context<Inbox>, key: string, init: ListenerInit): Actor<Inbox> {
  return new Listener(context, key, init);
}
