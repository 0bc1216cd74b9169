/**
 * A minimal native-protocol client on simulated sockets. It connects on demand and pipelines requests, but leaves
 * retries to its caller. Every call completes exactly once.
 */

import type { Clock, Network, Socket, TimerHandle } from '../../../runtime/ports.ts';
import { fieldsCodec } from '../../../runtime/transport/envelope.ts';
import { FrameAssembler } from '../../client/network/assembler.ts';
import { RESPONSE_BYTES_MAX } from '../../model/limits.ts';
import { decodeResponse, encodeHello, encodeRequest } from '../../protocols/native/codec.ts';
import { measure, openFrame } from '../../protocols/native/frame.ts';
import type { Reply, Request } from '../../requests/request.ts';

/** `lost`: the request may have taken effect. `unsent`: it did not. */
export type Outcome = { readonly type: 'reply'; readonly reply: Reply } | { readonly type: 'lost' | 'unsent' };
export type Heard = (outcome: Outcome) => void;

export interface ClientOptions {
  readonly name: string;
  /** Called for each connection. */
  readonly address: () => { readonly host: string; readonly port: number };
  /** Called again after each crash of the client's host. */
  readonly network: () => Network;
  readonly clock: Clock;
  /** Receives every incoming frame. */
  readonly heard: (frame: Uint8Array) => void;
  /** Reports a protocol violation by the node. */
  readonly broken: (what: string) => void;
}

interface Waiting {
  readonly request: Request;
  readonly timer: TimerHandle;
  readonly done: Heard;
  sent: boolean;
}

const CONNECT_MS_MAX = 3_000;
const LOST: Outcome = { type: 'lost' };
const UNSENT: Outcome = { type: 'unsent' };

const measureResponse = (head: Uint8Array) => measure(head, RESPONSE_BYTES_MAX);

export class SimulatedClient {
  /** Changes on every connect and disconnect, so that events from earlier connections are ignored. */
  connection = 0;
  readonly #options: ClientOptions;
  readonly #waiting = new Map<number, Waiting>();
  #network: Network;
  #state: 'down' | 'connecting' | 'greeting' | 'up' = 'down';
  #socket: Socket | null = null;
  #correlation = 0;
  #assembler = new FrameAssembler(measureResponse);

  constructor(options: ClientOptions) {
    this.#options = options;
    this.#network = options.network();
  }

  /** Calls `done` asynchronously. A timeout completes the call as lost and leaves the connection open. */
  call(request: Request, timeoutMs: number, done: Heard): void {
    this.#correlation += 1;
    const correlation = this.#correlation;
    const timer = this.#options.clock.after(timeoutMs, () => this.#complete(correlation));
    this.#waiting.set(correlation, { request, timer, done, sent: false });
    if (this.#state === 'down') this.#connect();
    else if (this.#state === 'up') this.#send(correlation);
  }

  /** Sends a request that has no response. Returns false if not connected. */
  tell(request: Request): boolean {
    if (this.#state !== 'up') return false;
    this.#correlation += 1;
    this.#write(encodeRequest(fieldsCodec, this.#correlation, request));
    return true;
  }

  /** Disconnects. With `silent`, the node is not notified, as in a host crash. */
  leave(silent: boolean): void {
    if (silent) this.#network = this.#options.network();
    else this.#socket?.destroy();
    this.#ended();
  }

  #connect(): void {
    this.#state = 'connecting';
    this.connection += 1;
    const connection = this.connection;
    const current = (): boolean => connection === this.connection;
    const handlers = {
      data: (chunk: Uint8Array) => {
        if (current()) this.#data(chunk);
      },
      closed: () => {
        if (current()) this.#ended();
      },
    };
    this.#options.clock.after(CONNECT_MS_MAX, () => {
      if (current() && this.#state !== 'up') this.leave(false);
    });
    const { host, port } = this.#options.address();
    this.#network.connect(host, port, handlers, (error, socket) => {
      if (!current()) socket?.destroy();
      else if (socket === undefined || error !== null) this.#ended();
      else this.#sendHello(socket);
    });
  }

  #sendHello(socket: Socket): void {
    this.#socket = socket;
    this.#state = 'greeting';
    this.#assembler = new FrameAssembler(measureResponse);
    this.#write(encodeHello(fieldsCodec, 0, { versions: [1], client: this.#options.name, features: [] }));
  }

  /** Fails all pending calls. The next call reconnects. */
  #ended(): void {
    this.connection += 1;
    this.#state = 'down';
    this.#socket = null;
    for (const correlation of [...this.#waiting.keys()]) this.#complete(correlation);
  }

  /** Completes a call as lost or unsent. */
  #complete(correlation: number): void {
    const waiting = this.#waiting.get(correlation);
    if (waiting === undefined) return;
    this.#waiting.delete(correlation);
    waiting.timer.cancel();
    this.#options.clock.soon(() => waiting.done(waiting.sent ? LOST : UNSENT));
  }

  #send(correlation: number): void {
    const waiting = this.#waiting.get(correlation) as Waiting;
    waiting.sent = true;
    this.#write(encodeRequest(fieldsCodec, correlation, waiting.request));
  }

  #write(views: readonly Uint8Array[]): void {
    // Copy, because the codec reuses its buffer before the socket has sent it.
    this.#socket?.write(
      views.map((view) => view.slice()),
      () => {},
    );
  }

  #data(chunk: Uint8Array): void {
    // The replies are views of the frames, so these must not share the sender's memory.
    const frames = this.#assembler.push(Buffer.from(chunk));
    if (!frames.ok) this.#options.broken(`${this.#options.name}: ${frames.fault.message}`);
    else for (const frame of frames.value) if (this.#state !== 'down') this.#frame(frame);
  }

  #frame(bytes: Uint8Array): void {
    this.#options.heard(bytes);
    const frame = openFrame(bytes);
    const response = frame.ok ? decodeResponse(fieldsCodec, frame.value) : frame;
    if (!frame.ok || !response.ok) {
      this.#options.broken(`${this.#options.name}: a frame that cannot be read`);
      return;
    }
    if (response.value.type === 'hello') {
      this.#state = 'up';
      for (const [correlation, { sent }] of this.#waiting) if (!sent) this.#send(correlation);
      return;
    }
    const waiting = this.#waiting.get(frame.value.correlation);
    if (waiting === undefined) return;
    this.#waiting.delete(frame.value.correlation);
    waiting.timer.cancel();
    waiting.done({ type: 'reply', reply: response.value.reply });
  }
}
