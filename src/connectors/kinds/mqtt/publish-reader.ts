/**
 * Sits between the socket and MQTT.js, which reorders User Properties, loses empty ones, and keeps a packet of up to
 * 256 MB in memory. This reads the User Properties itself, and cuts a PUBLISH that is too large down to its name and id.
 */
import { Transform, type TransformCallback } from 'node:stream';
import type { UserProperty } from '../../../protocols/mqtt/packets.ts';

const PUBLISH = 3;
const [SUBSCRIPTION_ID, USER_PROPERTY] = [0x0b, 0x26];
/** Payload format, expiry and topic alias. The other properties of a PUBLISH start with their length. */
const FIXED_BYTES: Readonly<Record<number, number>> = { 1: 1, 2: 4, 35: 2 };
/** The fixed header, the longest name and a packet id. */
const HEAD_BYTES_MAX = 5 + 2 + 65_535 + 2;
const PAIRS_MAX = 50_000;

export interface PublishDetails {
  readonly userProperties: UserProperty[];
  /** Why the payload and the properties were dropped. */
  readonly excess?: string;
}

/** Returns the Variable Byte Integer at `at` and the position after it, or undefined if it is incomplete. */
function varintAt(bytes: Buffer, at: number): [value: number, end: number] | undefined {
  for (let index = 0, value = 0; at + index < bytes.length; index++) {
    const byte = bytes[at + index] as number;
    if (index === 4) throw new Error('a length has more than four bytes');
    value |= (byte & 0x7f) << (7 * index);
    if (byte < 0x80) return [value, at + index + 1];
  }
  return undefined;
}

const varintOf = (value: number): number[] =>
  value < 0x80 ? [value] : [(value & 0x7f) | 0x80, ...varintOf(value >> 7)];

function userPropertiesAt(packet: Buffer, start: number): UserProperty[] {
  const properties: UserProperty[] = [];
  let [length, at] = varintAt(packet, start) ?? [0, 0];
  const text = (): string => {
    const from = at + 2;
    at = from + packet.readUInt16BE(at);
    return packet.toString('utf8', from, at);
  };
  for (const end = at + length; at < end && properties.length <= PAIRS_MAX; ) {
    const id = packet.readUInt8(at++);
    if (id === USER_PROPERTY) properties.push([text(), text()]);
    else if (id === SUBSCRIPTION_ID) at = varintAt(packet, at)?.[1] ?? end;
    else at += FIXED_BYTES[id] ?? 2 + packet.readUInt16BE(at);
  }
  return properties;
}

export class PublishReader extends Transform {
  /** One for each PUBLISH that has been passed on, oldest first. The caller removes them. */
  readonly details: PublishDetails[] = [];
  readonly #hasProperties: boolean;
  readonly #bytesMax: number;
  #chunks: Buffer[] = [];
  /** The bytes to collect before the next packet can be looked at again. */
  #lacking = 0;
  #skipping = 0;

  constructor(version: 4 | 5, bytesMax: number) {
    super();
    this.#hasProperties = version === 5;
    this.#bytesMax = bytesMax;
  }

  override _transform(chunk: Buffer, _encoding: string, done: TransformCallback): void {
    const skipped = Math.min(this.#skipping, chunk.length);
    this.#skipping -= skipped;
    this.#lacking -= chunk.length - skipped;
    if (skipped < chunk.length) this.#chunks.push(chunk.subarray(skipped));
    try {
      if (this.#lacking <= 0) this.#split(Buffer.concat(this.#chunks));
      done();
    } catch (error) {
      done(new Error(`the broker sent a malformed packet: ${(error as Error).message}`));
    }
  }

  #split(bytes: Buffer): void {
    let at = 0;
    for (let head = varintAt(bytes, 1); head !== undefined; head = varintAt(bytes, at + 1)) {
      const [length, start] = head;
      const end = start + (length > this.#bytesMax ? Math.min(length, HEAD_BYTES_MAX) : length);
      this.#lacking = end - bytes.length;
      if (this.#lacking > 0) break;
      this.push(this.#read(bytes.subarray(at, end), start - at, length));
      at = start + length;
      this.#skipping = Math.max(0, at - bytes.length);
    }
    this.#chunks = at < bytes.length ? [bytes.subarray(at)] : [];
  }

  #read(packet: Buffer, start: number, length: number): Buffer {
    const [first = 0] = packet;
    const isTooLong = length > this.#bytesMax;
    if (first >> 4 !== PUBLISH && isTooLong) throw new Error(`it has ${length} bytes`);
    if (first >> 4 !== PUBLISH) return packet;
    const end = start + 2 + packet.readUInt16BE(start) + ((first & 0b110) === 0 ? 0 : 2);
    const userProperties = this.#hasProperties && !isTooLong ? userPropertiesAt(packet, end) : [];
    if (!isTooLong && userProperties.length <= PAIRS_MAX) {
      this.details.push({ userProperties });
      return packet;
    }
    const excess = isTooLong
      ? `the message has ${length} bytes; the limit is ${this.#bytesMax}`
      : `the message has more than ${PAIRS_MAX} User Properties`;
    this.details.push({ userProperties: [], excess });
    const body = Buffer.concat([packet.subarray(start, end), Buffer.alloc(Number(this.#hasProperties))]);
    return Buffer.concat([Buffer.of(first, ...varintOf(body.length)), body]);
  }
}
