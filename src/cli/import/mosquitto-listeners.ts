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

export const isLoopback = (host: string): boolean => /^(localhost|127(\.\d+){3}|::1)$/.test(host);
export const optionOf = ({ options }: Listener, name: string): string | undefined => options.get(name)?.value;

function kindOf(listener: Listener): Kind {
  const usesTls = listener.options.has('certfile');
  if (optionOf(listener, 'protocol') === 'websockets') return usesTls ? 'wssPort' : 'wsPort';
  return usesTls ? 'tlsPort' : 'port';
}

const hostOf = ({ host }: Listener): string => (host === '' ? '0.0.0.0' : isLoopback(host) ? '127.0.0.1' : host);
const reachOf = (host: string): number => (host === '::' ? 3 : host === '0.0.0.0' ? 2 : isLoopback(host) ? 0 : 1);

/** Returns why a listener cannot be opened at all, or null. */
function obstacleOf({ port, options }: Listener): string | null {
  if (!(Number.isInteger(port) && port >= 1 && port <= 65_535)) return 'its port must be from 1 to 65535';
  const option = ['mount_point', 'psk_hint', 'bind_interface'].find((name) => options.has(name));
  if (option !== undefined) return `${option} has no equivalent`;
  return options.has('certfile') && !options.has('keyfile') ? 'certfile needs keyfile' : null;
}

/** Keeps one listener of each kind, all on the same address and with the same certificate. */
export function chooseListeners(all: readonly Listener[], report: Report): Map<Kind, Listener> {
  const skip = ({ at, port }: Listener, why: string): void =>
    report(at, `skipped the listener on port ${port}: ${why}`);
  const usable = all.filter((listener) => {
    const obstacle = obstacleOf(listener);
    if (obstacle !== null) skip(listener, obstacle);
    return obstacle === null;
  });
  const [host = ''] = usable.map(hostOf).sort((a, b) => reachOf(b) - reachOf(a));
  const chosen = new Map<Kind, Listener>();
  for (const listener of usable) {
    const [kind, certificate] = [kindOf(listener), optionOf(listener, 'certfile')];
    const other = chosen.get('tlsPort') ?? chosen.get('wssPort');
    if (hostOf(listener) !== host && (reachOf(hostOf(listener)) < 2 || reachOf(host) < 2))
      skip(listener, `all MQTT listeners share mqtt.host, which is ${host}`);
    else if (chosen.has(kind))
      skip(listener, `there is one listener of each kind, and port ${chosen.get(kind)?.port} is that`);
    else if (certificate && other && optionOf(other, 'certfile') !== certificate)
      skip(listener, `a node has one certificate, that of port ${other.port}`);
    else chosen.set(kind, listener);
  }
  const plainWebSocket = chosen.get('wsPort');
  if (plainWebSocket && chosen.has('tlsPort') && !chosen.has('port') && !chosen.has('wssPort')) {
    skip(plainWebSocket, 'mqtt.wsPort uses TLS when mqtt.port does');
    chosen.delete('wsPort');
  }
  return chosen;
}

/** @param pathOf finds a file that the configuration names. */
export function listenerSettings(
  chosen: ReadonlyMap<Kind, Listener>,
  pathOf: (path: string) => string,
  report: Report,
): Settings {
  const listeners = [...chosen.values()];
  const [first] = listeners;
  if (first === undefined) return {};
  const [host = ''] = listeners.map(hostOf).sort((a, b) => reachOf(b) - reachOf(a));
  const settings: Settings = { 'mqtt.enabled': true, 'mqtt.host': host };
  // Beside a TLS port the main port would be open without TLS.
  const isTlsOnly = chosen.has('tlsPort') && !chosen.has('port');
  for (const [kind, { port }] of chosen) settings[`mqtt.${isTlsOnly && kind === 'tlsPort' ? 'port' : kind}`] = port;
  if (settings['mqtt.port'] === undefined) report(first.at, 'the node also serves plain MQTT on mqtt.port, 1883');
  if (chosen.has('wsPort') || chosen.has('wssPort')) settings['mqtt.wsOrigins'] = '*';
  const secure = chosen.get('tlsPort') ?? chosen.get('wssPort');
  if (secure === undefined) return settings;
  settings['tls.cert'] = pathOf(optionOf(secure, 'certfile') ?? '');
  settings['tls.key'] = pathOf(optionOf(secure, 'keyfile') ?? '');
  settings['tls.except'] = `native,kafka,${isTlsOnly ? '' : 'mqtt,'}amqp,rocketmq,admin`;
  const isOn = (listener: Listener, name: string): boolean => optionOf(listener, name) === 'true';
  for (const listener of listeners.filter((one) => isOn(one, 'require_certificate'))) {
    const authority = optionOf(listener, 'cafile');
    if (isOn(listener, 'use_identity_as_username') && authority !== undefined) settings['tls.ca'] = pathOf(authority);
    report(
      listener.at,
      settings['tls.ca'] === undefined
        ? 'require_certificate is not enforced: clients log in with their passwords alone'
        : 'require_certificate is not enforced: a certificate logs a client in, and so does a password',
    );
  }
  return settings;
}
