/**
 * Protocol state of one native connection, free of I/O. After the hello, requests run concurrently and responses are
 * matched by correlation id. Also decides which faults close the connection.
 */

import { LOGIN_FRAME_BYTES_MAX } from '../../model/access/access.ts';
import { type Fault, fault, type Result } from '../../model/faults.ts';
import { FRAME_BYTES_BEFORE_HELLO_MAX } from '../../model/limits.ts';
import type { ProduceRequest } from '../../requests/calls/produce.ts';
import type { Reply } from '../../requests/request.ts';
import { OPEN_ACCESS, type SessionAccess } from '../../requests/session-access.ts';
import type { ProduceCall, ProtocolSession, SessionAction } from '../session.ts';
import { calls } from './calls.ts';
import { decodeRequest, encodeFault, encodeHelloResponse, encodeReply } from './codec.ts';
import {
  buildFrame,
  correlationOf,
  type FieldsCodec,
  FRAME_VERSION,
  type Frame,
  HEADER_BYTES,
  KIND_AT,
  measure,
  openFrame,
  PROGRESS_KIND,
} from './frame.ts';
import { type Hello, type HelloAnswer, PROGRESS_NOTICES, STOP_NOTICE } from './hello.ts';

/** The node information sent in every hello response. */
export type About = Omit<HelloAnswer, 'version'>;

/** These ids grant no rights. A client that claims one only gets a connection that may be closed for a newer one. */
const OPERATOR_CLIENTS: readonly string[] = ['callboard-cli', 'callboard-admin'];

const PRODUCE_KIND = calls.produce.kind;

export class NativeSession implements ProtocolSession {
  readonly headBytes = HEADER_BYTES;
  readonly isSerial = false;
  readonly reportsThrottle = false;
  takesStopNotice = false;
  readonly #codec: FieldsCodec;
  readonly #about: About;
  /** Client id; undefined until the hello arrives. */
  #client: string | undefined;
  #takesProgressNotices = false;
  #access = OPEN_ACCESS;
  #refusal: Fault | null = null;

  constructor(codec: FieldsCodec, about: About) {
    this.#codec = codec;
    this.#about = about;
  }

  get client(): string {
    return this.#client ?? '';
  }

  get established(): boolean {
    return this.#client !== undefined;
  }

  useAccess(access: SessionAccess): void {
    this.#access = access;
  }

  admitOnlyOperators(refusal: Fault): void {
    this.#refusal = refusal;
  }

  measure(head: Uint8Array): Result<number> {
    const cap = this.#client === undefined ? FRAME_BYTES_BEFORE_HELLO_MAX : this.#about.limits.frameBytes;
    return measure(head, this.#access.user === undefined ? Math.min(cap, LOGIN_FRAME_BYTES_MAX) : cap);
  }

  isProduce(frame: Uint8Array): boolean {
    return frame[KIND_AT] === PRODUCE_KIND;
  }

  produce(bytes: Uint8Array): ProduceCall {
    const action = this.take(bytes, 0)[0] as SessionAction;
    if (action.type !== 'ask') return { request: null, respond: () => action };
    return {
      request: action.request as ProduceRequest,
      respond: (reply) => ({ views: reply === null ? [] : encodeReply(this.#codec, action.ask, reply) }),
    };
  }

  take(bytes: Uint8Array, number: number): readonly SessionAction[] {
    const frame = openFrame(bytes);
    if (!frame.ok) return this.#end(number, correlationOf(bytes), frame.fault);
    const { correlation } = frame.value;
    const decoded = decodeRequest(this.#codec, frame.value);
    if (!decoded.ok) return this.#refused(number, frame.value, decoded.fault);
    if (decoded.value.type === 'hello') return this.#handleHello(number, correlation, decoded.value.hello);
    if (this.#client === undefined)
      return this.#end(number, correlation, fault('HELLO_REQUIRED', 'the first frame must be a hello'));
    const { request } = decoded.value;
    return [{ type: 'ask', frame: number, ask: correlation, request }];
  }

  /** Sends each response as soon as it is ready, regardless of request order. */
  reply(number: number, correlation: number, reply: Reply | null): readonly SessionAction[] {
    return response(number, reply === null ? [] : encodeReply(this.#codec, correlation, reply));
  }

  progressNotice(): readonly Uint8Array[] {
    return this.#takesProgressNotices ? buildFrame(PROGRESS_KIND, 0, this.#codec.encode({}), []) : [];
  }

  /** A native session has no caches to free. */
  rest(): void {}

  refuse(head: Uint8Array, cause: Fault): readonly Uint8Array[] {
    return encodeFault(this.#codec, correlationOf(head), cause);
  }

  #handleHello(number: number, correlation: number, hello: Hello): readonly SessionAction[] {
    if (this.#client !== undefined)
      return response(number, encodeFault(this.#codec, correlation, fault('INVALID_REQUEST', 'duplicate hello')));
    if (!hello.versions.includes(FRAME_VERSION))
      return this.#end(
        number,
        correlation,
        fault(
          'UNSUPPORTED_VERSION',
          `unsupported versions ${hello.versions.join(', ')}; this node supports ${FRAME_VERSION}`,
        ),
      );
    // Correlation id 0 marks an error of the whole connection.
    if (this.#refusal !== null && !OPERATOR_CLIENTS.includes(hello.client)) return this.#end(number, 0, this.#refusal);
    this.#client = hello.client;
    const { enabled, user } = this.#access;
    const login = enabled ? ({ login: user === undefined ? 'required' : 'optional' } as const) : {};
    const features = this.#about.features.filter((feature) => hello.features.includes(feature));
    this.takesStopNotice = features.includes(STOP_NOTICE);
    this.#takesProgressNotices = features.includes(PROGRESS_NOTICES);
    return response(
      number,
      encodeHelloResponse(this.#codec, correlation, { ...this.#about, ...login, features, version: FRAME_VERSION }),
    );
  }

  /** Before the hello, any fault closes the connection, because the peer probably uses another protocol. */
  #refused(number: number, { correlation }: Frame, cause: Fault): readonly SessionAction[] {
    if (cause.code === 'BAD_FRAME' || this.#client === undefined) return this.#end(number, correlation, cause);
    return response(number, encodeFault(this.#codec, correlation, cause));
  }

  #end(number: number, correlation: number, cause: Fault): readonly SessionAction[] {
    return [{ type: 'end', frame: number, fault: cause, views: encodeFault(this.#codec, correlation, cause) }];
  }
}

function response(number: number, views: readonly Uint8Array[]): readonly SessionAction[] {
  return [{ type: 'answer', frame: number, views }];
}
