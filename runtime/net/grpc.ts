/** Serves gRPC on accepted sockets, and turns each connection into a stream of call frames (src/model/call-frames.ts). */
import type { Http2Server } from 'node:http2';
import type { Socket } from 'node:net';
import { Duplex } from 'node:stream';
import { Server, ServerCredentials, type ServerDuplexStream } from '@grpc/grpc-js';
import { CALL_EVENT, CALL_HEADER_BYTES, decodeCallFrame, encodeCallFrame } from '../../src/model/call-frames.ts';
import { FRAME_MS_MAX, KIB, MIB, PROGRESS_BYTES_MIN } from '../../src/model/limits.ts';
import type { GrpcOptions } from '../ports.ts';
import { sentBytesOf } from './send-progress.ts';

type Call = ServerDuplexStream<Buffer, Buffer>;

/** Concurrent calls per connection. HTTP/2 makes the client queue further ones. */
const CALLS_MAX = 512;
/** The actor's writes stall while the client leaves this much unread. */
const UNSENT_BYTES_MAX = 8 * MIB;
/** Limits the input of unfinished messages, which the library buffers for each call. */
const UNPARSED_BYTES_MAX = 64 * MIB;
/** More input than this without a complete message is not HTTP/2 control traffic, and starts the frame timeout. */
const UNTIMED_BYTES_MAX = 256 * KIB;
const CHECK_MS = 250;
/** Less output may be only the control traffic of HTTP/2, which goes on while the client reads no response. */
const SENT_STEP_BYTES = 16 * KIB;
/** Allowance for the HTTP/2 headers and control frames that accompany a message. */
const FRAMING_BYTES = 4_096;
const NO_BYTES = Buffer.alloc(0);

class CallStream extends Duplex {
  /** The socket below TLS. */
  tcp: Socket | undefined;
  /** Grows while the client reads, also within one long response. */
  sentBytes = 0;
  readonly #socket: Socket;
  readonly #calls = new Map<number, { readonly call: Call; unsent: number }>();
  readonly #paused = new Set<Call>();
  readonly #timer: NodeJS.Timeout;
  #lastCall = 0;
  #output: Buffer = NO_BYTES;
  #unsent = 0;
  #parsed = 0;
  /** The socket's input count at the last complete message. */
  #readAtMessage = 0;
  /** Since when a large message has been incomplete and not advanced, in monotonic ms. */
  #incompleteSince = performance.now();
  #readAtProgress = 0;
  #sentAtProgress = 0;
  #stalled: (() => void) | null = null;

  constructor(socket: Socket) {
    super({ allowHalfOpen: false });
    this.#socket = socket;
    this.#timer = setInterval(() => {
      this.#parsed = Math.min(this.#parsed, socket.bytesRead);
      const now = performance.now();
      const hasAdvanced = socket.bytesRead - this.#readAtProgress >= PROGRESS_BYTES_MIN;
      if (hasAdvanced) this.#readAtProgress = socket.bytesRead;
      if (this.#hasSent() || (hasAdvanced && this.#calls.size > 0)) this.emit('progress');
      if (hasAdvanced || this.#paused.size > 0 || socket.bytesRead - this.#readAtMessage <= UNTIMED_BYTES_MAX)
        this.#incompleteSince = now;
      if (socket.bytesRead - this.#parsed > UNPARSED_BYTES_MAX || now - this.#incompleteSince > FRAME_MS_MAX)
        this.destroy();
    }, CHECK_MS).unref();
  }

  #hasSent(): boolean {
    const bytes = this.#unsent > 0 ? (sentBytesOf(this.tcp ?? this.#socket) ?? 0) - this.#sentAtProgress : 0;
    if (bytes < SENT_STEP_BYTES) return false;
    this.#sentAtProgress += bytes;
    this.sentBytes += bytes;
    return true;
  }

