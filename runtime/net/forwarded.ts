/**
 * Finds the client of an HTTP request in `X-Forwarded-For` and `X-Forwarded-Proto`, or in `Forwarded` (RFC 7239).
 *
 * Each proxy appends the address of its own peer, so a header begins with text that the client has chosen. It is
 * therefore read from the end, and only as far as each entry was written by a trusted proxy.
 */
import type { IncomingHttpHeaders } from 'node:http';
import { isIP, SocketAddress } from 'node:net';

export interface ForwardedClient {
  /** Undefined if the proxy has written something other than an IP address. */
  readonly address: string | undefined;
  /** 0 if the proxy has not reported it. */
  readonly port: number;
  /** Whether the client used TLS. Undefined if the proxy has not reported it. */
  readonly encrypted: boolean | undefined;
}

const TOKEN = /[\w!#$%&'*+.^`|~-]+/.source;
/** Proxies often omit the quotes that RFC 7239 requires around an IPv6 address or a port. */
const PARAMETER = new RegExp(String.raw`\s*(?:(${TOKEN})=(?:"((?:[^"\\]|\\.)*)"|([^\s";]+))\s*)?(?:;|$)`, 'gy');
const WITH_PORT = /^(?:\[([^\]]+)\]|([\d.]+))(?::(?:(\d{1,5})|_[\w.-]+))?$/;
const UNREADABLE: ForwardedClient = { address: undefined, port: 0, encrypted: undefined };

const isLoopback = (address = ''): boolean => /^((::ffff:)?127\.|::1$)/.test(address);
const isSecure = (scheme: string): boolean => /^(https|wss)$/i.test(scheme.trim());

/**
 * Returns null if the request has no header with an address.
 * @param names the headers that the proxies set. Any other one comes from the client.
 * @param peer the trusted proxy that has sent the request.
 */
export function forwardedClient(
  headers: IncomingHttpHeaders,
  names: readonly string[],
  peer: string,
  isTrusted: (address: string) => boolean,
): ForwardedClient | null {
  const read = (name: string): string | undefined => (names.includes(name) ? headers[name]?.toString() : undefined);
  const [standard, addresses] = [read('forwarded'), read('x-forwarded-for')];
  if (standard === undefined && addresses === undefined) return null;
  const hops = standard === undefined ? listedHops(addresses ?? '', read('x-forwarded-proto')) : standardHops(standard);
  let client: ForwardedClient = { address: peer, port: 0, encrypted: undefined };
  for (const hop of hops) {
    // The loopback address of another machine must not pass for ours.
    client = isLoopback(hop.address) && !isLoopback(client.address) ? { ...hop, address: client.address } : hop;
    if (hop.address === undefined || !isTrusted(hop.address)) break;
  }
  return client;
}

/**
 * Yields the last entry first. Some proxies append to the list of schemes and others replace it, so a scheme cannot be
 * matched with an address. A hop counts as encrypted only if every scheme that may be its own is secure.
 */
function* listedHops(addresses: string, schemes: string | undefined): Generator<ForwardedClient> {
  const unread = schemes?.split(',');
  let encrypted = unread && true;
  for (const text of addresses.split(',').reverse()) {
    encrypted &&= isSecure(unread?.pop() ?? 'https');
    yield { ...parseNode(text.trim()), encrypted };
  }
}

/** Yields the last element first. Quotes are paired from the end, so that a client's open quote swallows nothing. */
function* standardHops(header: string): Generator<ForwardedClient> {
  let end = header.length;
  let isQuoted = false;
  for (let at = end - 1; at >= 0; at--) {
    if (header[at] === '"' && !(isQuoted && header[at - 1] === '\\')) isQuoted = !isQuoted;
    if (header[at] !== ',' || isQuoted) continue;
    yield parseElement(header.slice(at + 1, end));
    end = at;
  }
  yield parseElement(header.slice(0, end));
}

function parseElement(element: string): ForwardedClient {
  const values = new Map<string, string>();
  let parsedTo = 0;
  for (const [text, name, quoted, plain = ''] of element.matchAll(PARAMETER)) {
    parsedTo += text.length;
    if (name === undefined) continue;
    if (values.has(name.toLowerCase())) return UNREADABLE;
    values.set(name.toLowerCase(), quoted?.replace(/\\(.)/g, '$1') ?? plain);
  }
  if (parsedTo < element.length) return UNREADABLE;
  const scheme = values.get('proto');
  return { ...parseNode(values.get('for') ?? ''), encrypted: scheme === undefined ? undefined : isSecure(scheme) };
}

/** Returns the address in the spelling of a socket, because throttles and logs compare addresses as text. */
function parseNode(text: string): Pick<ForwardedClient, 'address' | 'port'> {
  const [, bracketed, dotted, port = '0'] = WITH_PORT.exec(text) ?? [];
  const given = bracketed ?? dotted ?? text;
  const version = given.includes('%') ? 0 : isIP(given);
  if (version === 0 || Number(port) > 65_535) return UNREADABLE;
  const { address } = new SocketAddress({ address: given, family: version === 4 ? 'ipv4' : 'ipv6' });
  return { address: address.replace(/^::ffff:(?=\d+\.)/, ''), port: Number(port) };
}
