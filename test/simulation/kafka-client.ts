/**
 * A minimal Kafka client on simulated sockets, with one request at a time. It connects on demand. A timeout closes the
 * connection and leaves the outcome unknown.
 */
import type { Clock, Network, Socket, TimerHandle } from '../../runtime/ports.ts';
import type { Call } from '../../src/protocols/kafka/codec/call.ts';
import { Reader } from '../../src/protocols/kafka/codec/reader.ts';
import type { Members, ReadOf, WriteOf } from '../../src/protocols/kafka/codec/schema.ts';
import { requestFrame } from '../support/kafka/frames.ts';
import { HOST, KAFKA_PORT } from './address.ts';

const HEADER_BYTES = 8;

export interface KafkaClientOptions {
  /** Called for each connection, since the client's host may have crashed. */
  readonly network: () => Network;
  readonly clock: Clock;
  /** Receives every incoming frame. */
  readonly heard: (frame: Uint8Array) => void;
}

interface PendingRequest {
  readonly frame: Uint8Array;
  /** Receives null if the response was lost. */
  readonly answered: (frame: Uint8Array | null) => void;
  readonly timer: TimerHandle;
}

export class KafkaClient {
  readonly #options: KafkaClientOptions;
  #pending: PendingRequest | null = null;
  #socket: Socket | null = null;
  /** Incremented per connection, so that events from earlier connections are ignored. */
  #connection = 0;
  #received = new Uint8Array(0);
  #correlation = 0;

  constructor(options: KafkaClientOptions) {
    this.#options = options;
  }

  get connected(): boolean {
    return this.#socket !== null;
  }

  /** Calls `done` asynchronously, with null if the response was lost. */
  ask<Q extends Members, S extends Members>(
    call: Call<Q, S>,
    version: number,
    request: WriteOf<Q>,
    msMax: number,
    done: (response: ReadOf<S> | null) => void,
  ): void {
    if (this.#pending !== null) throw new Error('one call at a time');
    this.#correlation += 1;
    const answered = (frame: Uint8Array | null): void =>
      done(frame === null ? null : decodeResponse(call, version, frame));
    const timer = this.#options.clock.after(msMax, () => this.leave());
    const frame = requestFrame(call, version, request, { client: 'simulated', correlation: this.#correlation });
    this.#pending = { frame, answered, timer };
    if (this.#socket === null) this.#connect();
    else this.#socket.write([this.#pending.frame], () => {});
  }

  /** Closes the connection and fails the pending request. */
  leave(): void {
    const socket = this.#socket;
    this.#ended();
    socket?.destroy();
  }

  #connect(): void {
    this.#connection += 1;
    const connection = this.#connection;
    const current = (): boolean => connection === this.#connection;
    const handlers = {
      data: (chunk: Uint8Array) => {
        if (current()) this.#data(chunk);
      },
      closed: () => {
        if (current()) this.#ended();
      },
    };
    this.#options.network().connect(HOST, KAFKA_PORT, handlers, (error, socket) => {
      if (!current()) socket?.destroy();
      else if (socket === undefined || error !== null) this.#ended();
      else {
        this.#socket = socket;
        this.#received = new Uint8Array(0);
        if (this.#pending !== null) socket.write([this.#pending.frame], () => {});
      }
    });
  }

  #ended(): void {
    this.#connection += 1;
    this.#socket = null;
    this.#complete(null);
  }

  #complete(frame: Uint8Array | null): void {
    const asked = this.#pending;
    if (asked === null) return;
    this.#pending = null;
    asked.timer.cancel();
    this.#options.clock.soon(() => asked.answered(frame));
  }

  #data(chunk: Uint8Array): void {
    const joined = new Uint8Array(this.#received.length + chunk.length);
    joined.set(this.#received);
    joined.set(chunk, this.#received.length);
    this.#received = joined;
    if (joined.length < 4) return;
    const end = 4 + new DataView(joined.buffer).getInt32(0);
    if (joined.length < end) return;
    const frame = joined.slice(0, end);
    this.#received = joined.slice(end);
    this.#options.heard(frame);
    this.#complete(frame);
  }
}

export function decodeResponse<Q extends Members, S extends Members>(
  call: Call<Q, S>,
  version: number,
  frame: Uint8Array,
): ReadOf<S> {
  const reading = new Reader(frame, HEADER_BYTES);
  if (version >= call.flexible) reading.tagged([], {});
  const value = call.response.at(version).read(reading);
  if (reading.failed || reading.left > 0)
    throw new Error(`${call.name} ${version}: the response does not match the schema`);
  return value;
}
