/** Protocol-independent TCP framing for the reference servers. */
import { NodeNetwork } from '../../runtime/net/listener.ts';
import type { Socket, SocketHandlers } from '../../runtime/ports.ts';
import type { Result } from '../../src/model/faults.ts';
import { Assembler } from '../../src/protocols/frame-assembler.ts';

export interface Framing {
  readonly headBytes: number;
  /** Returns the length of the frame that starts with `head`. */
  measure(head: Uint8Array): Result<number>;
}

export interface Client {
  /** Handles a frame. Its buffer is reused after this returns. */
  take(frame: Uint8Array): void;
}

class Connection implements SocketHandlers {
  readonly #socket: Socket;
  readonly #assembler: Assembler<{ readonly bytes: Uint8Array; release(): void }>;
  #memory = new Uint8Array(0);
  readonly #held: Uint8Array[] = [];
  #writing = false;

  constructor(socket: Socket, { headBytes, measure }: Framing, connect: (send: Send) => Client) {
    this.#socket = socket;
    const client = connect((views) => this.#send(views));
    const allocate = (length: number): { readonly bytes: Uint8Array; release(): void } => {
      if (this.#memory.length < length) this.#memory = new Uint8Array(length);
      return { bytes: this.#memory.subarray(0, length), release: () => {} };
    };
    const take = (frame: Uint8Array): boolean => {
      client.take(frame);
      return true;
    };
    this.#assembler = new Assembler({ measure, allocate, allocateShort: allocate, take }, headBytes);
  }

  data(chunk: Uint8Array): void {
    this.#assembler.push(chunk);
  }

  closed(): void {
    this.#assembler.release();
  }

  /** Coalesces the responses that are queued during a write. */
  #send(views: readonly Uint8Array[]): void {
    this.#held.push(...views);
    if (!this.#writing) this.#write();
  }

  #write(): void {
    this.#writing = true;
    this.#socket.write(this.#held.splice(0), () => {
      this.#writing = false;
      if (this.#held.length > 0) this.#write();
    });
  }
}

export type Send = (views: readonly Uint8Array[]) => void;

export function serve(port: number, protocol: Framing, connect: (send: Send) => Client): void {
  const network = new NodeNetwork((reason) => {
    throw new Error(reason);
  });
  network.listen(
    { host: '127.0.0.1', port, shared: false },
    (socket) => new Connection(socket, protocol, connect),
    (error) => {
      if (error !== null) throw new Error(error);
      console.log('ceiling is listening');
    },
  );
}
