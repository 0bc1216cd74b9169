/**
 * The client's interfaces to the network, time and randomness. `connect` accepts replacements, so the same client runs
 * over TCP, in the simulator and in tests.
 */

/** The address of a node's native protocol listener. */
export interface ServerAddress {
  readonly host: string;
  readonly port: number;
  /** Default: `tcp`, or `tls` with the option of that name. */
  readonly scheme?: 'tcp' | 'tls' | 'ws' | 'wss' | 'quic';
  /** Only with `ws` and `wss`: the URL's path and query, such as `/broker`. Default: `/`. */
  readonly path?: string;
}

/** PEM contents, as in node:tls. */
export interface TlsOptions {
  /** Authorities to trust instead of the system's. */
  readonly ca?: string | Buffer | (string | Buffer)[];
  /** A client certificate, whose common name is the user. Not used over QUIC. */
  readonly cert?: string | Buffer;
  /** The private key of `cert`. */
  readonly key?: string | Buffer;
  /** The name that the node's certificate must have; default: the host. */
  readonly servername?: string;
  /** False accepts any certificate, including that of an impostor. */
  readonly rejectUnauthorized?: boolean;
}

/** Socket event callbacks. `closed` is called exactly once, and last. */
export interface SocketHandlers {
  /** The server has responded, but the transport's own handshake is not complete. Restarts the timeout. */
  reached?(): void;
  opened(): void;
  /** The receiver takes ownership of `chunk`. */
  data(chunk: Uint8Array): void;
  /** The write buffer is empty, so writing may resume. */
  drained(): void;
  closed(error?: Error): void;
}

/** A bidirectional byte stream. */
export interface Socket {
  /** Always accepts the chunks. Returns false if the caller should wait for `drained` before writing more. */
  write(chunks: readonly Uint8Array[]): boolean;
  /** Closes the socket immediately, which triggers `closed`. Idempotent. */
  close(): void;
}

export interface Transport {
  open(server: ServerAddress, handlers: SocketHandlers): Socket;
}

/** All times are in milliseconds. */
export interface Clock {
  /** Wall-clock time since the Unix epoch, as an integer. It can jump. */
  now(): number;
  /** Time since an arbitrary origin. It never decreases. */
  monotonicMs(): number;
  /** Calls `run` once after `ms`. Returns a function that cancels the timer. */
  after(ms: number, run: () => void): () => void;
  /** Calls `run` after pending I/O events, like `setImmediate`. */
  soon(run: () => void): void;
}

export interface Random {
  /** Returns a number in [0, 1). */
  next(): number;
  /** Returns a version 4 UUID. */
  uuid(): string;
}

export interface World {
  readonly transport: Transport;
  readonly clock: Clock;
  readonly random: Random;
}
