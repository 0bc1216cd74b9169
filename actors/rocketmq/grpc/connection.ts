/** The gRPC side of a push connection. The transport has already turned HTTP/2 into call frames. */
import type { Address, Message } from '../../../runtime/actor.ts';
import { readUint32 } from '../../../src/base/bytes.ts';
import {
  CALL_EVENT,
  CALL_HEADER_BYTES,
  type CallOpening,
  decodeCallFrame,
  encodeCallFrame,
} from '../../../src/model/call-frames.ts';
import { CLIENT_ID_CHARS_MAX, IDLE_MS_MAX } from '../../../src/model/limits.ts';
import type { GrpcMethod } from '../../../src/model/rocketmq/options.ts';
import { RocketmqError } from '../../../src/protocols/rocketmq/errors.ts';
import { decode, type Type } from '../../../src/protocols/rocketmq/grpc/protobuf.ts';
import {
  type GrpcRequest,
  type GrpcResponse,
  METHODS,
  statusOnly,
} from '../../../src/protocols/rocketmq/grpc/schema.ts';
import { bufferOf } from '../../../src/protocols/rocketmq/reader.ts';
import type { PushHandler } from '../../connection/push-connection.ts';
import type { Task } from '../../messaging/task.ts';
import { Caller } from '../caller.ts';
import type { AskClient } from '../contract.ts';
import { Filters } from '../filters.ts';
import { Popper } from '../popping.ts';
import type { Session } from '../session.ts';
import { type Call, OK, statusOf } from './call.ts';
import { GrpcClients } from './clients.ts';
import { GRPC_HANDLERS, type Method } from './methods.ts';
import { Renewals } from './renewals.ts';
import { Telemetry } from './telemetry.ts';

interface OpenCall extends CallOpening {
  readonly number: number;
  /** The one request of a method other than Telemetry has arrived. */
  complete: boolean;
}

const AUTHORIZATION = /^MQv2-HMAC-SHA1 Credential=([^,/]+)[^,]*, SignedHeaders=x-mq-date-time, Signature=(\w+)$/;
const AUTHORIZATION_CHARS_MAX = 512;
/**
 * Idle timeout while no call is open and no lease is being renewed. With TLS, rocketmq-client-nodejs opens new
 * connections at each route refresh and leaves the old ones open. This exceeds the 30 s between those refreshes.
 */
const UNUSED_MS_MAX = 45_000;

/** The Go client adds all its headers again with each retry of a send. Node keeps the first `authorization` and joins the others. */
const firstOf = ({ metadata }: CallOpening, name: string): string => metadata[name]?.split(', ', 1)[0] ?? '';

const clientIdOf = (call: CallOpening): string => firstOf(call, 'x-mq-client-id').slice(0, CLIENT_ID_CHARS_MAX);

export class GrpcConnection implements PushHandler {
  readonly #session: Session;
  readonly #calls = new Map<number, OpenCall>();
  readonly #shared: Pick<Call<GrpcMethod>, 'clients' | 'filters' | 'popper' | 'renewals' | 'telemetry'>;
  #idleMs = IDLE_MS_MAX;
  client = '';

