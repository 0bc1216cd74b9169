/** IP addresses and CIDR ranges as 128-bit numbers. IPv4 is mapped into IPv6, so both spellings of an address match. */
import { isIPv6 } from 'node:net';
import ipaddr from 'ipaddr.js';

export interface AddressRange {
  readonly address: bigint;
  /** Number of low bits that may differ. */
  readonly hostBits: bigint;
}

/** Stands for the address of a client that has reset its connection, or that its proxy has not named. */
export const UNKNOWN_ADDRESS = 'unknown';

/** Returns null if the text is not an IP address. */
export function parseAddress(text: string): bigint | null {
  // ipaddr.js would take an octet with a leading zero for octal, and ::1.2.3.4 for a mapped address.
  const mapped = text.includes(':') ? text.replace(/%[\w.-]+$/, '') : `::ffff:${text}`;
  const address = mapped.replace(/\b0{1,2}(?=\d)/g, '').replace(/^::(?=\d+\.)/, '0::');
  if (!/[.:]/.test(text) || address.includes('%') || !isIPv6(address)) return null;
  return ipaddr.IPv6.parse(address).parts.reduce((sum, part) => (sum << 16n) | BigInt(part), 0n);
}

/** Reads `address` or `address/bits`. Returns null if the text is neither. */
export function parseRange(text: string): AddressRange | null {
  const [, host = '', bits] = /^([^/]{1,64})(?:\/(\d{1,3}))?$/.exec(text) ?? [];
  const address = parseAddress(host);
  const hostBits = bits === undefined ? 0 : (host.includes(':') ? 128 : 32) - Number(bits);
  return address === null || hostBits < 0 ? null : { address, hostBits: BigInt(hostBits) };
}

export const inRange = (range: AddressRange | null, address: bigint | null): boolean =>
  range !== null && address !== null && (range.address ^ address) >> range.hostBits === 0n;

/** Names the range of this size that has the address. No key is the start of another. */
export const rangeKey = (address: bigint, hostBits: bigint): string =>
  `${hostBits}:${(address >> hostBits).toString(16)};`;
