/** QoS 0 has no acknowledgement, but a response to a later PINGREQ shows that a message has arrived. */
import type { MqttClient } from 'mqtt';
import { KIB } from '../../../model/limits.ts';

/** A long run of messages is confirmed in steps, so that its progress shows on a thin link. */
const STEP_BYTES = 64 * KIB;

export class PingReceipts {
  readonly #client: MqttClient;
  /** The messages before each unanswered PINGREQ, including the pings of the keep-alive. */
  readonly #pinged: (() => void)[][] = [];
  #unpinged: (() => void)[] = [];
  #unpingedBytes = 0;

  constructor(client: MqttClient) {
    this.#client = client;
    client.on('packetsend', ({ cmd }) => {
      if (cmd !== 'pingreq') return;
      this.#pinged.push(this.#unpinged);
      this.#unpinged = [];
      this.#unpingedBytes = 0;
    });
    client.on('packetreceive', ({ cmd }) => {
      if (cmd === 'pingresp') for (const confirm of this.#pinged.shift() ?? []) confirm();
    });
  }

  /** Resolves once the message that was just published has arrived. */
  after(bytes: number): Promise<void> {
    return new Promise((resolve) => {
      if (this.#unpinged.push(resolve) === 1) setImmediate(() => this.#ping());
      this.#unpingedBytes += bytes;
      if (this.#unpingedBytes >= STEP_BYTES) this.#ping();
    });
  }

  #ping(): void {
    if (this.#unpinged.length > 0 && this.#client.stream.writable) this.#client.sendPing();
  }
}
