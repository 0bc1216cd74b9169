/** A proxy that can be shut to keep clients disconnected while the node restarts. */
import type { Socket } from 'node:net';
import { Relay } from './relay.ts';

export class GatedProxy extends Relay {
  readonly #inside = new Set<Socket>();
  #open = true;

  open(): void {
    this.#open = true;
  }

  shut(): void {
    this.#open = false;
    for (const socket of this.#inside) socket.destroy();
  }

  override close(): void {
    this.shut();
    super.close();
  }

  protected override accept(client: Socket): void {
    if (!this.#open) {
      client.destroy();
      return;
    }
    const node = this.dial(client);
    client.pipe(node).pipe(client);
    for (const socket of [client, node]) {
      this.#inside.add(socket);
      socket.on('close', () => this.#inside.delete(socket));
    }
  }
}
