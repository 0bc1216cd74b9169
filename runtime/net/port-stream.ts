/** A byte stream between two threads, with one chunk in flight in each direction. */
import { Duplex } from 'node:stream';
import type { MessagePort } from 'node:worker_threads';

/** A long write is passed on in pieces, so that its progress shows. */
const PIECE_BYTES = 64 * 1024;

/** `sentBytes` counts what has been passed to the other thread. */
export function portStream(port: MessagePort): Duplex & { readonly sentBytes: number } {
  let unsent = Buffer.alloc(0);
  let written: ((error?: Error) => void) | undefined;
  let owesAck = false;
  const stream = new Duplex({
    allowHalfOpen: false,
    read() {
      if (owesAck) port.postMessage('ack');
      owesAck = false;
    },
    writev(chunks, done) {
      unsent = Buffer.concat(chunks.map(({ chunk }) => chunk));
      written = done;
      sendPiece();
    },
    final(done) {
      port.postMessage('end');
      done();
    },
    destroy(error, done) {
      port.close();
      settleWrite(new Error('the stream is closed'));
      done(error);
    },
  });
  const counted = Object.assign(stream, { sentBytes: 0 });
  const sendPiece = (): void => {
    if (unsent.length === 0) {
      settleWrite();
      return;
    }
    const bytes = new Uint8Array(unsent.subarray(0, PIECE_BYTES));
    unsent = bytes.length < unsent.length ? unsent.subarray(bytes.length) : Buffer.alloc(0);
    counted.sentBytes += bytes.length;
    port.postMessage(bytes, [bytes.buffer]);
  };
  const settleWrite = (error?: Error): void => {
    const done = written;
    written = undefined;
    done?.(error);
  };
  port.on('message', (message: Uint8Array | 'ack' | 'end') => {
    if (message === 'ack') return sendPiece();
    const ended = message === 'end';
    owesAck = !ended;
    stream.push(ended ? null : message);
  });
  port.on('close', () => stream.destroy());
  return counted;
}
