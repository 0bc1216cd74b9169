/** A low-overhead native connection for the load generator. All connections share one read buffer. */
import { connect, type Socket } from 'node:net';
import { msgpack } from '../../src/client/network/wire.ts';
import { decodeResponse, encodeHello, encodeRequest } from '../../src/protocols/native/codec.ts';
import { type Frame, HEADER_BYTES, openFrame, REFUSED_KIND } from '../../src/protocols/native/frame.ts';
import type { NativeCallName, ReplyOf, Request } from '../../src/requests/request.ts';

const READ_BYTES = 256 * 1024;
/** Correlation id for control requests. Load requests use lower ids. */
const ASK = 0x7fff_0000;
const memory = Buffer.alloc(READ_BYTES);

/** Receives the responses to load requests. */
export interface ResponseSink {
  /** `rawBytes` is the payload size, even if the payload was skipped. */
  answer(frame: Frame, rawBytes: number): void;
}

export class Link {
  readonly socket: Socket;
  taker: ResponseSink | null = null;
  /** Count payload bytes instead of buffering them. */
  skipsRaw = false;
  readonly #head = Buffer.alloc(HEADER_BYTES);
  #headFilled = 0;
  /** The partly received frame. */
  #frame = Buffer.alloc(64 * 1024);
  #filled = 0;
  #wanted = 0;
  #skipLeft = 0;
  #rawBytes = 0;
  #asked: ((frame: Frame) => void) | null = null;
  #closing = false;

  private constructor(socket: Socket) {
    this.socket = socket;
  }

  /** Connects and completes the hello handshake. */
  static async open(port: number): Promise<Link> {
    const { promise, resolve, reject } = Promise.withResolvers<void>();
    let link: Link | null = null;
    const callback = (count: number): boolean => {
      link?.take(memory.subarray(0, count));
      return true;
    };
    const socket = connect({ host: '127.0.0.1', port, noDelay: true, onread: { buffer: memory, callback } }, resolve);
    socket.on('error', reject);
    link = new Link(socket);
    socket.on('close', () => link?.lost());
    await promise;
    await link.#exchange(encodeHello(msgpack, ASK, { versions: [1], client: 'bench', features: [] }));
    return link;
  }

  /** Sends a control request while no load is running. Throws if it is rejected. */
  async ask<C extends NativeCallName>(request: Request & { readonly call: C }): Promise<ReplyOf<C>> {
    const frame = await this.#exchange(encodeRequest(msgpack, ASK, request));
    const answer = decodeResponse(msgpack, frame);
    if (!answer.ok) throw new Error(answer.fault.message);
    if (answer.value.type !== 'reply' || answer.value.reply.call === 'refused')
      throw new Error(`${request.call}: ${JSON.stringify(answer.value)}`);
    return answer.value.reply as ReplyOf<C>;
  }

  send(head: Uint8Array, body: Uint8Array): void {
    this.socket.cork();
    this.socket.write(head);
    this.socket.write(body);
    this.socket.uncork();
  }

  close(): void {
    this.#closing = true;
    this.socket.destroy();
  }

  #exchange(views: readonly Uint8Array[]): Promise<Frame> {
    const { promise, resolve, reject } = Promise.withResolvers<Frame>();
    const lost = (): void => reject(new Error('the connection was closed'));
    this.socket.once('close', lost);
    this.#asked = (frame) => {
      this.socket.off('close', lost);
      resolve(frame);
    };
    this.socket.cork();
    for (const view of views) this.socket.write(view);
    this.socket.uncork();
    return promise;
  }

  /** Losing a connection under load invalidates the run, so this crashes the generator. */
  lost(): void {
    if (this.taker !== null && !this.#closing) throw new Error('the connection was closed under load');
  }

  take(chunk: Buffer): void {
    let at = 0;
    while (at < chunk.length) {
      if (this.#skipLeft > 0) {
        const skipped = Math.min(this.#skipLeft, chunk.length - at);
        this.#skipLeft -= skipped;
        at += skipped;
        if (this.#skipLeft === 0) this.#whole();
      } else if (this.#wanted === 0) at += this.#takeHead(chunk, at);
      else {
        const length = Math.min(this.#wanted - this.#filled, chunk.length - at);
        chunk.copy(this.#frame, this.#filled, at, at + length);
        this.#filled += length;
        at += length;
        this.#advance();
      }
    }
  }

  #takeHead(chunk: Buffer, at: number): number {
    const length = Math.min(HEADER_BYTES - this.#headFilled, chunk.length - at);
    chunk.copy(this.#head, this.#headFilled, at, at + length);
    this.#headFilled += length;
    if (this.#headFilled < HEADER_BYTES) return length;
    const total = 4 + this.#head.readUInt32BE(0);
    const fields = this.#head.readUInt32BE(12);
    this.#rawBytes = total - HEADER_BYTES - fields;
    this.#wanted = this.skipsRaw ? HEADER_BYTES + fields : total;
    if (this.#frame.length < this.#wanted) this.#frame = Buffer.alloc(2 * this.#wanted);
    this.#head.copy(this.#frame);
    this.#filled = HEADER_BYTES;
    this.#advance();
    return length;
  }

  #advance(): void {
    if (this.#filled < this.#wanted) return;
    this.#skipLeft = this.skipsRaw ? this.#rawBytes : 0;
    if (this.#skipLeft === 0) this.#whole();
  }

  #whole(): void {
    const bytes = this.#frame.subarray(0, this.#wanted);
    const rawBytes = this.#rawBytes;
    this.#wanted = 0;
    this.#headFilled = 0;
    // Adjust the length field for the skipped payload.
    if (this.skipsRaw) bytes.writeUInt32BE(bytes.length - 4, 0);
    const frame = openFrame(bytes);
    if (!frame.ok) throw new Error(frame.fault.message);
    if (frame.value.correlation === ASK) this.#asked?.(copyOf(frame.value));
    else this.taker?.answer(frame.value, rawBytes);
  }
}

/** The frame's buffer is reused before the awaiting caller resumes. */
function copyOf(frame: Frame): Frame {
  return { ...frame, fields: frame.fields.slice(), raw: frame.raw.slice() };
}

const FAULT = Buffer.from('fault');
const OVERLOADED = Buffer.from('OVERLOADED');

export function isOverloaded({ fields }: Frame): boolean {
  return Buffer.from(fields.buffer, fields.byteOffset, fields.length).includes(OVERLOADED);
}

/** Throws if the response or any of its parts has a fault, so that only successes are counted. */
export function assertDone(frame: Frame): void {
  const fields = Buffer.from(frame.fields.buffer, frame.fields.byteOffset, frame.fields.length);
  if (frame.kind !== REFUSED_KIND && !fields.includes(FAULT)) return;
  throw new Error(`refused: ${JSON.stringify(msgpack.decode(frame.fields))}`);
}
