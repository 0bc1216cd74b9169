/** A raw native-protocol connection that can send arbitrary bytes and fields, and can stop reading. */
import { connect, type Socket } from 'node:net';
import { decode, encode } from '@msgpack/msgpack';
import type { FaultCode } from '../../../src/model/faults.ts';
import { calls } from '../../../src/protocols/native/calls.ts';
import { HEADER_BYTES, REFUSED_KIND } from '../../../src/protocols/native/frame.ts';
import { HELLO_KIND } from '../../../src/protocols/native/hello.ts';
import type { NativeCallName } from '../../../src/requests/request.ts';

export type Fields = Readonly<Record<string, unknown>>;
export interface RawResponse {
  readonly kind: number;
  readonly correlation: number;
  readonly fields: Fields;
  readonly raw: Uint8Array;
}

export const HELLO: Fields = { versions: [1], client: 'somebody', features: [] };

/** Builds a frame without validation. `fields` is either raw bytes or a value to encode. */
export function frame(kind: number, correlation: number, fields: unknown, raw: Uint8Array = new Uint8Array(0)): Buffer {
  const encoded = fields instanceof Uint8Array ? fields : encode(fields);
  const bytes = Buffer.alloc(HEADER_BYTES + encoded.length + raw.length);
  bytes.writeUInt32BE(bytes.length - 4, 0);
  bytes[4] = 1;
  bytes[5] = kind;
  bytes.writeUInt32BE(correlation, 8);
  bytes.writeUInt32BE(encoded.length, 12);
  bytes.set(encoded, HEADER_BYTES);
  bytes.set(raw, HEADER_BYTES + encoded.length);
  return bytes;
}

/** Returns the fault code of a response or of one of its parts, or '' if there is none. */
export function codeOf(response: RawResponse | Fields | undefined): FaultCode | '' {
  if (response === undefined) return '';
  const fields = 'kind' in response ? (response.kind === REFUSED_KIND ? response.fields : {}) : response.fault;
  return ((fields as Fields | undefined)?.code as FaultCode | undefined) ?? '';
}

export const partsOf = (response: RawResponse): readonly Fields[] => response.fields.parts as readonly Fields[];

export class RawClient {
  /** Open connections, tracked so that a failed test can close them. */
  static readonly #open = new Set<RawClient>();
  readonly socket: Socket;
  /** All responses, in order of arrival. */
  readonly responses: RawResponse[] = [];
  /** Resolves when the connection has ended, from either side. */
  readonly closed: Promise<void>;
  readonly #waiting = new Map<number, (response: RawResponse) => void>();
  #pieces: Buffer[] = [];
  #bytes = 0;
  #wanted = 4;
  #correlation = 0;
  #ended = false;

  constructor(port: number, localAddress = '127.0.0.1') {
    this.socket = connect({ port, host: '127.0.0.1', localAddress, noDelay: true });
    RawClient.#open.add(this);
    this.socket.on('data', (piece: Buffer) => this.#take(piece));
    // The node may reset the connection, which resolves `closed`.
    this.socket.on('error', () => this.socket.destroy());
    this.closed = new Promise((resolve) =>
      this.socket.on('close', () => {
        this.#ended = true;
        RawClient.#open.delete(this);
        resolve();
      }),
    );
  }

  /** Connects without sending hello. */
  static async silent(port: number, localAddress?: string): Promise<RawClient> {
    const client = new RawClient(port, localAddress);
    await new Promise<void>((resolve, reject) => {
      client.socket.once('connect', resolve);
      client.socket.once('close', () => reject(new Error('the connection failed')));
    });
    return client;
  }

  /** Connects and completes the hello handshake. */
  static async greeted(port: number, client = 'somebody'): Promise<RawClient> {
    const hostile = await RawClient.silent(port);
    const response = await hostile.requestKind(HELLO_KIND, { ...HELLO, client });
    if (response.kind === REFUSED_KIND) throw new Error(`hello was refused: ${String(response.fields.message)}`);
    return hostile;
  }

  static async closeAll(): Promise<void> {
    await Promise.all([...RawClient.#open].map((one) => one.close()));
  }

  get ended(): boolean {
    return this.#ended;
  }

  send(bytes: Uint8Array): void {
    if (!this.#ended) this.socket.write(bytes);
  }

  request(call: NativeCallName, fields: unknown, raw?: Uint8Array): Promise<RawResponse> {
    return this.requestKind(calls[call].kind, fields, raw);
  }

  /** Sends a frame and returns its response. Throws if the connection closes first. */
  requestKind(kind: number, fields: unknown, raw?: Uint8Array): Promise<RawResponse> {
    const correlation = ++this.#correlation;
    const response = new Promise<RawResponse>((resolve) => this.#waiting.set(correlation, resolve));
    this.send(frame(kind, correlation, fields, raw));
    const lost = this.closed.then(() => {
      throw new Error(`the connection closed without a response to call ${kind}`);
    });
    return Promise.race([response, lost]);
  }

  /** Sends a request without waiting for the response. */
  sendRequest(call: NativeCallName, fields: unknown, raw?: Uint8Array): void {
    this.send(frame(calls[call].kind, ++this.#correlation, fields, raw));
  }

  /** Waits for the connection to close and returns the fault code of the last response. */
  async finalErrorCode(): Promise<FaultCode | ''> {
    await this.closed;
    return codeOf(this.responses.at(-1));
  }

  close(): Promise<void> {
    this.socket.destroy();
    return this.closed;
  }

  #take(piece: Buffer): void {
    this.#pieces.push(piece);
    this.#bytes += piece.length;
    while (this.#bytes >= this.#wanted) {
      const all = this.#pieces.length === 1 ? (this.#pieces[0] as Buffer) : Buffer.concat(this.#pieces);
      this.#pieces = [all];
      this.#wanted = all.readUInt32BE(0) + 4;
      if (all.length < this.#wanted) return;
      this.#read(all.subarray(0, this.#wanted));
      this.#pieces = [all.subarray(this.#wanted)];
      this.#bytes = all.length - this.#wanted;
      this.#wanted = 4;
    }
  }

  #read(bytes: Buffer): void {
    const fieldsEnd = HEADER_BYTES + bytes.readUInt32BE(12);
    const response: RawResponse = {
      kind: bytes[5] ?? 0,
      correlation: bytes.readUInt32BE(8),
      fields: decode(bytes.subarray(HEADER_BYTES, fieldsEnd)) as Fields,
      raw: bytes.subarray(fieldsEnd),
    };
    this.responses.push(response);
    this.#waiting.get(response.correlation)?.(response);
    this.#waiting.delete(response.correlation);
  }
}
