/** Parses the header of HAProxy's PROXY protocol, versions 1 and 2, with which a proxy names the real ends of a connection. */
import { isIPv4, isIPv6, SocketAddress } from 'node:net';

export interface ProxiedEnds {
  readonly remoteAddress: string;
  readonly remotePort: number;
  readonly localAddress: string;
  readonly localPort: number;
  /** The client used TLS, which the proxy has terminated. */
  readonly encrypted: boolean;
}

/** `ends` is null for the proxy's own connections, such as health checks. `absent`: the bytes begin with something else. */
export type ProxyHeader =
  | { readonly length: number; readonly ends: ProxiedEnds | null }
  | 'incomplete'
  | 'absent'
  | 'malformed';

const V1_START = Buffer.from('PROXY ');
const V1_BYTES_MAX = 107;
const V2_START = Buffer.from('\r\n\r\n\0\r\nQUIT\n');
const V2_FIXED_BYTES = 16;
/** Cloud load balancers add fields of a few hundred bytes. */
export const V2_BYTES_MAX = 4_096;
const [V2_LOCAL, V2_PROXY] = [0x20, 0x21];
/** The size of an address, by the byte for the family and transport. */
const V2_ADDRESS_BYTES: Readonly<Record<number, number>> = { 17: 4, 33: 16 };
const TYPE_SSL = 0x20;
const CLIENT_SSL = 1;

const mayStart = (bytes: Buffer, start: Buffer): boolean =>
  bytes.subarray(0, start.length).equals(start.subarray(0, bytes.length));

export function parseProxyHeader(bytes: Buffer): ProxyHeader {
  if (mayStart(bytes, V1_START)) return parseText(bytes);
  return mayStart(bytes, V2_START) ? parseBinary(bytes) : 'absent';
}

function parseText(bytes: Buffer): ProxyHeader {
  const end = bytes.subarray(0, V1_BYTES_MAX).indexOf('\r\n');
  if (end < 0) return bytes.length < V1_BYTES_MAX ? 'incomplete' : 'malformed';
  const length = end + 2;
  const [, family, remoteAddress = '', localAddress = '', ...ports] = bytes.toString('latin1', 0, end).split(' ');
  if (family === 'UNKNOWN') return { length, ends: null };
  const isAddress = (text: string): boolean =>
    family === 'TCP4' ? isIPv4(text) : family === 'TCP6' && isIPv6(text) && !text.includes('%');
  const isPort = (text: string): boolean => /^\d{1,5}$/.test(text) && Number(text) <= 65_535;
  if (![remoteAddress, localAddress].every(isAddress) || ports.length !== 2 || !ports.every(isPort)) return 'malformed';
  const [remotePort, localPort] = ports.map(Number) as [number, number];
  return { length, ends: { remoteAddress, remotePort, localAddress, localPort, encrypted: false } };
}

function parseBinary(bytes: Buffer): ProxyHeader {
  if (bytes.length < V2_FIXED_BYTES) return 'incomplete';
  const command = bytes.readUInt8(12);
  const length = V2_FIXED_BYTES + bytes.readUInt16BE(14);
  if ((command !== V2_LOCAL && command !== V2_PROXY) || length > V2_BYTES_MAX) return 'malformed';
  if (bytes.length < length) return 'incomplete';
  const size = V2_ADDRESS_BYTES[bytes.readUInt8(13)];
  // The specification has a receiver fall back to the connection's own addresses for other families.
  if (command === V2_LOCAL || size === undefined) return { length, ends: null };
  const body = bytes.subarray(V2_FIXED_BYTES, length);
  if (body.length < 2 * size + 4) return 'malformed';
  const ends = {
    remoteAddress: formatIp(body.subarray(0, size)),
    localAddress: formatIp(body.subarray(size, 2 * size)),
    remotePort: body.readUInt16BE(2 * size),
    localPort: body.readUInt16BE(2 * size + 2),
    encrypted: usedTls(body.subarray(2 * size + 4)),
  };
  return { length, ends };
}

function formatIp(bytes: Buffer): string {
  if (bytes.length === 4) return bytes.join('.');
  return new SocketAddress({ address: bytes.toString('hex').replace(/.{4}(?!$)/g, '$&:'), family: 'ipv6' }).address;
}

/** @param fields each has a type, a 16-bit length and a value. */
function usedTls(fields: Buffer): boolean {
  for (let at = 0; at + 3 < fields.length; at += 3 + fields.readUInt16BE(at + 1))
    if (fields[at] === TYPE_SSL)
      return fields.readUInt16BE(at + 1) > 0 && (fields.readUInt8(at + 3) & CLIENT_SSL) !== 0;
  return false;
}
