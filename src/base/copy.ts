/**
 * Copies payload between private and shared memory. All batch copies go through here, which makes them easy to find.
 */

/** Below this size the native call costs more than it saves. */
const NATIVE_FROM_BYTES = 512;

/**
 * Copies `bytes` to position `at` of `into`. The ranges must not overlap.
 *
 * On shared memory, `set` uses atomic loads and stores, byte by byte unless both sides are aligned alike (5 GB/s).
 * `fill` with a pattern of the exact length is a single memcpy.
 */
export function copyBytes(into: Uint8Array, at: number, bytes: Uint8Array): void {
  if (bytes.length < NATIVE_FROM_BYTES) into.set(bytes, at);
  else Buffer.prototype.fill.call(into, bytes, at, at + bytes.length);
}

/** Concatenates the parts into a new array. Not for the produce or fetch path. */
export function join(parts: readonly Uint8Array[]): Uint8Array {
  const bytes = new Uint8Array(parts.reduce((sum, part) => sum + part.length, 0));
  let at = 0;
  for (const part of parts) {
    bytes.set(part, at);
    at += part.length;
  }
  return bytes;
}
