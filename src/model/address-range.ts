/** IP addresses and CIDR ranges as 128-bit numbers. IPv4 is mapped into IPv6, so both spellings of an address match. */

export interface AddressRange {
  readonly address: bigint;
  /** Number of low bits that may differ. */
  readonly hostBits: bigint;
}

/** Stands for the address of a client that has reset its connection, or that its proxy has not named. */
export const UNKNOWN_ADDRESS = 'unknown';

const DOTTED = /(?<=:)(\d{1,3})\.(\d{1,3})\.(\d{1,3})\.(\d{1,3})$/;
const IPV4 = /^(\d{1,3})\.(\d{1,3})\.(\d{1,3})\.(\d{1,3})$/;
const IPV4_PREFIX = 0xffff;

/** Returns null if the text is not an IP address. */
export function parseAddress(text: string): bigint | null {
  // Every connection's address is parsed, so the common form takes a short way.
  const octets = IPV4.exec(text)?.slice(1).map(Number);
  if (octets?.every((octet) => octet < 256))
    return BigInt(octets.reduce((sum, octet) => sum * 256 + octet, IPV4_PREFIX));
  const hex = (text.includes(':') ? text.replace(/%[\w.-]+$/, '') : `::ffff:${text}`).replace(DOTTED, (dotted) => {
    const [a, b, c, d] = dotted.split('.').map((octet) => Number(octet).toString(16).padStart(2, '0'));
    return `${a}${b}:${c}${d}`;
  });
  if (!/[.:]/.test(text)) return null;
  const [head = [], tail, extra] = hex.split('::').map((half) => (half === '' ? [] : half.split(':')));
  const missing = 8 - head.length - (tail?.length ?? 0);
  if (extra !== undefined || (tail === undefined ? missing !== 0 : missing < 1)) return null;
  const groups = [...head, ...new Array<string>(missing).fill('0'), ...(tail ?? [])];
  if (!groups.every((group) => /^[\da-f]{1,4}$/i.test(group))) return null;
  return BigInt(`0x${groups.map((group) => group.padStart(4, '0')).join('')}`);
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
