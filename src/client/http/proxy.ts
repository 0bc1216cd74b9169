/** Chooses the forward proxy for a URL from the usual variables, and opens tunnels through it. */
import { request as plainRequest } from 'node:http';
import { request as secureRequest } from 'node:https';
import { BlockList, isIP, type Socket } from 'node:net';
import { unescape as decodeLeniently } from 'node:querystring';
import { formatHostPort } from '../../base/host-port.ts';
import { withAuthorities } from './authorities.ts';

const LOOPBACK = ['localhost', '127.0.0.0/8', '::1', '0.0.0.0', '::'];
/** A proxy would reach its own link, and return the credentials of its own cloud instance. */
const LINK_LOCAL = ['169.254.0.0/16', 'fe80::/10', 'fd00:ec2::/32', 'metadata.google.internal'];

export const isSecure = ({ protocol }: URL): boolean => protocol === 'https:' || protocol === 'wss:';
export const hostOf = ({ hostname }: URL): string => hostname.replace(/^\[|\]$/g, '');
export const portOf = (url: URL): number => Number(url.port || (isSecure(url) ? 443 : 80));

/** The login in a URL as the value of an Authorization header. */
export const basicLoginOf = ({ username, password }: URL): string | undefined =>
  username || password
    ? `Basic ${Buffer.from(decodeLeniently(`${username}:${password}`)).toString('base64')}`
    : undefined;

function isInSubnet(address: string, subnet: string): boolean {
  const [, network = '', bits] = /^([^/]+)(?:\/(\d+))?$/.exec(subnet) ?? [];
  const bitsMax = isIP(network) === 4 ? 32 : 128;
  if (isIP(network) === 0 || Number(bits) > bitsMax) return false;
  const familyOf = (one: string) => (isIP(one) === 4 ? 'ipv4' : 'ipv6');
  const list = new BlockList();
  list.addSubnet(network, Number(bits ?? bitsMax), familyOf(network));
  return list.check(address, familyOf(address));
}

/** An entry is `*`, a domain with its subdomains, an address or a subnet, and may end with a port. Names are not resolved. */
function matches(url: URL, entries: readonly string[]): boolean {
  const host = hostOf(url).replace(/\.$/, '');
  return entries.some((entry) => {
    const [, name = entry, port] = /^\[(.+)\](?::(\d+))?$/.exec(entry) ?? /^([^:]+):(\d+)$/.exec(entry) ?? [];
    if (port !== undefined && Number(port) !== portOf(url)) return false;
    if (name === '*') return true;
    return isIP(host) ? isInSubnet(host, name) : `.${host}`.endsWith(`.${name.replace(/^\*?\.|\.$/g, '')}`);
  });
}

/**
 * Returns null for a direct connection.
 * @throws if the variable is not the URL of an HTTP proxy, because the request must not bypass it.
 */
export function proxyFor(url: URL, environment: NodeJS.ProcessEnv = process.env): URL | null {
  const names = isSecure(url) ? ['https_proxy', 'HTTPS_PROXY'] : ['http_proxy', 'HTTP_PROXY'];
  const name = names.find((one) => environment[one]?.trim());
  if (name === undefined) return null;
  const exempt = (environment.no_proxy || environment.NO_PROXY || '').toLowerCase().match(/[^\s,]+/g) ?? [];
  if (matches(url, [...LINK_LOCAL, ...exempt])) return null;
  const address = String(environment[name])
    .trim()
    .replace(/^(?!\w+:\/\/)/, 'http://');
  const proxy = /^https?:/i.test(address) && URL.canParse(address) ? new URL(address) : null;
  // Node's own switch covers loopback too. Secrets may go there as plain text, so they must not leave this machine.
  if (matches(url, LOOPBACK))
    return environment.NODE_USE_ENV_PROXY === '1' && proxy !== null && matches(proxy, LOOPBACK) ? proxy : null;
  // The value may have a password.
  if (proxy === null) throw new Error(`${name} must be an http or https URL, such as http://proxy.example.com:3128`);
  return proxy;
}

/** The options of a request to the proxy itself. Its certificate must have its own name, not that in the Host header. */
export function optionsForProxy(proxy: URL, headers: object) {
  const [host, login] = [hostOf(proxy), basicLoginOf(proxy)];
  return {
    host,
    port: portOf(proxy),
    headers: { ...headers, ...(login && { 'proxy-authorization': login }) },
    ...(isSecure(proxy) && { ...withAuthorities(), servername: isIP(host) ? '' : host }),
  };
}

/** A refusal is an error, so that no caller takes the proxy's status for the server's. */
export function openTunnel(proxy: URL, url: URL, signal: AbortSignal): Promise<Socket> {
  const path = formatHostPort(hostOf(url), portOf(url));
  return new Promise((resolve, reject) => {
    const options = { ...optionsForProxy(proxy, { host: path }), method: 'CONNECT', path, agent: false, signal };
    (isSecure(proxy) ? secureRequest : plainRequest)(options)
      .on('connect', ({ statusCode = 0 }, socket) => {
        if (statusCode >= 200 && statusCode < 300) return resolve(socket.setNoDelay());
        socket.destroy();
        reject(new Error(`the proxy ${proxy.host} refused a connection to ${path} with status ${statusCode}`));
      })
      .on('error', (error: NodeJS.ErrnoException) =>
        reject(new Error(`cannot use the proxy ${proxy.host}: ${error.message || error.code}`)),
      )
      .end();
  });
}
