/**
 * A two-slot file for frequently rewritten state. Each write overwrites the older slot, so a torn write leaves the
 * other intact; the higher sequence number wins. A slot is checksummed JSON padded with zeros.
 */
import type { Crc32c } from '../../../base/crc.ts';
import type { PartitionId } from '../../../model/ids.ts';
import { BLOCK_BYTES } from '../../../model/limits.ts';
import { CHECK_BYTES, decodeChecked, encodeChecked } from './checksummed-json.ts';

const SLOTS = 2;
const NEWLINE = 0x0a;
/** The file is recreated when a slot is this many times larger than its content. */
const SHRINK_FACTOR = 8;

/** Location of the newest state, which is in slot `sequence % 2`. */
export interface SlotPlace {
  readonly slotBytes: number;
  readonly sequence: number;
}

/** A write of one or both slots. */
export interface SlotWrite extends SlotPlace {
  readonly bytes: Uint8Array;
  readonly position: number;
}

export interface SlotFault {
  /** File position of the slot. */
  readonly position: number;
  readonly what: string;
  /** The other slot is valid, so this one may be a torn write. */
  readonly perhapsTorn: boolean;
}

export interface SlotsFound {
  /** The newest valid state. */
  readonly state?: unknown;
  readonly faults: readonly SlotFault[];
}

interface Line {
  readonly partition: PartitionId;
  readonly sequence: number;
  readonly state: unknown;
}

/** Builds a new file with this state in the first slot and space for it to grow. */
export function firstSlots(partition: PartitionId, state: unknown, crc32c: Crc32c): SlotWrite {
  const line = encodeChecked({ partition, sequence: 0, state } satisfies Line, crc32c);
  let slotBytes = BLOCK_BYTES;
  while (slotBytes < 1.5 * line.length) slotBytes *= 2;
  const bytes = new Uint8Array(SLOTS * slotBytes);
  bytes.set(line);
  return { bytes, position: 0, slotBytes, sequence: 0 };
}

/** Builds the next write, or returns null if the file must be recreated with another slot size. */
export function nextSlot(place: SlotPlace, partition: PartitionId, state: unknown, crc32c: Crc32c): SlotWrite | null {
  const { slotBytes } = place;
  const sequence = place.sequence + 1;
  const line = encodeChecked({ partition, sequence, state } satisfies Line, crc32c);
  const isWaste = slotBytes > BLOCK_BYTES && slotBytes > SHRINK_FACTOR * line.length;
  if (line.length > slotBytes || isWaste) return null;
  const bytes = new Uint8Array(slotBytes);
  bytes.set(line);
  return { bytes, position: (sequence % SLOTS) * slotBytes, slotBytes, sequence };
}

/** Parses and validates a slot file. */
export function readSlots(bytes: Uint8Array, partition: PartitionId, crc32c: Crc32c): SlotsFound {
  if (bytes.length === 0 || bytes.length % (SLOTS * BLOCK_BYTES) !== 0)
    return { faults: [{ position: 0, what: 'it is truncated', perhapsTorn: false }] };
  const slotBytes = bytes.length / SLOTS;
  const slots = [0, 1].map((index) => {
    const slot = bytes.subarray(index * slotBytes, (index + 1) * slotBytes);
    return { position: index * slotBytes, ...readSlot(slot, index, partition, crc32c) };
  });
  const held = slots.flatMap(({ line }) => line ?? []);
  const [newest] = held.toSorted((one, other) => other.sequence - one.sequence);
  const faults = slots.flatMap(({ position, line, what }) => {
    const perhapsTorn = held.some((one) => one !== line);
    return what === null ? [] : [{ position, what, perhapsTorn }];
  });
  return newest === undefined ? { faults } : { state: newest.state, faults };
}

/** The second slot may be empty, as it is in a new file. */
function readSlot(
  slot: Uint8Array,
  index: number,
  partition: PartitionId,
  crc32c: Crc32c,
): { readonly line: Line | null; readonly what: string | null } {
  if (index > 0 && isZero(slot)) return { line: null, what: null };
  const lineEnd = slot.indexOf(NEWLINE) + 1 + CHECK_BYTES;
  const line = lineOf(slot.subarray(0, lineEnd), index, partition, crc32c);
  if (typeof line === 'string') return { line: null, what: line };
  return { line, what: isZero(slot.subarray(lineEnd)) ? null : 'padding is not zero' };
}

/** Returns the slot's content, or an error message. */
function lineOf(bytes: Uint8Array, index: number, partition: PartitionId, crc32c: Crc32c): Line | string {
  const decoded = decodeChecked(bytes, crc32c);
  if (typeof decoded === 'string') return decoded;
  // The checksum matched, so the value has the shape that this module wrote.
  const line = decoded.value as Line;
  if (line.partition !== partition) return `it belongs to partition ${line.partition}`;
  return line.sequence % SLOTS === index ? line : 'it is in the wrong slot';
}

function isZero(bytes: Uint8Array): boolean {
  return bytes.every((byte) => byte === 0);
}
