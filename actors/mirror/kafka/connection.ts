/** A connection to one broker of the source, which speaks Kafka's protocol as a client. */
import type { ClientTls, Socket } from '../../../runtime/ports.ts';
import { readInt32 } from '../../../src/base/bytes.ts';
import { formatHostPort } from '../../../src/base/host-port.ts';
import { BATCH_BYTES_MAX, KIB, MIB } from '../../../src/model/limits.ts';
import { apiVersions } from '../../../src/protocols/kafka/calls/api-versions.ts';
import { MIRROR_CLIENT_ID } from '../../../src/protocols/kafka/calls/mirror-source.ts';
import type { AnyCall } from '../../../src/protocols/kafka/codec/call.ts';
import { Reader } from '../../../src/protocols/kafka/codec/reader.ts';
import type { Codec } from '../../../src/protocols/kafka/codec/types.ts';
import { Writer } from '../../../src/protocols/kafka/codec/writer.ts';
import { errors } from '../../../src/protocols/kafka/faults.ts';
import { IGNORE_RESULT, resume } from '../../messaging/continuation.ts';
import { type Task, wait } from '../../messaging/task.ts';
import { MirrorError, type MirrorHost, sourceError } from '../host.ts';

export interface Endpoint {
  readonly host: string;
  readonly port: number;
}

export type Sent<C extends AnyCall> = Parameters<ReturnType<C['request']['at']>['write']>[1];
export type Received<C extends AnyCall> = ReturnType<ReturnType<C['response']['at']>['read']>;

const CLIENT_ID = new TextEncoder().encode(MIRROR_CLIENT_ID);
const CONNECT_MS_MAX = 5_000;
/** A request fails when the broker has sent nothing for this long. */
const SILENCE_MS_MAX = 10_000;
const FRAME_BYTES_MAX = BATCH_BYTES_MAX + 16 * MIB;
/** Enough for the metadata of 100,000 partitions. */
const ELEMENTS_MAX = 1_000_000;
/** Large responses reuse their memory, which is allocated in these steps. */
const REUSED_BYTES_MIN = 64 * KIB;
const REUSED_BYTES_MAX = 8 * MIB;
const SPARES_MAX = 2;
const RETIRE_MS = 1_000;

export const errorName = (code: number): string =>
  Object.entries(errors).find(([, known]) => known === code)?.[0] ?? `error ${code}`;

export class KafkaConnection {
  readonly name: string;
  /** Why the connection has ended. */
  closed: string | null = null;
  /** On the monotonic clock. The broker closes a connection whose login has expired (KIP-368). */
  usableUntil = Number.POSITIVE_INFINITY;
  readonly #host: MirrorHost;
  readonly #socket: Socket;
  readonly #writer = new Writer();
  readonly #waiting: ((frame: Uint8Array | MirrorError) => void)[] = [];
  readonly #spares: ArrayBufferLike[] = [];
  readonly #length = new Uint8Array(4);
  #frame: Uint8Array = this.#length;
  #filled = 0;
  #versions = new Map<number, { readonly minVersion: number; readonly maxVersion: number }>();
  #correlation = 0;
  #heardAt = 0;
  #isTimed = false;

  static *open(host: MirrorHost, to: Endpoint, tls: ClientTls | undefined): Task<KafkaConnection> {
    const name = formatHostPort(to.host, to.port);
    const socket = yield* wait<Socket | string>((done) => {
      let isSettled = false;
      const settle = (outcome: Socket | string): void => {
        if (!isSettled) {
          isSettled = true;
          done(outcome);
        } else if (typeof outcome !== 'string') outcome.destroy();
      };
      host.client.after(CONNECT_MS_MAX, () => settle('timed out'));
      host.context.network.connect({ ...to, tls }, (error, opened) => resume(() => settle(opened ?? String(error))));
    });
    if (typeof socket === 'string') throw sourceError(`cannot connect to ${name}${tls ? ' with TLS' : ''}: ${socket}`);
    const connection = new KafkaConnection(host, socket, name);
    const { apiKeys } = yield* connection.#exchange(apiVersions, 0, {});
    connection.#versions = new Map(apiKeys.map((range) => [range.apiKey, range]));
    return connection;
  }

  private constructor(host: MirrorHost, socket: Socket, name: string) {
    this.name = name;
    this.#host = host;
    this.#socket = socket;
    const { network } = host.context;
    network.attach(socket, {
      data: (chunk) => this.#read(chunk),
      closed: (reason) => void network.deliver(resume(() => this.close(`closed the connection (${reason})`))),
    });
  }

  get isIdle(): boolean {
    return this.#waiting.length === 0;
  }

  supports(call: AnyCall): boolean {
    return this.#versions.has(call.key);
  }

