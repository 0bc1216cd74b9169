/**
 * Adapts a node:net socket to the network port. A write completes when the OS has the bytes; callers limit their
 * pending writes. All sockets of a thread share one read buffer, because Node's default of a new buffer per read uses
 * two to three times the CPU.
 */

import { writeSync, writevSync } from 'node:fs';
import { Socket as NetSocket, type OnReadOpts, type Server, type SocketConstructorOpts } from 'node:net';
import { UNKNOWN_ADDRESS } from '../../src/base/address-range.ts';
import { KIB } from '../../src/model/limits.ts';
import type { Done, Socket, SocketHandlers } from '../ports.ts';
import { sentBytesOf } from './send-progress.ts';

/**
 * After `end`, input is discarded for this long while the peer closes. Closing with unread input would send a TCP
 * reset, and a client that is still sending would lose the last response.
 */
const LINGER_MS = 2_000;
/** Writes up to this total size are concatenated into one buffer. */
const JOINED_BYTES_MAX = 4 * KIB;

/** A socket with a reference to its wrapper, so that all sockets can share event handlers instead of closures. */
export interface OwnedSocket extends NetSocket {
  owner: (Pick<TcpSocket, 'onData'> & Partial<Pick<TcpSocket, 'closed'>>) | null;
}

/** Returns `onread` options that read into `memory`. The next read on any socket overwrites it. */
export function readingInto(memory: Uint8Array): OnReadOpts {
  // Node calls it as a method of the socket.
  function onRead(this: OwnedSocket, count: number, buffer: Uint8Array): boolean {
    this.owner?.onData(buffer.subarray(0, count));
    return true;
  }
  return { buffer: memory, callback: onRead };
}

/**
 * Applies `onread` to an accepted socket. net.Server has no such option, so the undocumented `_handle` is moved to a
 * new socket. Falls back to `data` events if there is no `_handle`.
 */
export function readAs(raw: NetSocket, onread: OnReadOpts): OwnedSocket {
  const inner = raw as unknown as { _handle?: object | null };
  const handle = inner._handle;
  if (!handle) {
    const owned = owning(raw);
    owned.on('data', (chunk: Uint8Array) => owned.owner?.onData(chunk));
    return owned.resume();
  }
  inner._handle = null;
  return socketOf(handle, onread);
}

function socketOf(handle: object, onread: OnReadOpts): OwnedSocket {
  const options = { handle, onread, allowHalfOpen: false };
  return owning(new NetSocket(options as unknown as SocketConstructorOpts));
}

/** The undocumented `_handle` of a server that is listening. In a worker of `node:cluster`, it has no options to set. */
interface ListeningHandle {
  onconnection?(status: number, accepted: object): void;
  setNoDelay?(enable: boolean): number;
  setKeepAlive?(enable: boolean, seconds: number): number;
}

/**
 * Takes the connections of a listening server before Node wraps them, so that each costs one socket object instead of
 * the two of {@link readAs}. On Linux they inherit the options of the listening socket, which saves five system calls
 * each. Elsewhere this does nothing, and the server goes on emitting `connection`.
 */
export function acceptDirectly(
  server: Server,
  keepAliveMs: number,
  onread: OnReadOpts,
  accept: (socket: OwnedSocket) => void,
): void {
  const handle = (server as { _handle?: ListeningHandle })._handle;
  const report = handle?.onconnection;
  if (process.platform !== 'linux' || handle === undefined || report === undefined) return;
  if (handle.setNoDelay?.(true) !== 0 || handle.setKeepAlive?.(true, keepAliveMs / 1_000) !== 0) return;
  handle.onconnection = (status, accepted) => {
    if (status === 0) accept(socketOf(accepted, onread));
    else report.call(handle, status, accepted);
  };
}

export const owning = (socket: NetSocket): OwnedSocket => Object.assign(socket, { owner: null });

/** The error stays in `socket.errored` and is reported on close. */
function failed(): void {}

function closed(this: OwnedSocket): void {
  this.owner?.closed?.();
}

/** The peer has closed its side. Without output to flush, the stream's own shutdown would only delay the close. */
function peerEnded(this: OwnedSocket): void {
  if (this.writableLength === 0) this.destroy();
}

export class TcpSocket implements Socket {
  readonly #socket: OwnedSocket;
  #handlers: SocketHandlers | null = null;
  #remote: string | null = null;
  /** Set when this side starts closing. Later input is discarded. */
  #reason: string | null = null;

  constructor(socket: OwnedSocket) {
    this.#socket = socket;
    socket.owner = this;
    socket.on('error', failed);
    socket.on('close', closed);
  }

  /** Computed on first use, which must be while the socket is open. */
  get remote(): string {
    this.#remote ??= formatAddress(this.#socket.remoteAddress, this.#socket.remotePort);
    return this.#remote;
  }

