/** Random identifiers. */
import type { Random } from '../runtime/ports.ts';

/** Formats 16 random bytes as a UUID. */
export function freshUuid(random: Random): string {
  const hex = Buffer.from(random.bytes(16)).toString('hex');
  return `${hex.slice(0, 8)}-${hex.slice(8, 12)}-${hex.slice(12, 16)}-${hex.slice(16, 20)}-${hex.slice(20)}`;
}
