/** Turns Mosquitto's listeners into settings. A listener that cannot be opened as narrowly as it was is left out. */
import type { Directive } from './mosquitto-files.ts';
import type { ImportPlan, Report } from './plan.ts';

export interface Listener {
  readonly at: string;
  readonly port: number;
  /** Empty for all addresses. */
  readonly host: string;
  /** The last directive of each name in the listener's section. */
  readonly options: ReadonlyMap<string, Directive>;
}

type Settings = Record<string, ImportPlan['settings'][string]>;
type Kind = 'port' | 'tlsPort' | 'wsPort' | 'wssPort';

const DEFAULT_PORT = 1883;
/** The highest value of `limits.connections`. */
const CONNECTIONS_MAX = 1_000_000;

export const isLoopback = (host: string): boolean => /^(localhost|127(\.\d+){3}|::1)$/.test(host);
export const optionOf = ({ options }: Listener, name: string): string | undefined => options.get(name)?.value;
export const isOn = (listener: Listener, name: string): boolean => optionOf(listener, name) === 'true';

/** The value of `mqtt.clientCertificates` for a listener that has no obstacle. */
export function certificatesOf(listener: Listener): 'optional' | 'required' | 'identity' {
  const { options } = listener;
  if (!options.has('certfile') || !isOn(listener, 'require_certificate')) return 'optional';
  const isOnlyCheck = isOn(listener, 'allow_anonymous') && !options.has('password_file') && !options.has('acl_file');
  return isOnlyCheck || isOn(listener, 'use_identity_as_username') ? 'identity' : 'required';
}

function kindOf(listener: Listener): Kind {
  const usesTls = listener.options.has('certfile');
  if (optionOf(listener, 'protocol') === 'websockets') return usesTls ? 'wssPort' : 'wsPort';
  return usesTls ? 'tlsPort' : 'port';
}

const hostOf = ({ host }: Listener): string => (host === '' ? '0.0.0.0' : isLoopback(host) ? '127.0.0.1' : host);
const reachOf = (host: string): number => (host === '0.0.0.0' ? 2 : isLoopback(host) ? 0 : 1);

/** Returns why a listener cannot be opened at all, or null. */
function obstacleOf(listener: Listener): string | null {
  const { port, host, options } = listener;
  if (!(Number.isInteger(port) && port >= 1 && port <= 65_535)) return 'its port must be from 1 to 65535';
  const option = ['mount_point', 'psk_hint', 'bind_interface'].find((name) => options.has(name));
  if (option !== undefined) return `${option} has no equivalent`;
  if (/^[0:]*:[0:]*$/.test(host) || (host === '' && optionOf(listener, 'socket_domain') === 'ipv6'))
    return 'it accepts only IPv6, whereas the address :: in mqtt.host accepts IPv4 too';
  if (options.has('enable_proxy_protocol')) return proxyObstacleOf(listener);
  return options.has('certfile') ? tlsObstacleOf(listener) : plainObstacleOf(listener);
}

/** Mosquitto 2.1 checks TLS and certificates in the proxy's header (`src/proxy_v2.c`), and never starts TLS itself. */
function proxyObstacleOf(listener: Listener): string | null {
  const check = ['require_certificate', 'proxy_protocol_v2_require_tls'].find((name) => isOn(listener, name));
  if (check)
    return `${check} relies on the proxy's header, and the file does not say which proxy to trust; set proxy.addresses, proxy.listeners and, for certificates, proxy.certificateListeners and mqtt.clientCertificates`;
  return listener.options.has('certfile') ? 'certfile cannot be combined with enable_proxy_protocol' : null;
}

/** Only a plain MQTT listener that takes no name from a certificate ignores `require_certificate` in both 2.0 and 2.1. */
function plainObstacleOf(listener: Listener): string | null {
  if (!isOn(listener, 'require_certificate')) return null;
  if (isOn(listener, 'use_identity_as_username'))
    return 'without certfile, Mosquitto 2.1 refuses every client because of require_certificate and use_identity_as_username';
  return kindOf(listener) === 'wsPort' ? 'require_certificate needs certfile' : null;
}

function tlsObstacleOf(listener: Listener): string | null {
  const { options } = listener;
  const usesIdentity = isOn(listener, 'use_identity_as_username');
  if (!options.has('keyfile')) return 'certfile needs keyfile';
  // The version is the lowest one that Mosquitto accepts.
  if (!/^tlsv1(\.[12])?$/.test(optionOf(listener, 'tls_version') ?? 'tlsv1.2'))
    return 'tls_version cannot be kept, because a node accepts TLS 1.2 and 1.3; to allow both, remove the line from a copy of the file';
  const ciphers = ['ciphers', 'ciphers_tls1.3'].find((name) => options.has(name));
  if (ciphers)
    return `${ciphers} has no equivalent; to allow the default ciphers of Node.js, remove the line from a copy of the file`;
  if (isOn(listener, 'use_subject_as_username') && !usesIdentity) return 'use_subject_as_username has no equivalent';
  if (!isOn(listener, 'require_certificate'))
    return usesIdentity ? 'use_identity_as_username refuses every client without require_certificate' : null;
  if (options.has('crlfile')) return 'crlfile has no equivalent, so revoked certificates would be accepted';
  return options.has('cafile') ? null : 'require_certificate needs the authorities in a cafile';
}

const clientCheckOf = (listener: Listener): string =>
  certificatesOf(listener) === 'optional' ? '' : `${certificatesOf(listener)} ${optionOf(listener, 'cafile')}`;

