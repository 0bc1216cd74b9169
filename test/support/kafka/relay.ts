/** Base class for a TCP proxy whose address the node advertises. Subclasses decide what to forward. */
import { connect, createServer, type Server, type Socket } from 'node:net';

export abstract class Relay {
  readonly #server: Server = createServer((client) => this.accept(client));
  /** Port of the node. */
  to = 0;

  protected abstract accept(client: Socket): void;

  async listen(): Promise<number> {
    await new Promise<void>((resolve) => this.#server.listen(0, '127.0.0.1', resolve));
    const address = this.#server.address();
    return address !== null && typeof address === 'object' ? address.port : 0;
  }

  close(): void {
    this.#server.close();
  }

  /** Connects to the node. Closing either socket closes the other. */
  protected dial(client: Socket): Socket {
    const node = connect({ port: this.to, host: '127.0.0.1' });
    for (const [one, other] of [
      [client, node],
      [node, client],
    ] as const) {
      one.on('error', () => other.destroy());
      one.on('close', () => other.destroy());
    }
    return node;
  }
}
