/** Listens for QUIC connections. The optional library runs in a thread of its own, where its errors cannot end a shard. */
import { Worker } from 'node:worker_threads';
import type { Listening, ListenOptions } from '../ports.ts';
import { portStream } from './port-stream.ts';
import type { QuicEvent } from './quic-worker.ts';
import { type Accept, acceptStream } from './stream-socket.ts';

const WORKER_URL = new URL(`./quic-worker.${import.meta.url.endsWith('.ts') ? 'ts' : 'js'}`, import.meta.url);
const RESTART_MS = 500;
const HEAP_MIB_MAX = 256;

/** After `close`, the UDP port stays bound until the last connection has ended, because they all use it. */
export function listenQuic(options: ListenOptions, accept: Accept, warn: (reason: string) => void): Promise<Listening> {
  let worker: Worker;
  let boundPort: number | undefined;
  let closing = false;
  let streams = 0;
  const stopIfUnused = async (): Promise<void> => {
    if (closing && streams === 0) await worker.terminate();
  };
  const close = (done: () => void): void => {
    closing = true;
    void stopIfUnused().then(done);
  };
  const accepted = ({ port, endpoints }: QuicEvent & { type: 'accepted' }): void => {
    const stream = portStream(port).once('close', () => {
      streams--;
      void stopIfUnused();
    });
    streams++;
    if (closing) stream.destroy();
    else acceptStream(stream, endpoints, accept);
  };
  return new Promise((resolve, reject) => {
    const start = (): void => {
      if (closing) return;
      const workerData = { ...options, port: boundPort ?? options.port };
      worker = new Worker(WORKER_URL, {
        workerData,
        execArgv: [],
        resourceLimits: { maxOldGenerationSizeMb: HEAP_MIB_MAX },
      });
      worker.on('message', (event: QuicEvent) => {
        if (event.type === 'accepted') accepted(event);
        else if (event.type === 'warning') warn(event.reason);
        // Under `node --watch`, Node sends messages of its own.
        else if (event.type === 'listening') {
          boundPort = event.port;
          resolve({ host: options.host, port: event.port, close });
        }
      });
      worker.on('error', (error: Error) => (boundPort === undefined ? reject(error) : warn(`QUIC: ${error.message}`)));
      worker.on('exit', () => boundPort !== undefined && setTimeout(start, RESTART_MS).unref());
    };
    start();
  });
}
