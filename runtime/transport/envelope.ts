/**
 * Serializes actor messages for another shard or node. This is the broker's only msgpack import. The fields and the raw
 * body are each either inline or "described": left in shared memory and referenced by a descriptor.
 *
 *     | kind u8 | body u8 | target name length u16 | sender name length u16 | fields u16 |
 *     | target node u32 | target incarnation u32 | sender node u32 | sender incarnation u32 |
 *     | fields length u32 | body length u32 |
 *     | arena u32 | arena incarnation u32 | slot u32 | offset u32 |      if the body is described
 *     | arena u32 | arena incarnation u32 | slot u32 | offset u32 |      if the fields are described
 *     | arena u32 | arena incarnation u32 | slot u32 | offset u32 |      if the fields have attachments,
 *     | length u32 | serial u32 |                                        as in attachments.ts
 *     | target name | sender name | fields | body |                      fields and body only if inline
 *
 * Integers are little-endian. Fields are msgpack, except small ones on a ring, which are encoded as in layouts.ts.
 */

import { Decoder, Encoder, ExtensionCodec } from '@msgpack/msgpack';
import { assert } from '../../src/base/assert.ts';
import { copyBytes } from '../../src/base/copy.ts';
import { readAscii } from '../../src/base/recent-text.ts';
import { writeUtf8 } from '../../src/base/text.ts';
import { id, type NodeId } from '../../src/model/ids.ts';
import { KIB } from '../../src/model/limits.ts';
import { copyOf, isPayload } from '../../src/records/payload.ts';
import type { Address, ArenaRef, Message } from '../actor.ts';
import type { ArenaMap } from '../memory/arena-map.ts';
import type { RefDescriptor } from '../memory/arena-memory.ts';
import type { KernelArenaRef } from '../memory/arena-ref.ts';
import { AttachmentList, AttachmentReader, AttachmentWriter, attachedAt } from './attachments.ts';
import { LayoutDecoder, LayoutEncoder, type Layouts } from './layouts.ts';

const NO_BODY = 0;
const INLINE = 1;
const DESCRIBED = 2;
type Body = typeof NO_BODY | typeof INLINE | typeof DESCRIBED;

const FIELDS_INLINE = 0;
const FIELDS_DESCRIBED = 1;
const FIELDS_IN_LAYOUTS = 2;
/** A flag beside the first two. */
const FIELDS_WITH_ATTACHMENTS = 4;

const HEADER_BYTES = 32;
const DESCRIPTOR_BYTES = 16;
const ATTACHMENTS_BYTES = DESCRIPTOR_BYTES + 8;
/** Larger fields, such as long partition lists, go through the arena because a record must fit in half a ring. */
const INLINE_FIELDS_BYTES_MAX = 64 * KIB;

/** An encoder's buffer never shrinks, so the encoder is replaced after a value above this size to bound memory. */
const ENCODER_BYTES_KEPT = 256 * KIB;

/** The returned bytes are only valid until the next call. */
class SharedEncoder {
  readonly #options: ConstructorParameters<typeof Encoder<undefined>>[0];
  #encoder: Encoder;

  constructor(extensionCodec = ExtensionCodec.defaultCodec) {
    this.#options = { ignoreUndefined: true, extensionCodec };
    this.#encoder = new Encoder(this.#options);
  }

  encode(value: unknown): Uint8Array {
    const bytes = this.#encoder.encodeSharedRef(value);
    if (bytes.length > ENCODER_BYTES_KEPT) this.#encoder = new Encoder(this.#options);
    return bytes;
  }
}

const encoder = new SharedEncoder();
const decoder = new Decoder();

/** The attachments of the message that is being encoded, and of the one that is being decoded. */
let attaching: AttachmentList | null = null;
let attached: Uint8Array | null = null;
const attachmentCodec = new ExtensionCodec();
attachmentCodec.register({
  type: 0,
  encode(value) {
    if (!(value instanceof Uint8Array && isPayload(value))) return null;
    attaching ??= new AttachmentList();
    return attaching.add(value);
  },
  decode: (reference) => attachedAt(reference, attached as Uint8Array),
});
const attachingEncoder = new SharedEncoder(attachmentCodec);
const attachedDecoder = new Decoder({ extensionCodec: attachmentCodec });

function encodeAttaching(value: unknown): { readonly fields: Uint8Array; readonly list: AttachmentList | null } {
  try {
    return { fields: attachingEncoder.encode(value), list: attaching };
  } finally {
    attaching = null;
  }
}

function decodeFields(fields: Uint8Array, attachments: Uint8Array | null): unknown {
  if (attachments === null) return decoder.decode(fields);
  attached = attachments;
  const value = attachedDecoder.decode(fields);
  attached = null;
  return value;
}

