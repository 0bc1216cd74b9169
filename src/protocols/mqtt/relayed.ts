/**
 * QoS 0 messages on their way from a relay to the coordinators. They travel as MQTT 3.1.1 packets, so that most
 * subscribers get a whole run of them with one copy.
 */
import type { MessageContent } from '../../model/message.ts';
import type { RecordHeader } from '../../records/record.ts';
import { PACKET } from './packets.ts';
import { isPlain } from './records.ts';
import { varintSize, WireWriter } from './wire.ts';

/** Consecutive messages with one name and the same headers, which are null if they say nothing but the QoS. */
export type RelayedRun = [
  name: Uint8Array,
  headers: readonly RecordHeader[] | null,
  bytes: number,
  payloadLengths: number[],
];

export interface Relayed {
  readonly runs: readonly RelayedRun[];
  readonly packets: Uint8Array;
}

const NO_BYTES = new Uint8Array(0);

export class RelayedBuilder {
  readonly #output = new WireWriter();
  #runs: RelayedRun[] = [];
  #last: MessageContent | null = null;

  get bytes(): number {
    return this.#output.length;
  }

  add(message: MessageContent): void {
    const output = this.#output;
    const name = message.key ?? NO_BYTES;
    const payload = message.value ?? NO_BYTES;
    if (name !== this.#last?.key || message.headers !== this.#last.headers)
      this.#runs.push([name, isPlain(message.headers) ? null : message.headers, 0, []]);
    this.#last = message;
    const run = this.#runs[this.#runs.length - 1] as RelayedRun;
    const start = output.length;
    output.byte(PACKET.publish << 4);
    output.varint(2 + name.length + payload.length);
    output.binary(name);
    output.raw(payload);
    run[2] += output.length - start;
    run[3].push(payload.length);
  }

  take(): Relayed {
    const runs = this.#runs;
    this.#runs = [];
    this.#last = null;
    return { runs, packets: this.#output.take() };
  }
}

/** @param packets those of the run. */
export function payloadsOf([name, , , lengths]: RelayedRun, packets: Uint8Array): Uint8Array[] {
  let end = 0;
  return lengths.map((length) => {
    const remaining = 2 + name.length + length;
    end += 1 + varintSize(remaining) + remaining;
    return packets.subarray(end - length, end);
  });
}
