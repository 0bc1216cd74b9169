/**
 * Ports: the interfaces to the clock, disk, network and other system services. Each has a real and a simulated
 * implementation, and test/unit/conformance runs one suite against both. Operations complete through callbacks, which the
 * kernel turns into messages. A callback is never invoked synchronously.
 */

import type { BrokerTime } from './broker-time.ts';

/** Times in milliseconds. */
export interface Clock {
  /** The machine's wall clock, in Unix ms. It may be wrong, and may step. Actors use {@link Ports.time}. */
  now(): number;
  /** Monotonic time, possibly fractional. Only differences are meaningful. */
  monotonic(): number;
  /** Calls `run` once, after at least `ms`. */
  after(ms: number, run: () => void): TimerHandle;
  /** Calls `run` after pending I/O events, like setImmediate. */
  soon(run: () => void): void;
  /** How long this thread has worked instead of waiting for an event. A simulated thread takes no time. */
  busyMs?(): number;
}
export interface TimerHandle {
  cancel(): void;
}

export interface Random {
  /** Uniform in [0, 1). */
  next(): number;
  /** Uniform integer in [0, bound). */
  below(bound: number): number;
  /** `length` unpredictable bytes (predictable under simulation), for ids. */
  bytes(length: number): Uint8Array;
}

// ---- disk

/** A failed operation, classified by errno. `SHORT` is a read past the end of the file or an incomplete write. */
export type DiskError = {
  readonly code: 'EIO' | 'ENOSPC' | 'ENOENT' | 'EEXIST' | 'EMFILE' | 'EACCES' | 'EINVAL' | 'SHORT' | 'OTHER';
  readonly message: string;
};
export type Done = (error: DiskError | null) => void;
export type DoneWith<T> = (error: DiskError | null, value?: T) => void;

export interface DiskFile {
  readonly path: string;
  /** True if the file uses O_DIRECT, which requires whole blocks and page-aligned memory. */
  readonly direct: boolean;
  /** True if each completed write through this handle survives a power loss without a sync. */
  readonly durable: boolean;
  /** Increases with every open. Unlike a file descriptor, it is never reused. */
  readonly incarnation: number;
}
export interface OpenOptions {
  /** `read`: must exist. `write`: read and write, created when missing. `exclusive`: must not exist. */
  readonly mode: 'read' | 'write' | 'exclusive';
  /** Ask for O_DIRECT; falls back to buffered where it is refused. */
  readonly direct?: boolean;
  /** Ask for {@link DiskFile.durable}: one call instead of a write and a sync. */
  readonly durable?: boolean;
}
export interface DiskEntry {
  readonly name: string;
  readonly kind: 'file' | 'directory';
}
export interface DiskSpace {
  readonly freeBytes: number;
  readonly totalBytes: number;
}
/**
 * Paths are relative to the data directory (`.`) and use `/`. A path that escapes it fails with EACCES. `close` waits
 * for the file's pending operations; using a closed file throws.
 */
export interface Disk {
  open(path: string, options: OpenOptions, done: DoneWith<DiskFile>): void;
  close(file: DiskFile, done: Done): void;
  /** Writes `views` contiguously at `position`. They must not change until the write completes. */
  write(file: DiskFile, views: readonly Uint8Array[], position: number, done: Done): void;
  /**
   * Reads at `position` and reports the byte count. It is only short at end of file; the rest of `into` is then
   * undefined.
   */
  read(file: DiskFile, into: Uint8Array, position: number, done: DoneWith<number>): void;
  /** fdatasync: makes the writes that completed before this call durable. A new file also needs `syncFolder`. */
  sync(file: DiskFile, done: Done): void;
  size(file: DiskFile, done: DoneWith<number>): void;
  truncate(file: DiskFile, length: number, done: Done): void;
  /** Creates a directory and any missing parents. */
  makeFolder(path: string, done: Done): void;
  /** Makes creations, renames and removals in a directory durable. A new directory also needs its parent synced. */
  syncFolder(path: string, done: Done): void;
  /** Renames atomically, replacing any existing target. */
  rename(from: string, to: string, done: Done): void;
  /** Removes a file or a directory tree. Succeeds if the path does not exist. */
  remove(path: string, done: Done): void;
  list(path: string, done: DoneWith<readonly DiskEntry[]>): void;
  /** Reads a whole file. Meant for small files. */
  readAll(path: string, done: DoneWith<Uint8Array>): void;
  /** Replaces a small file atomically and durably: a crash leaves either the old or the new contents. */
  replace(path: string, bytes: Uint8Array, done: Done): void;
  space(done: DoneWith<DiskSpace>): void;
}

// ---- network

