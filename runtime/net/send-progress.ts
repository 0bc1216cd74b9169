/**
 * Tells a slow reader from one that has stopped. Linux lets a blocked write go on only once a third of the send buffer is
 * free, which takes minutes behind a proxy with a thin link. The buffers of blocked sockets are therefore sampled.
 */
import { fstatSync } from 'node:fs';
import { readFile } from 'node:fs/promises';
import type { Socket } from 'node:net';

const SAMPLE_MS = 10_000;
const TABLES = ['/proc/net/tcp', '/proc/net/tcp6'];
/** Captures `tx_queue` unless it is zero, and `inode`. */
const ROW = /^ *\d+: \S+ \S+ \S+ (?!0{8})(\w{8}):\S+(?: +\S+){4} +(\d+)/gm;

/** A socket's undocumented `_handle`. */
interface Handle {
  readonly fd: number;
  readonly bytesWritten: number;
  readonly writeQueueSize: number;
}

const handleOf = (socket: Socket) => (socket as { _handle?: Handle | null })._handle;
const acceptedBy = (handle: Handle): number => handle.bytesWritten - handle.writeQueueSize;

/** The sockets with an unfinished write, and their last samples. */
const blocked = new Map<Socket, { readonly accepted: number; buffered?: number }>();
const drained = new WeakMap<Socket, number>();
let timer: NodeJS.Timeout | undefined;

/** A count that grows while the peer reads: the bytes that the OS has accepted, plus those seen to leave its full buffer. */
export function sentBytesOf(socket: Socket): number | undefined {
  const handle = handleOf(socket);
  if (!handle) return undefined;
  if (handle.writeQueueSize > 0 && !blocked.has(socket) && process.platform === 'linux') {
    blocked.set(socket, { accepted: -1 });
    timer ??= setInterval(sampleSendBuffers, SAMPLE_MS).unref();
  }
  return acceptedBy(handle) + (drained.get(socket) ?? 0);
}

/** Reads the kernel's tables only if a write has not advanced since the previous call. */
export async function sampleSendBuffers(): Promise<void> {
  const stuck = new Map<number, Socket>();
  for (const [socket, { accepted }] of blocked) {
    const handle = handleOf(socket);
    if (!handle?.writeQueueSize || !(handle.fd >= 0)) blocked.delete(socket);
    else if (acceptedBy(handle) === accepted) stuck.set(fstatSync(handle.fd).ino, socket);
    else blocked.set(socket, { accepted: acceptedBy(handle) });
  }
  if (blocked.size === 0) {
    clearInterval(timer);
    timer = undefined;
  }
  for (const path of stuck.size > 0 ? TABLES : []) {
    // A sandbox may lack the tables, which leaves the accepted bytes as the only sign of progress.
    const table = await readFile(path, 'latin1').catch(() => '');
    for (const [, queue = '', inode] of table.matchAll(ROW)) {
      const socket = stuck.get(Number(inode));
      if (socket !== undefined) note(socket, Number.parseInt(queue, 16));
    }
  }
}

function note(socket: Socket, buffered: number): void {
  const sample = blocked.get(socket);
  if (sample === undefined) return;
  drained.set(socket, (drained.get(socket) ?? 0) + Math.max(0, (sample.buffered ?? 0) - buffered));
  sample.buffered = buffered;
}
