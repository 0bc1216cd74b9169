/**
 * The payloads in the fields of a message to another shard. They travel beside the fields, in one arena reference, and
 * the fields refer to their places in it. Consecutive messages with the same payloads, as a fan-out sends them, share
 * that arena reference and the receiver's one copy of it.
 */
import { readUint32, writeInt32 } from '../../src/base/bytes.ts';
import { copyBytes } from '../../src/base/copy.ts';
import { copyOf } from '../../src/records/payload.ts';
import type { ArenaMap } from '../memory/arena-map.ts';
import type { KernelArenaRef } from '../memory/arena-ref.ts';

/** The payloads that the encoder has met in one message. */
export class AttachmentList {
  readonly payloads: Uint8Array[] = [];
  bytes = 0;

  /** Returns the reference that takes the payload's place in the fields: its offset and its length. */
  add(payload: Uint8Array): Uint8Array {
    const reference = new Uint8Array(8);
    writeInt32(reference, 0, this.bytes);
    writeInt32(reference, 4, payload.length);
    this.payloads.push(payload);
    this.bytes += payload.length;
    return reference;
  }
}

export function attachedAt(reference: Uint8Array, attachments: Uint8Array): Uint8Array {
  const at = readUint32(reference, 0);
  return attachments.subarray(at, at + readUint32(reference, 4));
}

const writers = new WeakMap<ArenaMap, AttachmentWriter>();

/** One for all the links of a shard. */
export class AttachmentWriter {
  /** Holds the latest attachments, until {@link release}. */
  arenaRef: KernelArenaRef | null = null;
  /** Changes with the arena reference, so that the receiver can tell a repetition. */
  serial = 0;
  readonly #arenas: ArenaMap;
  #payloads: readonly Uint8Array[] = [];

  private constructor(arenas: ArenaMap) {
    this.#arenas = arenas;
  }

  static of(arenas: ArenaMap): AttachmentWriter {
    const writer = writers.get(arenas) ?? new AttachmentWriter(arenas);
    writers.set(arenas, writer);
    return writer;
  }

  /** Returns false if the arena has no room. */
  place({ payloads, bytes }: AttachmentList): boolean {
    const latest = this.#payloads;
    if (payloads.length === latest.length && payloads.every((payload, index) => payload === latest[index])) return true;
    this.release();
    this.arenaRef = this.#arenas.allocate(bytes);
    if (this.arenaRef === null) return false;
    let at = 0;
    for (const payload of payloads) {
      copyBytes(this.arenaRef.bytes, at, payload);
      at += payload.length;
    }
    this.#payloads = payloads;
    this.serial = (this.serial + 1) >>> 0;
    return true;
  }

  release(): void {
    if (this.arenaRef === null) return;
    this.arenaRef.release();
    this.arenaRef = null;
    this.#payloads = [];
  }
}

/** Serves one run of records from one ring. */
export class AttachmentReader {
  #serial = -1;
  #copy: Uint8Array | null = null;

  /** Actors keep payloads for as long as their clients take, so they get a copy outside the arena. */
  read(serial: number, shared: Uint8Array): Uint8Array {
    if (this.#copy === null || serial !== this.#serial) this.#copy = copyOf(shared);
    this.#serial = serial;
    return this.#copy;
  }
}
