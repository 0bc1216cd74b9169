/** A proxy that drops every second Produce response and closes the connection, forcing a retry of stored batches. */
import type { Socket } from 'node:net';
import { Relay } from './relay.ts';

const PRODUCE = 0;

export class LosingProxy extends Relay {
  #produces = 0;
  /** Number of dropped responses. */
  lost = 0;

  protected override accept(client: Socket): void {
    const node = this.dial(client);
    let losing = false;
    let bytes: Buffer = Buffer.alloc(0);
    client.on('data', (chunk: Buffer) => {
      bytes = Buffer.concat([bytes, chunk]);
      while (bytes.length >= 6 && bytes.length >= 4 + bytes.readInt32BE(0)) {
        if (bytes.readInt16BE(4) === PRODUCE && ++this.#produces % 2 === 1) losing = true;
        bytes = bytes.subarray(4 + bytes.readInt32BE(0));
      }
      node.write(chunk);
    });
    node.on('data', (chunk: Buffer) => {
      if (!losing) client.write(chunk);
      else {
        this.lost++;
        client.destroy();
      }
    });
  }
}
