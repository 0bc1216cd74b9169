/** Encodes the packets that the server sends to one client, back to back. */

import { utf8Bytes } from '../../base/text.ts';
import { DISALLOWED_CHARACTER } from '../../model/mqtt/topics.ts';
import { type Ack, type ApplicationMessage, NO_PROPERTIES, PACKET, type Properties, type Version } from './packets.ts';
import { encodeProperties } from './properties.ts';
import { isFailure, REASON, RETURN_CODES } from './reasons.ts';
import { varintSize, WireWriter } from './wire.ts';

/** The largest Remaining Length, plus the fixed header. */
export const PACKET_BYTES_MAX = 0x0fff_ffff + 5;
const REASON_CHARS_MAX = 500;

export class Encoder {
  readonly output = new WireWriter();
  version: Version = 4;
  /** The client's Maximum Packet Size. */
  packetBytesMax = PACKET_BYTES_MAX;
  /** The client's Request Problem Information [MQTT-3.1.2-29]. */
  explainsAcks = true;

  connack(reason: number, sessionPresent: boolean, properties: Readonly<Properties>): void {
    const flags = sessionPresent && this.version > 3 ? 1 : 0;
    const code = this.version === 5 ? reason : RETURN_CODES.get(reason);
    if (code !== undefined) this.#packet(PACKET.connack << 4, [flags, code], properties);
  }

  /** Returns false, and writes nothing, if the packet would be too large for the client [MQTT-3.1.2-24]. */
  publish(
    { topic, payload, qos, retain }: Omit<ApplicationMessage, 'properties'>,
    properties: Readonly<Properties>,
    packetId: number,
    dup: boolean,
  ): boolean {
    const encoded = this.version === 5 ? encodeProperties(properties) : null;
    const topicBytes = utf8Bytes(topic);
    const length = 2 + topicBytes + (qos > 0 ? 2 : 0) + prefixedSize(encoded) + payload.length;
    if (!this.#begin((PACKET.publish << 4) | (dup ? 8 : 0) | (qos << 1) | (retain ? 1 : 0), length)) return false;
    this.output.string(topic, topicBytes);
    if (qos > 0) this.output.uint16(packetId);
    this.#properties(encoded);
    this.output.payload(payload);
    return true;
  }

  ack(type: Ack['type'], packetId: number, reason: number = REASON.success, text = ''): void {
    const first = (PACKET[type] << 4) | (type === 'pubrel' ? 2 : 0);
    if (reason === REASON.success || this.version < 5) this.output.uint32((first << 24) | (2 << 16) | packetId);
    else this.#packet(first, [packetId >> 8, packetId, reason], this.explainsAcks ? explained(text) : NO_PROPERTIES);
  }

  suback(packetId: number, reasons: readonly number[]): void {
    const codes = this.version === 5 ? reasons : reasons.map((reason) => (isFailure(reason) ? 0x80 : reason));
    this.#packet(PACKET.suback << 4, [packetId >> 8, packetId], NO_PROPERTIES, codes);
  }

  unsuback(packetId: number, reasons: readonly number[]): void {
    this.#packet(PACKET.unsuback << 4, [packetId >> 8, packetId], NO_PROPERTIES, this.version === 5 ? reasons : []);
  }

  pingresp(): void {
    this.#begin(PACKET.pingresp << 4, 0);
  }

  /** Writes nothing before MQTT 5, where only clients send DISCONNECT. */
  auth(reason: number, properties: Readonly<Properties>): void {
    this.#packet(PACKET.auth << 4, [reason], properties);
  }

  disconnect(reason: number, text: string): void {
    if (this.version === 5) this.#packet(PACKET.disconnect << 4, [reason], explained(text));
  }

  #packet(
    first: number,
    head: readonly number[],
    properties: Readonly<Properties>,
    tail: readonly number[] = [],
  ): void {
    const encoded = this.version === 5 ? encodeProperties(properties) : null;
    if (this.#begin(first, head.length + prefixedSize(encoded) + tail.length)) {
      for (const byte of head) this.output.byte(byte);
      this.#properties(encoded);
      for (const byte of tail) this.output.byte(byte);
    } else if (properties !== NO_PROPERTIES) this.#packet(first, head, NO_PROPERTIES, tail); // [MQTT-3.2.2-19]
  }

  #begin(first: number, length: number): boolean {
    if (1 + varintSize(length) + length > this.packetBytesMax) return false;
    this.output.byte(first);
    this.output.varint(length);
    return true;
  }

  #properties(encoded: Uint8Array | null): void {
    if (encoded === null) return;
    this.output.varint(encoded.length);
    this.output.raw(encoded);
  }
}

const prefixedSize = (bytes: Uint8Array | null): number =>
  bytes === null ? 0 : varintSize(bytes.length) + bytes.length;

export const explained = (text: string): Readonly<Properties> =>
  text === '' ? NO_PROPERTIES : { reasonString: text.slice(0, REASON_CHARS_MAX).split(DISALLOWED_CHARACTER).join(' ') };