export interface Socket {
  /** The peer's `address:port`. */
  readonly remote: string;
  /** The local `address:port`. */
  readonly local: string;
  /** True over TLS, WSS and QUIC. */
  readonly encrypted?: boolean;
  /** Common name of the peer's verified certificate. */
  readonly certificate?: string | undefined;
  /** The listener's proxy terminates TLS, so the rules of a port with TLS apply even to a connection without it. */
  readonly expectsTls?: boolean;
  /** A count of bytes that grows during a write to a slow peer, where that is known. */
  readonly sentBytes?: number | undefined;
  /** Writes the views in order. They must not change until `done`, when the OS has accepted the bytes. */
  write(views: readonly Uint8Array[], done: Done): void;
  /**
   * Writes as much as the OS accepts at once, and returns that number of bytes. The caller passes the rest to `write`,
   * which also reports any error. This is much cheaper than `write` for small responses.
   */
  tryWrite?(views: readonly Uint8Array[]): number;
  /** Stops reading, to apply back-pressure. */
  pause(): void;
  resume(): void;
  /**
   * Flushes pending writes and closes, discarding further input. Use `destroy` if the peer is not reading.
   * @param isPeerDone the peer has promised to send nothing more, so the socket need not wait for the peer to close.
   */
  end(isPeerDone?: boolean): void;
  /** Closes at once. */
  destroy(): void;
}
export interface SocketHandlers {
  /** `chunk` is only valid during the call. */
  data(chunk: Uint8Array): void;
  /** The transport is receiving a message that it will deliver whole. */
  progressed?(): void;
  /** Called exactly once, as the last event. */
  closed(reason: string): void;
}
/** Paths of PEM files. `ca` is empty if clients are not asked for certificates. */
export interface TlsFiles {
  readonly cert: string;
  readonly key: string;
  readonly ca: string;
}

/** PEM text. Without `ca`, the system's authorities are trusted. The server's certificate must name the host. */
export interface ClientTls {
  readonly ca?: string;
  readonly cert?: string;
  readonly key?: string;
}

export interface ProxyOptions {
  /** The addresses and CIDR ranges of the trusted proxies. The other options apply only to their connections. */
  readonly addresses: readonly string[];
  /** Those addresses have no clients of their own, so each of their connections must name its client. */
  readonly required: boolean;
  /** Connections begin with a PROXY header. */
  readonly proxyProtocol: boolean;
  /** The name of a verified client certificate in a PROXY header counts. */
  readonly certificates: boolean;
  /** The forwarding headers that the proxies set in HTTP requests, in lower case. */
  readonly httpHeaders: readonly string[];
  /** Every client has reached the proxies over TLS. */
  readonly terminatesTls: boolean;
}

export interface WebSocketOptions {
  /** Subprotocols, most preferred first. */
  readonly protocols: readonly string[];
  /** Origins of the web pages that may connect, besides local ones; `*` allows all. */
  readonly origins: readonly string[];
  readonly messageBytesMax: number;
}

/** Every transport yields the same byte stream, so the simulated network ignores the choice. */
export interface ListenOptions {
  readonly host: string;
  /** 0 picks a free port. */
  readonly port: number;
  /** Several shards listen on the same port and the operating system spreads the connections. */
  readonly shared: boolean;
  readonly tls?: TlsFiles | undefined;
  /** Also accepts plain text. Without `tls`, a TLS client gets a certificate that the node has made up. */
  readonly detectsTls?: boolean;
  readonly proxy?: ProxyOptions | undefined;
  readonly websocket?: WebSocketOptions;
  readonly grpc?: GrpcOptions;
  /** Listens on UDP with these ALPN ids. Needs `tls`, and cannot be shared. */
  readonly quic?: { readonly protocols: readonly string[] };
}
/** The sockets of such a listener carry the frames of src/model/call-frames.ts. */
export interface GrpcOptions {
  readonly service: string;
  readonly methods: readonly string[];
  readonly messageBytesMax: number;
}
export interface Listening {
  readonly host: string;
  readonly port: number;
  /** Stops accepting connections. Existing connections stay open. */
  close(done: () => void): void;
}
export interface Network {
  listen(
    options: ListenOptions,
    accept: (socket: Socket) => SocketHandlers,
    done: (error: string | null, listening?: Listening) => void,
  ): void;
  connect(
    host: string,
    port: number,
    handlers: SocketHandlers,
    done: (error: string | null, socket?: Socket) => void,
    tls?: ClientTls,
  ): void;
}

/**
 * Runs named CPU-heavy functions in worker threads. Arguments and results must be structured-cloneable. The argument is
 * cloned only when a thread is free, so it must not change until `done`. Shared memory is not copied.
 */
export interface Pool {
  run(functionName: string, argument: unknown, done: (error: string | null, result?: unknown) => void): void;
}

export interface Logger {
  debug(fields: Readonly<Record<string, unknown>>, message: string): void;
  info(fields: Readonly<Record<string, unknown>>, message: string): void;
  warn(fields: Readonly<Record<string, unknown>>, message: string): void;
  error(fields: Readonly<Record<string, unknown>>, message: string): void;
}

/**
 * The lists of counter definitions. A module adds the type of its list here with `declare module`, so the compiler
 * checks counter names although the runtime does not import them.
 */
// biome-ignore lint/suspicious/noEmptyInterface: filled by declaration merging
export interface CounterLists {}
type DefinedCounter = CounterLists[keyof CounterLists][number];
/** The name of a counter or a gauge. */
export type CounterName = DefinedCounter['name'];
export type GaugeName = Extract<DefinedCounter, { kind: 'gauge' }>['name'];

/** Counters and gauges by name, for metrics. Names are static; a counter lives in shared memory. */
export interface Counters {
  add(name: CounterName, by: number): void;
  set(name: GaugeName, value: number): void;
}

/** The ports of one shard. */
export interface Ports {
  readonly clock: Clock;
  /** Without it, the broker's time is that of `clock`. */
  readonly time?: BrokerTime;
  readonly random: Random;
  readonly disk: Disk;
  readonly network: Network;
  readonly pool: Pool;
  readonly logger: Logger;
  readonly counters: Counters;
  /** Whether the kernel calls `Actor.checkInvariants`. */
  readonly checksInvariants?: boolean;
}
