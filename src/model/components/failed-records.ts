/** Tells a producer on which records of its batch an interceptor has failed, so that it can send the others again. */

export const FAILED_RECORD_HINT = "Correct the record or the plugin; the node's log has the plugin's error.";

/** Returns a bitmap in Base64. Record 0 is the lowest bit of the first byte. */
export function encodeFailed(indexes: readonly number[]): string {
  const bits = Buffer.alloc(1 + (indexes.reduce((max, index) => Math.max(max, index), 0) >> 3));
  for (const index of indexes) bits[index >> 3] = (bits[index >> 3] as number) | (1 << (index & 7));
  return bits.toString('base64');
}

export function decodeFailed(bitmap: string): (index: number) => boolean {
  const bits = Buffer.from(bitmap, 'base64');
  return (index) => ((bits[index >> 3] ?? 0) & (1 << (index & 7))) !== 0;
}
