/** Parses the header of HAProxy's PROXY protocol, versions 1 and 2, with which a proxy names the real ends of a connection. */
import { isUtf8 } from 'node:buffer';
import { isIPv4, isIPv6, SocketAddress } from 'node:net';

export interface ProxiedEnds {
  readonly remoteAddress: string;
  readonly remotePort: number;
  readonly localAddress: string;
  readonly localPort: number;
  /** The client used TLS, which the proxy has terminated. */
  readonly encrypted: boolean;
  /** The common name of the client's certificate, if the proxy has verified it. */
  readonly certificate?: string;
}

/** `ends` is null if the header has no IP addresses. `absent`: the bytes begin with something else. */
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
const TYPE_SSL_COMMON_NAME = 0x22;
/** A byte of flags, and the 32-bit result of the certificate's verification. Further fields follow. */
const SSL_FIXED_BYTES = 5;
const CLIENT_SSL = 1;
/** The client has presented a certificate on this connection, or in the TLS session that it has resumed. */
const CLIENT_CERTIFICATE = 2 | 4;

const mayStart = (bytes: Buffer, start: Buffer): boolean =>
  bytes.subarray(0, start.length).equals(start.subarray(0, bytes.length));

export function parseProxyHeader(bytes: Buffer): ProxyHeader {
  if (mayStart(bytes, V1_START)) return parseText(bytes);
  return mayStart(bytes, V2_START) ? parseBinary(bytes) : 'absent';
}

/** Whether a valid header belongs to a connection of the proxy itself, such as a health check. */
export const isProxysOwn = (header: Buffer): boolean => mayStart(header, V2_START) && header[12] === V2_LOCAL;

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
  if (command === V2_LOCAL || size === undefined) return { length, ends: null };
  const body = bytes.subarray(V2_FIXED_BYTES, length);
  if (body.length < 2 * size + 4) return 'malformed';
  const ends = {
    remoteAddress: formatIp(body.subarray(0, size)),
    localAddress: formatIp(body.subarray(size, 2 * size)),
    remotePort: body.readUInt16BE(2 * size),
    localPort: body.readUInt16BE(2 * size + 2),
    ...tlsOf(body.subarray(2 * size + 4)),
  };
  return { length, ends };
}

function formatIp(bytes: Buffer): string {
  if (bytes.length === 4) return bytes.join('.');
  return new SocketAddress({ address: bytes.toString('hex').replace(/.{4}(?!$)/g, '$&:'), family: 'ipv6' }).address;
}

function tlsOf(fields: Buffer): Pick<ProxiedEnds, 'encrypted' | 'certificate'> {
  const ssl = findField(fields, TYPE_SSL);
  const flags = ssl?.[0] ?? 0;
  if (ssl === undefined || (flags & CLIENT_SSL) === 0) return { encrypted: false };
  const name = findField(ssl.subarray(SSL_FIXED_BYTES), TYPE_SSL_COMMON_NAME);
  // HAProxy also reports a successful verification if the client had no certificate.
  const isVerified = name !== undefined && (flags & CLIENT_CERTIFICATE) !== 0 && ssl.readUInt32BE(1) === 0;
  const isUsable = isVerified && name.length > 0 && isUtf8(name) && !name.includes(0);
  return isUsable ? { encrypted: true, certificate: name.toString() } : { encrypted: true };
}

/** Each field has a type, a 16-bit length and a value. A truncated field is not returned. */
function findField(fields: Buffer, type: number): Buffer | undefined {
  for (let at = 0; at + 3 <= fields.length; ) {
    const end = at + 3 + fields.readUInt16BE(at + 1);
    if (fields[at] === type && end <= fields.length) return fields.subarray(at + 3, end);
    at = end;
  }
  return undefined;
}