/**
 * Keeps one of the candidates of each kind, all on the same address and with the same certificate.
 * @param all also has the listeners that are already left out.
 */
export function chooseListeners(
  candidates: readonly Listener[],
  all: readonly Listener[],
  report: Report,
): Map<Kind, Listener> {
  const skip = ({ at, port }: Listener, why: string): void =>
    report(at, `skipped the listener on port ${port}: ${why}`);
  const usable = candidates.filter((listener) => {
    const obstacle = obstacleOf(listener);
    if (obstacle !== null) skip(listener, obstacle);
    return obstacle === null;
  });
  const [host = ''] = usable.map(hostOf).sort((a, b) => reachOf(b) - reachOf(a));
  const chosen = new Map<Kind, Listener>();
  for (const listener of usable) {
    const [kind, certificate] = [kindOf(listener), optionOf(listener, 'certfile')];
    const other = chosen.get('tlsPort') ?? chosen.get('wssPort');
    if (hostOf(listener) !== host) skip(listener, `all MQTT listeners share mqtt.host, which is ${host}`);
    else if (chosen.has(kind))
      skip(listener, `there is one listener of each kind, and port ${chosen.get(kind)?.port} is that`);
    else if (certificate && other && optionOf(other, 'certfile') !== certificate)
      skip(listener, `a node has one certificate, that of port ${other.port}`);
    else if (certificate && other && clientCheckOf(other) !== clientCheckOf(listener))
      skip(listener, `all TLS listeners check client certificates as port ${other.port} does`);
    else chosen.set(kind, listener);
  }
  const plainWebSocket = chosen.get('wsPort');
  if (plainWebSocket && chosen.has('tlsPort') && !chosen.has('port') && !chosen.has('wssPort')) {
    skip(plainWebSocket, 'mqtt.wsPort uses TLS when mqtt.port does');
    chosen.delete('wsPort');
  }
  // A node always opens its main port, which must not take the place of a listener that was left out.
  const isDisplaced = all.some((one) => one.port === DEFAULT_PORT && ![...chosen.values()].includes(one));
  if (isDisplaced && !chosen.has('port') && !chosen.has('tlsPort')) {
    for (const listener of chosen.values())
      skip(listener, `the node would also serve port ${DEFAULT_PORT}, whose listener is left out`);
    chosen.clear();
  }
  return chosen;
}

/** All ports have the same limit, so the lowest one counts. Mosquitto takes 0 and negative numbers as no limit. */
export function connectionLimit(listeners: readonly Listener[], report: Report): Settings {
  const perPort = ({ name, value }: Directive): number =>
    Number.parseInt(value, 10) / (name === 'max_connections' ? 1 : listeners.length);
  const [lowest] = listeners
    .flatMap(({ options }) => [...options.values()])
    .filter((option) => option.name.endsWith('max_connections') && perPort(option) > 0)
    .sort((a, b) => perPort(a) - perPort(b));
  if (lowest === undefined) return {};
  report(
    lowest.at,
    `${lowest.name} becomes limits.connections, which applies to each port of every protocol, and is divided among the shards`,
  );
  return { 'limits.connections': Math.min(CONNECTIONS_MAX, Math.max(1, Math.floor(perPort(lowest)))) };
}

/** @param pathOf finds a file that the configuration names. */
export function listenerSettings(
  chosen: ReadonlyMap<Kind, Listener>,
  pathOf: (option: Directive) => string,
  report: Report,
): Settings {
  const listeners = [...chosen.values()];
  const [first] = listeners;
  if (first === undefined) return { 'mqtt.enabled': false };
  for (const listener of listeners) {
    const proxy = listener.options.get('enable_proxy_protocol');
    if (proxy)
      report(
        proxy.at,
        `skipped ${proxy.name}: the port takes direct connections until you set proxy.listeners and proxy.addresses`,
      );
    if (isOn(listener, 'require_certificate') && !listener.options.has('certfile'))
      report(listener.at, 'require_certificate has no effect without certfile, here as in Mosquitto');
  }
  const settings: Settings = { 'mqtt.enabled': true, 'mqtt.host': hostOf(first) };
  // The main port is always open, and must not offer a way around TLS.
  const isTlsOnly = !chosen.has('port') && (chosen.has('tlsPort') || !chosen.has('wsPort'));
  for (const [kind, { port }] of chosen) settings[`mqtt.${isTlsOnly && kind === 'tlsPort' ? 'port' : kind}`] = port;
  if (settings['mqtt.port'] === undefined)
    report(first.at, `the node also serves ${isTlsOnly ? 'MQTT over TLS' : 'plain MQTT'} on mqtt.port, 1883`);
  if (chosen.has('wsPort') || chosen.has('wssPort')) settings['mqtt.wsOrigins'] = '*';
  const secure = chosen.get('tlsPort') ?? chosen.get('wssPort');
  if (secure === undefined) return settings;
  const fileOf = (name: string): string => pathOf(secure.options.get(name) as Directive);
  settings['tls.cert'] = fileOf('certfile');
  settings['tls.key'] = fileOf('keyfile');
  settings['tls.except'] = `native,kafka,${isTlsOnly ? '' : 'mqtt,'}amqp,rocketmq,admin`;
  if (certificatesOf(secure) === 'optional') return settings;
  if (secure.options.has('capath')) report(secure.at, 'skipped capath: only the authorities in cafile are trusted');
  return { ...settings, 'tls.ca': fileOf('cafile'), 'mqtt.clientCertificates': certificatesOf(secure) };
}
