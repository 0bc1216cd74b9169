/** Encodes the actor names in an envelope. The broker generates them, and they are always ASCII. */

/** Recent names by hash. A reused string needs no allocation, and maps find it by its stored hash. */
const recent = new Array<string>(4_096).fill('');

/** Returns the position after the name. */
export function writeName(into: Uint8Array, at: number, name: string): number {
  for (let i = 0; i < name.length; i++) into[at + i] = name.charCodeAt(i);
  return at + name.length;
}

export function readName(from: Uint8Array, at: number, length: number): string {
  let hash = 0;
  for (let i = 0; i < length; i++) hash = (Math.imul(hash, 31) + (from[at + i] as number)) | 0;
  const slot = hash & (recent.length - 1);
  const known = recent[slot] as string;
  if (known.length === length && isAt(known, from, at)) return known;
  const name = String.fromCharCode.apply(null, from.subarray(at, at + length) as unknown as number[]);
  recent[slot] = name;
  return name;
}

function isAt(name: string, bytes: Uint8Array, at: number): boolean {
  for (let i = 0; i < name.length; i++) if (name.charCodeAt(i) !== bytes[at + i]) return false;
  return true;
}