  get local(): string {
    return formatAddress(this.#socket.localAddress, this.#socket.localPort);
  }

  get sentBytes(): number | undefined {
    return sentBytesOf(this.#socket);
  }

  /** Starts delivering events. Data flows unless the socket is paused. */
  attach(handlers: SocketHandlers): void {
    this.#handlers = handlers;
  }

  /** Called by the underlying socket for each read. */
  onData(chunk: Uint8Array): void {
    if (this.#reason === null) this.#handlers?.data(chunk);
  }

  /** Called by the underlying socket when it closes. */
  closed(): void {
    const { errored, readableEnded } = this.#socket;
    const reason = this.#reason ?? errored?.message ?? (readableEnded ? 'ended by the other side' : 'closed');
    this.#handlers?.closed(reason);
  }

  write(views: readonly Uint8Array[], done: Done): void {
    const finished = (error: Error | null | undefined): void => {
      done(error ? { code: 'OTHER', message: error.message } : null);
    };
    const socket = this.#socket;
    let bytes = 0;
    for (const view of views) bytes += view.length;
    // For small writes, copying is cheaper than writev.
    if (views.length > 1 && bytes <= JOINED_BYTES_MAX) views = [Buffer.concat(views, bytes)];
    const last = views.length - 1;
    if (!socket.writable || last < 0) {
      setImmediate(finished, socket.writable ? null : new Error('the connection is closed'));
      return;
    }
    if (last > 0) socket.cork();
    for (let index = 0; index < last; index += 1) socket.write(views[index] as Uint8Array);
    socket.write(views[last] as Uint8Array, finished);
    if (last > 0) socket.uncork();
  }

  pause(): void {
    this.#socket.pause();
  }

  resume(): void {
    this.#socket.resume();
  }

  end(): void {
    this.#reason ??= 'ended';
    const socket = this.#socket;
    if (socket.destroyed) return;
    socket.once('finish', () => {
      const timer = setTimeout(() => socket.destroy(), LINGER_MS);
      socket.once('close', () => clearTimeout(timer));
    });
    socket.end();
    socket.resume();
  }

  destroy(): void {
    this.#reason ??= 'destroyed';
    this.#socket.destroy();
  }
}

/** A socket without TLS or framing, whose descriptor can be written directly, bypassing Node's stream layers. */
export class PlainSocket extends TcpSocket {
  readonly #socket: OwnedSocket;
  /** Negative if the platform does not expose it. Valid only while the socket is writable. */
  readonly #descriptor: number;

  constructor(socket: OwnedSocket) {
    super(socket);
    this.#socket = socket;
    this.#descriptor = (socket as { _handle?: { fd?: number } })._handle?.fd ?? -1;
    socket.on('end', peerEnded);
  }

  override end(isPeerDone = false): void {
    if (isPeerDone && this.#socket.writableLength === 0) this.destroy();
    else super.end();
  }

  tryWrite(views: readonly Uint8Array[]): number {
    if (this.#descriptor < 0 || !this.#socket.writable || this.#socket.writableLength > 0) return 0;
    try {
      return views.length === 1
        ? writeSync(this.#descriptor, views[0] as Uint8Array)
        : writevSync(this.#descriptor, views);
    } catch {
      // The send buffer is full or the connection is broken. `write` handles both.
      return 0;
    }
  }
}

/** Identifies a connection across its TCP and TLS socket objects. */
export const connectionKey = ({ remoteAddress, remotePort, localAddress, localPort }: NetSocket): string =>
  `${remoteAddress} ${remotePort} ${localAddress} ${localPort}`;

/**
 * Shows `decide` the first bytes of a connection until it returns something. It then drops `skip` of them, leaves the
 * rest in the paused socket, and calls `next`.
 */
export function peek(socket: NetSocket, decide: (bytes: Buffer) => { skip: number; next(): void } | null): void {
  let bytes: Buffer = Buffer.alloc(0);
  const onData = (chunk: Buffer): void => {
    bytes = Buffer.concat([bytes, chunk]);
    const decision = decide(bytes);
    if (decision === null) return;
    socket.off('data', onData).pause();
    if (decision.skip < bytes.length) socket.unshift(bytes.subarray(decision.skip));
    // Outside the `data` event, so that the next reader starts from a settled stream.
    process.nextTick(() => socket.destroyed || decision.next());
  };
  socket.on('data', onData).resume();
}

/** Dual-stack listeners add this prefix to IPv4 addresses. It is removed because the client may not support IPv6. */
const MAPPED = /^::ffff:(?=\d+\.)/i;

/** Formats `address:port`, with brackets for IPv6. Returns `unknown` for a socket that is closed or reset. */
export function formatAddress(address: string | undefined, port: number | undefined): string {
  if (address === undefined || port === undefined) return UNKNOWN_ADDRESS;
  const plain = address.replace(MAPPED, '');
  return plain.includes(':') ? `[${plain}]:${port}` : `${plain}:${port}`;
}
