/**
 * How the broker holds large values outside the arena. Such a payload gets one private buffer, which is never modified,
 * and is passed on as a view: encoders put their own bytes around it, and all receivers of a fan-out share it.
 */
import { copyBytes } from '../base/copy.ts';
import { KIB } from '../model/limits.ts';

/** Below this size, copying a value costs less than handling it as a view of its own. */
const PAYLOAD_BYTES_MIN = 8 * KIB;
/** A payload that has to wait may keep a buffer of up to this many times its size in memory. */
const PINNED_FACTOR_MAX = 2;

export const isPayload = ({ length }: { readonly length: number }): boolean => length >= PAYLOAD_BYTES_MIN;

/** Whether a writer may keep the view instead of copying it. Shared memory is reused once its lease is released. */
export const mayKeep = (view: Uint8Array): boolean => isPayload(view) && !(view.buffer instanceof SharedArrayBuffer);

/** The caller must overwrite all of it, because a large buffer is not cleared. */
export function allocate(length: number): Uint8Array {
  return length < PAYLOAD_BYTES_MIN ? new Uint8Array(length) : new Uint8Array(Buffer.allocUnsafeSlow(length).buffer);
}

/** Copies bytes to a buffer of their own. */
export function copyOf(bytes: Uint8Array): Uint8Array {
  if (!isPayload(bytes)) return new Uint8Array(bytes);
  const copy = allocate(bytes.length);
  copyBytes(copy, 0, bytes);
  return copy;
}

export const totalLength = (views: readonly Uint8Array[]): number => views.reduce((sum, { length }) => sum + length, 0);

/**
 * Whether a payload is a small part of a private buffer, such as one record of a long read.
 * @param usedBytes how much of that buffer the holder needs in all.
 */
export const pinsMore = (view: Uint8Array, usedBytes = view.length): boolean =>
  mayKeep(view) && view.buffer.byteLength > PINNED_FACTOR_MAX * usedBytes;

const unpinnedCopies = new WeakMap<Uint8Array, Uint8Array>();

/** For a payload that has to wait: itself, or if it {@link pinsMore}, a copy that all its holders share. */
export function unpinned(payload: Uint8Array): Uint8Array {
  if (!pinsMore(payload)) return payload;
  const copy = unpinnedCopies.get(payload) ?? copyOf(payload);
  unpinnedCopies.set(payload, copy);
  return copy;
}

export const joined = (views: readonly Uint8Array[]): Uint8Array =>
  views.length === 1 ? (views[0] as Uint8Array) : Buffer.concat(views);

/** Joins each run of small views, so that a write has few pieces. Payloads are not copied. */
export function joinSmall(views: readonly Uint8Array[]): readonly Uint8Array[] {
  if (views.length < 2) return views;
  const pieces: Uint8Array[] = [];
  let from = 0;
  for (let at = 0; at <= views.length; at++) {
    const view = views[at];
    if (view !== undefined && !isPayload(view)) continue;
    if (at > from) pieces.push(joined(views.slice(from, at)));
    if (view !== undefined) pieces.push(view);
    from = at + 1;
  }
  return pieces;
}