  /** The highest version that both sides have, within the given range. */
  versionOf(call: AnyCall, least = call.versions[0], most = call.versions[1]): number {
    const { minVersion = 0, maxVersion = -1 } = this.#versions.get(call.key) ?? {};
    const version = Math.min(most, maxVersion);
    if (version >= Math.max(least, minVersion)) return version;
    throw sourceError(`${this.name} does not support ${call.name} in versions ${least} to ${most}`);
  }

  /** Byte fields of the response are views of its frame. */
  call<C extends AnyCall>(call: C, request: Sent<C>, least?: number, most?: number): Task<Received<C>> {
    return this.#exchange(call, this.versionOf(call, least, most), request);
  }

  /** Hands back the frame that a response's bytes lie in. Nothing may read that response afterwards. */
  recycle({ buffer }: Uint8Array): void {
    const fits = buffer.byteLength >= REUSED_BYTES_MIN && buffer.byteLength <= REUSED_BYTES_MAX;
    if (fits && this.#spares.length < SPARES_MAX) this.#spares.push(buffer);
  }

  /** Closes the connection once its requests are answered. */
  retire(): void {
    this.#host.client.after(RETIRE_MS, () => (this.isIdle ? this.close() : this.retire()));
  }

  close(reason = 'was disconnected'): void {
    if (this.closed !== null) return;
    const advice = this.#correlation <= 2 ? '; it may not be a Kafka listener, or may need TLS or a login' : '';
    this.closed = `${this.name} ${reason}${advice}`;
    this.#socket.destroy();
    for (const settle of this.#waiting.splice(0)) settle(sourceError(this.closed));
  }

  *#exchange<C extends AnyCall>(call: C, version: number, request: Sent<C>): Task<Received<C>> {
    if (this.closed !== null) throw sourceError(this.closed);
    const correlation = ++this.#correlation | 0;
    const isFlexible = version >= call.flexible;
    const writer = this.#writer;
    writer.begin();
    writer.int16(call.key);
    writer.int16(version);
    writer.int32(correlation);
    writer.int16(CLIENT_ID.length);
    writer.bytes(CLIENT_ID);
    if (isFlexible) writer.varint(0);
    (call.request.at(version) as Codec<unknown, Sent<C>>).write(writer, request);
    this.#host.context.network.write(this.#socket, writer.finish(), IGNORE_RESULT);
    if (this.#waiting.length === 0) this.#heardAt = this.#host.context.monotonic();
    this.#checkSilenceLater();
    const frame = yield* wait<Uint8Array | MirrorError>((done) => this.#waiting.push(done));
    if (frame instanceof MirrorError) throw frame;
    const reader = new Reader(frame, 4, ELEMENTS_MAX);
    if (isFlexible) reader.skipTagged();
    const response = call.response.at(version).read(reader) as Received<C>;
    if (!reader.failed && readInt32(frame, 0) === correlation) return response;
    this.close(`sent a malformed ${call.name} response`);
    throw sourceError(String(this.closed));
  }

  #checkSilenceLater(): void {
    if (this.#isTimed) return;
    this.#isTimed = true;
    this.#host.client.after(SILENCE_MS_MAX / 10, () => {
      this.#isTimed = false;
      if (this.#waiting.length === 0) return;
      const limit = this.#correlation === 1 ? CONNECT_MS_MAX : SILENCE_MS_MAX;
      if (this.#host.context.monotonic() - this.#heardAt < limit) this.#checkSilenceLater();
      else this.close('did not respond in time');
    });
  }

  /** Runs in the socket's callback. */
  #read(chunk: Uint8Array): void {
    const { context } = this.#host;
    this.#heardAt = context.monotonic();
    for (let at = 0; at < chunk.length; ) {
      const frame = this.#frame;
      const count = Math.min(frame.length - this.#filled, chunk.length - at);
      frame.set(chunk.subarray(at, at + count), this.#filled);
      at += count;
      this.#filled += count;
      if (this.#filled < frame.length) return;
      this.#filled = 0;
      const next = frame === this.#length ? this.#allocate(readInt32(frame, 0)) : this.#length;
      if (next === null) {
        this.#socket.pause();
        context.network.deliver(resume(() => this.close('sent something that is no Kafka response')));
        return;
      }
      this.#frame = next;
      if (frame !== this.#length) context.network.deliver(resume(() => this.#waiting.shift()?.(frame)));
    }
  }

  #allocate(length: number): Uint8Array | null {
    if (length < 4 || length > FRAME_BYTES_MAX || this.#waiting.length === 0) return null;
    if (length < REUSED_BYTES_MIN || length > REUSED_BYTES_MAX) return new Uint8Array(length);
    const spare = this.#spares.pop();
    const fits = spare !== undefined && spare.byteLength >= length;
    return new Uint8Array(
      fits ? spare : new ArrayBuffer(Math.min(REUSED_BYTES_MAX, length + (length >> 2))),
      0,
      length,
    );
  }
}