const msgpack = { encode: (value: unknown) => encoder.encode(value), decode: decodeValue };
export const ringEncoder = (layouts: Layouts): LayoutEncoder => new LayoutEncoder(layouts, msgpack);
export const ringDecoder = (): LayoutDecoder => new LayoutDecoder(msgpack);

/** Encodes stored state (catalog, groups) as msgpack. Undefined fields are omitted. */
export function encodeValue(value: unknown): Uint8Array {
  return encoder.encode(value).slice();
}
export function decodeValue(bytes: Uint8Array): unknown {
  return decoder.decode(bytes);
}

/** A separate encoder, so that sending an actor message does not overwrite its last result. */
const fieldsEncoder = new SharedEncoder();
/** The msgpack codec for native protocol frames. Its input is untrusted. */
export const fieldsCodec = {
  /** The returned bytes are only valid until the next call. */
  encode(value: unknown): Uint8Array {
    return fieldsEncoder.encode(value);
  },
  /** Returns undefined for invalid msgpack. Copies the input because TextDecoder rejects shared memory. */
  decode(bytes: Uint8Array): unknown {
    try {
      return decoder.decode(bytes.slice());
    } catch {
      // The caller reports the malformed frame.
      return undefined;
    }
  },
};

export interface Envelope {
  /** One of the constants in link.ts, such as `REQUEST` or `REPLY`. */
  readonly kind: number;
  readonly target: Address;
  readonly sender: Address;
  /** Null if the message was lost because it referred to the arena of a shard that has since died. */
  readonly message: Message | null;
}

/** Encodes one message at a time: `prepare` computes the length, then `write` fills the space reserved for it. */
export class EnvelopeWriter {
  readonly #arenas: ArenaMap | null;
  readonly #to: number;
  #kind = 0;
  #target: Address | undefined;
  #sender: Address | undefined;
  #message: Message | undefined;
  #fields: Uint8Array = new Uint8Array(0);
  /** Holds fields too large to inline. The next `prepare` releases it if the record was never written. */
  #fieldsArenaRef: KernelArenaRef | null = null;
  /** Set if it has encoded the fields. */
  #layouts: LayoutEncoder | null = null;
  readonly #attachments: AttachmentWriter | null;
  #hasAttachments = false;
  #body: Body = NO_BODY;
  #inline: Uint8Array | undefined;

  /**
   * @param arenas null if the receiver shares no memory with the sender, in which case everything is inline.
   * @param to the receiving shard.
   */
  constructor(arenas: ArenaMap | null, to: number) {
    this.#arenas = arenas;
    this.#attachments = arenas && AttachmentWriter.of(arenas);
    this.#to = to;
  }