  constructor(session: Session) {
    this.#session = session;
    this.#shared = {
      clients: new GrpcClients(session),
      filters: new Filters(),
      popper: new Popper(),
      renewals: new Renewals(session),
      telemetry: new Telemetry(),
    };
  }

  get user(): string | undefined {
    return this.#session.user;
  }

  get paused(): boolean {
    return this.#session.paused;
  }

  get busy(): boolean {
    return this.#session.busy;
  }

  measure(bytes: Uint8Array, at: number): number {
    return bytes.length - at < CALL_HEADER_BYTES ? 0 : readUint32(bytes, at);
  }

  frame(bytes: Uint8Array, start: number, end: number): void {
    const { call: number, event, payload } = decodeCallFrame(bufferOf(bytes, start, end));
    const call = this.#calls.get(number);
    if (event === CALL_EVENT.open) {
      const opening: CallOpening = JSON.parse(payload.toString());
      this.client = clientIdOf(opening);
      this.#calls.set(number, { ...opening, number, complete: false });
    } else if (call === undefined || (call.complete && event !== CALL_EVENT.cancel)) return;
    else if (event !== CALL_EVENT.message) this.#end(call);
    else this.#session.timed(() => this.#request(call, payload));
  }

  receive(message: Message, from: Address): boolean {
    if (message.type !== 'askClient') return this.#session.receive(message);
    const { clients } = this.#shared;
    clients.answers.serve(message as AskClient, from, clients.ask((message as AskClient).question));
    return true;
  }

  afterTurn(): void {
    this.#session.afterTurn();
    const idleMs = this.#calls.size > 0 || this.#shared.renewals.size > 0 ? IDLE_MS_MAX : UNUSED_MS_MAX;
    if (idleMs === this.#idleMs || !this.#session.loggedIn) return;
    this.#idleMs = idleMs;
    this.#session.connection.established(idleMs);
  }

  interrupted(): void {
    this.#session.afterTurn();
  }

  closed(): void {
    this.#calls.clear();
    this.#session.closed();
  }

  stopped(): void {
    this.#session.stopped();
  }

  inspect(): object {
    return { user: this.user, calls: this.#calls.size };
  }

  #request(call: OpenCall, payload: Buffer): void {
    call.complete = call.method !== 'Telemetry';
    this.#session.start(payload.length, this.#serve(call.method as GrpcMethod, call, payload), (outcome) => {
      const failed = outcome instanceof RocketmqError;
      if (failed) this.#write(call, statusOnly.write({ status: statusOf(outcome) }));
      if (call.method === 'ReceiveMessage') this.#writeDeliveryTime(call);
      if (failed || call.complete) this.#end(call);
    });
  }

  *#serve<M extends GrpcMethod>(method: M, call: OpenCall, payload: Buffer): Task {
    const { authorization = '' } = call.metadata;
    const signed = firstOf(call, 'x-mq-date-time');
    const [, accessKey = '', signature = ''] =
      AUTHORIZATION.exec(authorization.slice(0, AUTHORIZATION_CHARS_MAX)) ?? [];
    const principal =
      this.#session.principalOf(accessKey) ??
      (yield* this.#session.login(accessKey, () => ({ content: Buffer.from(signed), signature })));
    const [requestType, responseType] = METHODS[method] as unknown as [Type<GrpcRequest<M>>, Type<GrpcResponse<M>>];
    const write = (response: GrpcResponse<M>): void => this.#write(call, responseType.write(response));
    const handler: Method<M> = GRPC_HANDLERS[method];
    const result = handler(decode(requestType, payload), {
      ...this.#shared,
      caller: new Caller(this.#session, principal),
      identity: { clientId: clientIdOf(call), language: firstOf(call, 'x-mq-language') },
      isOpen: () => this.#calls.has(call.number),
      write,
    }) as Task<object | null> | object | null;
    const response = result !== null && 'next' in result ? yield* result : result;
    if (response !== null) write({ status: OK, ...response } as GrpcResponse<M>);
  }

  #write({ number }: OpenCall, message: Uint8Array): void {
    this.#session.send(encodeCallFrame(number, CALL_EVENT.message, message));
  }

  /** Ends every response to a receive, as in RocketMQ. The Python client fails without it. */
  #writeDeliveryTime(call: OpenCall): void {
    this.#write(call, METHODS.ReceiveMessage[1].write({ deliveredAt: this.#session.connection.context.now() }));
  }

  #end({ number, method }: OpenCall): void {
    this.#calls.delete(number);
    this.#session.send(encodeCallFrame(number, CALL_EVENT.end));
    if (method === 'Telemetry') this.#shared.telemetry.streamClosed();
  }
}
