/** A byte stream between two threads, with one chunk in flight in each direction. */
import { Duplex } from 'node:stream';
import type { MessagePort } from 'node:worker_threads';

export function portStream(port: MessagePort): Duplex {
  let written: ((error?: Error) => void) | undefined;
  let owesAck = false;
  const stream = new Duplex({
    allowHalfOpen: false,
    read() {
      if (owesAck) port.postMessage('ack');
      owesAck = false;
    },
    writev(chunks, done) {
      const bytes = new Uint8Array(Buffer.concat(chunks.map(({ chunk }) => chunk)));
      if (bytes.length === 0) return done();
      written = done;
      port.postMessage(bytes, [bytes.buffer]);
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
  const settleWrite = (error?: Error): void => {
    const done = written;
    written = undefined;
    done?.(error);
  };
  port.on('message', (message: Uint8Array | 'ack' | 'end') => {
    if (message === 'ack') return settleWrite();
    const ended = message === 'end';
    owesAck = !ended;
    stream.push(ended ? null : message);
  });
  port.on('close', () => stream.destroy());
  return stream;
}
