/**
 * The `nats` client on a transport that does not copy payloads. The client's own allocates several buffers for each
 * message, which keeps the garbage collector busy. Handshakes, TLS, logins, pings and parsing remain the client's. Its
 * transport and protocol classes are not a stable API, so package.json pins the version, and nats-client.test.ts states
 * what is assumed of the private methods `flushPending` and `_reset`.
 */
import { createConnection, type Socket } from 'node:net';
import { type ConnectionOptions, NatsConnectionImpl, setTransportFactory } from 'nats/lib/src/nats-base-client.js';
import { NodeTransport } from 'nats/lib/src/node_transport.js';
import { NatsInput } from './nats-input.ts';

export { type ConnectionOptions, Events } from 'nats/lib/src/nats-base-client.js';
export type NatsClient = NatsConnectionImpl;
type Protocol = NatsClient['protocol'];

/** Smaller messages are cheaper to copy, because the client joins those of one turn into one write. */
const COPIED_BYTES_MAX = 8 * 1024;

/** Until there are subscriptions, only short lines arrive. The client gets copies of them, so this can be shared. */
const lineBuffer = Buffer.allocUnsafeSlow(4 * 1024);

class InPlaceTransport extends NodeTransport {
  #input: NatsInput | null = null;
  #protocol: Protocol | null = null;
  /** When a read last ended inside a message, and the first such time for each unanswered ping. */
  #transferAt = 0;
  readonly #waitingSince = new WeakMap<object, number>();

  /** How long the next pong has waited behind arriving messages. */
  get lagMs(): number {
    const ping = this.#protocol?.pongs[0];
    return this.#transferAt - ((ping && this.#waitingSince.get(ping)) ?? this.#transferAt);
  }

  override dial({ hostname: host, port }: { hostname: string; port: number }): Promise<Socket> {
    const onread = {
      buffer: () => this.#input?.space ?? lineBuffer,
      callback: (count: number, target: Uint8Array): boolean => {
        if (target !== lineBuffer) this.#input?.received(count);
        else socket.emit('data', Buffer.from(lineBuffer.subarray(0, count)));
        this.#noteTransfer();
        return true;
      },
    };
    const socket = createConnection({ host, port, noDelay: true, onread });
    return new Promise((resolve, reject) => {
      socket.once('error', reject).once('connect', () => resolve(socket.off('error', reject)));
    });
  }

  /** Called when pings stay unanswered. The client would first write all pending frames to the thin or silent path. */
  override disconnect(): void {
    void this.close();
  }

  /** From now on, input bypasses the transport's asynchronous queue, because the next read overwrites it. */
  readInPlace(protocol: Protocol): void {
    const input = new NatsInput((bytes) => {
      try {
        protocol.parser.parse(bytes);
      } catch (error) {
        void this.close(error as Error);
      }
    });
    this.#input = input;
    this.#protocol = protocol;
    // Node cannot make a socket that was upgraded to TLS read into a given buffer.
    this.socket.removeAllListeners('data').on('data', (chunk: Buffer) => {
      input.append(chunk);
      this.#noteTransfer();
    });
  }

  /** Pongs queue behind the server's messages, so the client must not count them as missed during a transfer. */
  #noteTransfer(): void {
    if (!this.#input?.isMidMessage || !this.#protocol?.pongs.length) return;
    this.#transferAt = performance.now();
    this.#protocol.heartbeats._reset();
    for (const ping of this.#protocol.pongs)
      if (!this.#waitingSince.has(ping)) this.#waitingSince.set(ping, this.#transferAt);
  }
}

export const lagMsOf = ({ protocol: { transport } }: NatsClient): number =>
  transport instanceof InPlaceTransport ? transport.lagMs : 0;

/** @param subscribes makes the payload that a subscription's callback receives valid only during the call. */
export async function connect(options: ConnectionOptions, subscribes: boolean): Promise<NatsClient> {
  setTransportFactory({ factory: () => new InPlaceTransport() });
  const client = (await NatsConnectionImpl.connect(options)) as NatsClient;
  const { transport } = client.protocol;
  if (subscribes && transport instanceof InPlaceTransport && !client.isClosed()) transport.readInPlace(client.protocol);
  return client;
}

/** A large payload must stay unchanged until it has been written. */
export function publish(client: NatsClient, subject: string, payload: Uint8Array, reply: string | undefined): void {
  const { protocol } = client;
  const { socket } = protocol.transport as NodeTransport;
  if (payload.length <= COPIED_BYTES_MAX || !socket?.writable) {
    client.publish(subject, payload, reply ? { reply } : undefined);
    return;
  }
  socket.cork();
  // biome-ignore lint/complexity/useLiteralKeys: the method is private. Earlier messages must be written first.
  protocol['flushPending']();
  socket.write(`PUB ${reply ? `${subject} ${reply}` : subject} ${payload.length}\r\n`);
  socket.write(payload);
  socket.write('\r\n');
  socket.uncork();
}
