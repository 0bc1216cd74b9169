/**
 * A raw Kafka connection that can send any API version, arbitrary bytes and pipelined requests. It uses the broker's
 * codec, which is tested separately in test/unit/protocols/kafka.
 */

import { connect as connectTcp, type Socket } from 'node:net';
import { type ConnectionOptions, connect as connectTls } from 'node:tls';
import type { Call } from '../../../src/protocols/kafka/codec/call.ts';
import { API_VERSIONS_KEY } from '../../../src/protocols/kafka/codec/frame.ts';
import { Reader } from '../../../src/protocols/kafka/codec/reader.ts';
import type { Members, ReadOf, WriteOf } from '../../../src/protocols/kafka/codec/schema.ts';
import { requestFrame } from './frames.ts';

const ANSWER_MS_MAX = 100_000;

export class Wire {
  readonly #socket: Socket;
  readonly #asked: ((frame: Uint8Array | null) => void)[] = [];
  /** Responses that the test has not read yet. */
  readonly #frames: Uint8Array[] = [];
  #over = false;
  #bytes: Buffer = Buffer.alloc(0);
  #correlation = 0;
  /** Correlation ids of the responses, in order of arrival. */
  readonly correlationIds: number[] = [];
  readonly closed: Promise<void>;

  private constructor(socket: Socket) {
    this.#socket = socket;
    socket.on('data', (chunk: Buffer) => this.#data(chunk));
    socket.on('error', () => socket.destroy());
    this.closed = new Promise((resolve) =>
      socket.once('close', () => {
        this.#over = true;
        for (const answer of this.#asked.splice(0)) answer(null);
        resolve();
      }),
    );
  }

  static async connect(port: number, host = '127.0.0.1', tls?: ConnectionOptions): Promise<Wire> {
    const socket = tls ? connectTls({ port, host, ...tls }) : connectTcp({ port, host, noDelay: true });
    await new Promise<void>((resolve, reject) => {
      socket.once('connect', resolve);
      socket.once('error', reject);
    });
    return new Wire(socket);
  }

  end(): void {
    this.#socket.destroy();
  }

  /** Stops reading from the socket. */
  stopReading(): void {
    this.#socket.pause();
  }

  send(bytes: Uint8Array): void {
    this.#socket.write(bytes);
  }

  /** Encodes a request with the next correlation id. */
  frame<Q extends Members>(
    call: Pick<Call<Q>, 'key' | 'flexible' | 'request'>,
    version: number,
    request: WriteOf<Q>,
  ): Uint8Array {
    return requestFrame(call, version, request, { client: 'wire', correlation: ++this.#correlation });
  }

  /** @returns the response, or null if the connection closed. */
  async request<Q extends Members, S extends Members>(
    call: Call<Q, S>,
    version: number,
    request: WriteOf<Q>,
  ): Promise<ReadOf<S> | null> {
    this.send(this.frame(call, version, request));
    const answer = await this.nextResponse();
    if (answer === null) return null;
    const reading = new Reader(answer, 8);
    if (version >= call.flexible && call.key !== API_VERSIONS_KEY) reading.tagged([], {});
    const value = call.response.at(version).read(reading);
    if (reading.failed || reading.left > 0)
      throw new Error(`${call.name} ${version}: the response does not match the schema`);
    return value;
  }

  /** Returns the next response frame with its length prefix, or null if the connection closed. */
  nextResponse(): Promise<Uint8Array | null> {
    const frame = this.#frames.shift();
    if (frame !== undefined || this.#over) return Promise.resolve(frame ?? null);
    return new Promise((resolve, reject) => {
      const late = setTimeout(() => reject(new Error('timed out waiting for a response')), ANSWER_MS_MAX);
      this.#asked.push((answer) => {
        clearTimeout(late);
        resolve(answer);
      });
    });
  }

  #data(chunk: Buffer): void {
    this.#bytes = Buffer.concat([this.#bytes, chunk]);
    while (this.#bytes.length >= 4 && this.#bytes.length >= 4 + this.#bytes.readInt32BE(0)) {
      const end = 4 + this.#bytes.readInt32BE(0);
      const frame = Uint8Array.from(this.#bytes.subarray(0, end));
      this.#bytes = this.#bytes.subarray(end);
      this.correlationIds.push(Buffer.from(frame.buffer).readInt32BE(4));
      const asked = this.#asked.shift();
      if (asked === undefined) this.#frames.push(frame);
      else asked(frame);
    }
  }
}