  /**
   * Returns the record length in bytes, or -1 if large fields do not fit in the arena. The sender keeps its arena
   * reference.
   * @param layouts the encoder of the ring that the record is for.
   * @param inlineBytesMax a larger body without an arena reference is sent as one of the fields, and so through the
   * arena.
   */
  prepare(
    kind: number,
    target: Address,
    sender: Address,
    message: Message,
    layouts: LayoutEncoder | null = null,
    inlineBytesMax = Infinity,
  ): number {
    const { arenaRef } = message;
    const bytes = arenaRef === undefined && (message.bytes?.length ?? 0) > inlineBytesMax ? undefined : message.bytes;
    assert(arenaRef === undefined || bytes !== undefined, 'a message with an arena reference must have bytes');
    this.#kind = kind;
    this.#target = target;
    this.#sender = sender;
    this.#message = message;
    this.#inline = bytes;
    if (bytes === undefined) this.#body = NO_BODY;
    else if (this.#arenas !== null && arenaRef !== undefined) this.#body = DESCRIBED;
    else this.#body = INLINE;
    const laidOut = layouts?.encode(message, bytes !== undefined) ?? null;
    this.#layouts = laidOut === null ? null : layouts;
    this.#hasAttachments = false;
    if (!this.#placeFields(laidOut ?? this.#encode(bytes === undefined ? message : withoutBody(message)))) return -1;
    const names = target.name.length + sender.name.length;
    const body = this.#body === INLINE ? (bytes as Uint8Array).length : this.#body === DESCRIBED ? DESCRIPTOR_BYTES : 0;
    const fields = this.#fieldsArenaRef === null ? this.#fields.length : DESCRIPTOR_BYTES;
    return HEADER_BYTES + names + fields + body + (this.#hasAttachments ? ATTACHMENTS_BYTES : 0);
  }

  /** Releases the attachments that are kept for a repetition. */
  endRun(): void {
    this.#attachments?.release();
  }

  /** Without room in the arena, the payloads stay in the fields. */
  #encode(value: object): Uint8Array {
    if (this.#attachments === null) return encoder.encode(value);
    const { fields, list } = encodeAttaching(value);
    if (list === null) return fields;
    this.#hasAttachments = this.#attachments.place(list);
    return this.#hasAttachments ? fields : encoder.encode(value);
  }

  #placeFields(fields: Uint8Array): boolean {
    this.#fieldsArenaRef?.release();
    this.#fieldsArenaRef = null;
    this.#fields = fields;
    if (this.#arenas === null || fields.length <= INLINE_FIELDS_BYTES_MAX) return true;
    this.#fieldsArenaRef = this.#arenas.allocate(fields.length);
    if (this.#fieldsArenaRef === null) return false;
    copyBytes(this.#fieldsArenaRef.bytes, 0, fields);
    return true;
  }

  /** Writes the prepared record and consumes the message's arena reference: it moves into the descriptor or is released. */
  write(into: Uint8Array, at: number, copyBody?: (body: Uint8Array | undefined) => void): void {
    const target = this.#target as Address;
    const sender = this.#sender as Address;
    const message = this.#message as Message;
    const long = this.#fieldsArenaRef;
    into[at] = this.#kind;
    into[at + 1] = this.#body;
    writeUint16(into, at + 2, target.name.length);
    writeUint16(into, at + 4, sender.name.length);
    const form = long !== null ? FIELDS_DESCRIBED : this.#layouts === null ? FIELDS_INLINE : FIELDS_IN_LAYOUTS;
    writeUint16(into, at + 6, this.#hasAttachments ? form | FIELDS_WITH_ATTACHMENTS : form);
    writeUint32(into, at + 8, target.node);
    writeUint32(into, at + 12, target.incarnation);
    writeUint32(into, at + 16, sender.node);
    writeUint32(into, at + 20, sender.incarnation);
    writeUint32(into, at + 24, this.#fields.length);
    writeUint32(into, at + 28, this.#inline?.length ?? 0);
    let header = HEADER_BYTES;
    if (this.#body === DESCRIBED) {
      this.#describe(into, at + header, message.arenaRef as ArenaRef, this.#inline as Uint8Array);
      header += DESCRIPTOR_BYTES;
    }
    if (long !== null) {
      this.#describe(into, at + header, long, long.bytes);
      header += DESCRIPTOR_BYTES;
      this.#fieldsArenaRef = null;
    }
    if (this.#hasAttachments) {
      const { arenaRef: kept, serial } = this.#attachments as AttachmentWriter;
      const arenaRef = (kept as ArenaRef).retain();
      writeUint32(into, at + header + DESCRIPTOR_BYTES, arenaRef.bytes.length);
      writeUint32(into, at + header + DESCRIPTOR_BYTES + 4, serial);
      this.#describe(into, at + header, arenaRef, arenaRef.bytes);
      header += ATTACHMENTS_BYTES;
    }
    let next = writeName(into, at + header, target.name);
    next = writeName(into, next, sender.name);
    if (long === null) {
      into.set(this.#fields, next);
      next += this.#fields.length;
    }
    // A remote link copies the body itself, because it may span several frames.
    if (copyBody !== undefined) copyBody(this.#inline);
    else if (this.#body === INLINE) into.set(this.#inline as Uint8Array, next);
    if (this.#body !== DESCRIBED) message.arenaRef?.release();
    this.#layouts?.sent();
    this.#message = undefined;
    this.#inline = undefined;
  }

  #describe(into: Uint8Array, at: number, arenaRef: ArenaRef, bytes: Uint8Array): void {
    assert(this.#arenas !== null, 'a descriptor requires shared memory');
    const place = this.#arenas.describe(arenaRef, bytes, this.#to);
    writeUint32(into, at, place.arena);
    writeUint32(into, at + 4, place.incarnation);
    writeUint32(into, at + 8, place.slot);
    writeUint32(into, at + 12, place.offset);
  }
}

/** The broker generates the names of actors, and they are always ASCII. */
const writeName = (into: Uint8Array, at: number, name: string): number => writeUtf8(into, at, name, name.length);
const readName = (from: Uint8Array, at: number, length: number): string => readAscii(from, at, length) ?? '';

/** A loop is several times as fast as rest destructuring. */
function withoutBody(message: Message): object {
  const fields: Record<string, unknown> = {};
  for (const key in message) if (key !== 'bytes' && key !== 'arenaRef') fields[key] = message[key as keyof Message];
  return fields;
}

/**
 * Decodes a record. The result does not point into `from`.
 * @param layouts the decoder of the ring that the record is in.
 */
export function readEnvelope(
  from: Uint8Array,
  at: number,
  length: number,
  arenas: ArenaMap | null,
  layouts: LayoutDecoder | null = null,
  attachments: AttachmentReader | null = null,
): Envelope {
  assert(length >= HEADER_BYTES, 'a record is shorter than its header');
  const kind = from[at] as number;
  const body = from[at + 1];
  const targetLength = readUint16(from, at + 2);
  const senderLength = readUint16(from, at + 4);
  const fields = readUint16(from, at + 6);
  const fieldsDescribed = (fields & FIELDS_DESCRIBED) !== 0;
  const hasAttachments = (fields & FIELDS_WITH_ATTACHMENTS) !== 0;
  const fieldsLength = readUint32(from, at + 24);
  const bodyLength = readUint32(from, at + 28);
  const fieldsPlaceAt = HEADER_BYTES + (body === DESCRIBED ? DESCRIPTOR_BYTES : 0);
  const attachmentsAt = at + fieldsPlaceAt + (fieldsDescribed ? DESCRIPTOR_BYTES : 0);
  const names = attachmentsAt + (hasAttachments ? ATTACHMENTS_BYTES : 0);
  const fieldsAt = names + targetLength + senderLength;
  const target = address(from, at + 8, readName(from, names, targetLength));
  const sender = address(from, at + 16, readName(from, names + targetLength, senderLength));
  // Even a message that is lost may define layouts.
  const laidOut = fields === FIELDS_IN_LAYOUTS ? layouts?.decode(from, fieldsAt, fieldsLength) : undefined;
  const arenaRef = body === DESCRIBED ? adopt(arenas, descriptor(from, at + HEADER_BYTES, bodyLength)) : null;
  const long = fieldsDescribed ? adopt(arenas, descriptor(from, at + fieldsPlaceAt, fieldsLength)) : null;
  const payloads = hasAttachments ? readAttachments(from, attachmentsAt, arenas, attachments) : null;
  if (
    (fieldsDescribed && long === null) ||
    (hasAttachments && payloads === null) ||
    (body === DESCRIBED && arenaRef === null)
  ) {
    long?.release();
    arenaRef?.release();
    return { kind, target, sender, message: null };
  }
  const message = (laidOut ??
    decodeFields(privateCopy(long?.bytes ?? from.subarray(fieldsAt, fieldsAt + fieldsLength)), payloads)) as {
    -readonly [Key in keyof Message]: Message[Key];
  };
  long?.release();
  if (arenaRef !== null) {
    message.bytes = arenaRef.bytes;
    message.arenaRef = arenaRef;
  } else if (body !== NO_BODY) {
    const start = fieldsAt + (fieldsDescribed ? 0 : fieldsLength);
    message.bytes = copyOf(from.subarray(start, start + bodyLength));
  }
  return { kind, target, sender, message };
}

/** Returns null if their arena has been reset. */
function readAttachments(
  from: Uint8Array,
  at: number,
  arenas: ArenaMap | null,
  reader: AttachmentReader | null,
): Uint8Array | null {
  const arenaRef = adopt(arenas, descriptor(from, at, readUint32(from, at + DESCRIPTOR_BYTES)));
  if (arenaRef === null) return null;
  const copy = (reader ?? new AttachmentReader()).read(readUint32(from, at + DESCRIPTOR_BYTES + 4), arenaRef.bytes);
  arenaRef.release();
  return copy;
}

/** Shorter than the strings that msgpack passes to TextDecoder, which rejects shared memory. */
const IN_PLACE_BYTES_MAX = 200;
/** The msgpack type byte of every binary field that fits in that size. */
const BIN_8 = 0xc4;

/** Decoded binary fields point into their input, so it is copied unless it cannot contain any. */
function privateCopy(fields: Uint8Array): Uint8Array {
  return fields.length <= IN_PLACE_BYTES_MAX && !fields.includes(BIN_8) ? fields : copyOf(fields);
}

function adopt(arenas: ArenaMap | null, place: RefDescriptor): KernelArenaRef | null {
  assert(arenas !== null, 'received a descriptor without shared memory');
  return arenas.adopt(place);
}

function address(from: Uint8Array, at: number, name: string): Address {
  return { node: id<NodeId>(readUint32(from, at)), name, incarnation: readUint32(from, at + 4) };
}

function descriptor(from: Uint8Array, at: number, length: number): RefDescriptor {
  return {
    arena: readUint32(from, at),
    incarnation: readUint32(from, at + 4),
    slot: readUint32(from, at + 8),
    offset: readUint32(from, at + 12),
    length,
  };
}

// A DataView for each record would cost more than the rest of its header.

const readUint16 = (from: Uint8Array, at: number): number => (from[at] as number) | ((from[at + 1] as number) << 8);
const readUint32 = (from: Uint8Array, at: number): number =>
  (readUint16(from, at) | (readUint16(from, at + 2) << 16)) >>> 0;

function writeUint16(into: Uint8Array, at: number, value: number): void {
  into[at] = value;
  into[at + 1] = value >>> 8;
}

function writeUint32(into: Uint8Array, at: number, value: number): void {
  writeUint16(into, at, value);
  writeUint16(into, at + 2, value >>> 16);
}