  serve(method: string, call: Call): void {
    this.#lastCall = (this.#lastCall + 1) >>> 0;
    const number = this.#lastCall;
    const state = { call, unsent: 0 };
    const emit = (event: number, payload?: Uint8Array) => this.push(encodeCallFrame(number, event, payload));
    this.#calls.set(number, state);
    emit(CALL_EVENT.open, Buffer.from(JSON.stringify({ method, metadata: call.metadata.getMap() })));
    call.on('data', (message: Buffer) => {
      this.#parsed += message.length + FRAMING_BYTES;
      this.#readAtMessage = this.#socket.bytesRead;
      this.#incompleteSince = performance.now();
      if (!emit(CALL_EVENT.message, message)) this.#paused.add(call.pause());
    });
    call.on('end', () => emit(CALL_EVENT.end));
    call.on('close', () => {
      this.#paused.delete(call);
      this.#sent(state, state.unsent);
      if (this.#calls.delete(number)) emit(CALL_EVENT.cancel);
    });
  }

  override _read(): void {
    for (const call of this.#paused) call.resume();
    this.#paused.clear();
  }

  override _write(chunk: Buffer, _encoding: string, done: () => void): void {
    let bytes = Buffer.concat([this.#output, chunk]);
    while (bytes.length >= CALL_HEADER_BYTES && bytes.length >= bytes.readUInt32BE(0)) {
      const size = bytes.readUInt32BE(0);
      this.#forward(bytes.subarray(0, size));
      bytes = bytes.subarray(size);
    }
    // An empty view would keep the last response in memory.
    this.#output = bytes.length > 0 ? bytes : NO_BYTES;
    if (this.#unsent < UNSENT_BYTES_MAX) done();
    else {
      this.#stalled = done;
      this.#sentAtProgress = sentBytesOf(this.tcp ?? this.#socket) ?? 0;
    }
  }

  override _final(done: () => void): void {
    done();
    this.destroy();
  }

  override _destroy(error: Error | null, done: (error: Error | null) => void): void {
    clearInterval(this.#timer);
    this.#socket.destroy();
    done(error);
  }

  #forward(frame: Buffer): void {
    const { call, event, payload } = decodeCallFrame(frame);
    const state = this.#calls.get(call);
    if (state === undefined) return;
    if (event === CALL_EVENT.end) {
      this.#calls.delete(call);
      state.call.end();
      return;
    }
    state.unsent += payload.length;
    this.#unsent += payload.length;
    state.call.write(payload, () => this.#sent(state, Math.min(state.unsent, payload.length)));
  }

  #sent(state: { unsent: number }, bytes: number): void {
    state.unsent -= bytes;
    this.#unsent -= bytes;
    if (this.#unsent >= UNSENT_BYTES_MAX) return;
    const resume = this.#stalled;
    this.#stalled = null;
    resume?.();
  }
}

/**
 * grpc-js truncates a call's timeout to 32 bits, which turns the decades that Java clients allow for a stream into
 * "at once". It has no public hook before that. Clients cancel expired calls themselves, so the header is not needed.
 */
function ignoreTimeouts(server: Server): void {
  const create: ((...args: unknown[]) => Http2Server) | undefined = Reflect.get(server, 'createHttp2Server');
  Reflect.set(server, 'createHttp2Server', (...args: unknown[]) =>
    create?.apply(server, args).prependListener('stream', (_stream, headers) => delete headers['grpc-timeout']),
  );
}

/**
 * Every method is registered as a bidirectional stream, which on the wire includes the other three kinds.
 * @param finish returns the socket below TLS.
 */
export function grpcUpgrader(
  { service, methods, messageBytesMax }: GrpcOptions,
  finish: (socket: Socket, stream: Duplex) => Socket | undefined,
): (socket: Socket) => void {
  const unchanged = (bytes: Buffer): Buffer => bytes;
  return (socket) => {
    // The library does not tell a handler which socket a call came from, so each connection has its own server.
    const server = new Server({
      'grpc.max_receive_message_length': messageBytesMax,
      'grpc.max_concurrent_streams': CALLS_MAX,
      'grpc.enable_channelz': 0,
    });
    ignoreTimeouts(server);
    const stream = new CallStream(socket);
    for (const method of methods)
      server.register(
        `/${service}/${method}`,
        (call: Call) => stream.serve(method, call),
        unchanged,
        unchanged,
        'bidi',
      );
    socket.once('close', () => {
      stream.destroy();
      server.forceShutdown();
    });
    stream.tcp = finish(socket, stream);
    server.createConnectionInjector(ServerCredentials.createInsecure()).injectConnection(socket);
    socket.resume();
  };
}
