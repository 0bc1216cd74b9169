/** Random identifiers. */
import type { Random } from '../runtime/ports.ts';

/** Formats 16 random bytes as a UUID. */
export function freshUuid(random: Random): string {
  const hex = [...random.bytes(16)].map((byte) => byte.toString(16).padStart(2, '0')).join('');
  return hex.replace(/^(.{8})(.{4})(.{4})(.{4})/, '$1-$2-$3-$4-');
}
