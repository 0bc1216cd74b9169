/** Derives each listener's transport from the settings. A port setting named `wsPort`, `wssPort` or `quicPort` selects that transport. */

import type { ListenOptions, ProxyOptions } from '../../../runtime/ports.ts';
import { KIB } from '../../model/limits.ts';
import { LISTENERS, PLAIN_TWINS, usesQuic } from '../../model/listeners.ts';
import { ENVELOPE_BYTES, GRPC_METHODS, GRPC_SERVICE } from '../../model/rocketmq/options.ts';
import { tlsOf } from '../../settings/auth.ts';
import { enabledListeners } from '../../settings/listeners.ts';
import { splitList } from '../../settings/parsers.ts';
import type { Settings } from '../../settings/settings.ts';

/** WebSocket subprotocols and ALPN ids. */
const PROTOCOL_IDS: Readonly<Record<string, readonly string[]>> = { native: ['callboard'], mqtt: ['mqtt', 'mqttv3.1'] };
/** Native clients split their frames, whereas most MQTT clients send each packet as one message. */
const NATIVE_MESSAGE_BYTES_MAX = 128 * KIB;

/** The node's own services, its command line and health probes use these directly, perhaps from a proxy's address. */
const ALSO_DIRECT = ['native', 'admin'];

export function proxyOf(settings: Settings, name: string): ProxyOptions | undefined {
  const isIn = (listeners: string): boolean => splitList(listeners).includes(name);
  const proxyProtocol = isIn(settings['proxy.listeners']);
  const httpHeaders = isIn(settings['proxy.httpListeners']) ? splitList(settings['proxy.headers'].toLowerCase()) : [];
  const terminatesTls = isIn(settings['proxy.tlsListeners']);
  if (!proxyProtocol && httpHeaders.length === 0 && !terminatesTls) return undefined;
  return {
    addresses: splitList(settings['proxy.addresses']),
    required: !ALSO_DIRECT.includes(name),
    proxyProtocol,
    certificates: isIn(settings['proxy.certificateListeners']),
    httpHeaders,
    terminatesTls,
  };
}

function certificateOf(settings: Settings, name: string, protocol: string): ListenOptions['tls'] {
  if (PLAIN_TWINS[name]) return tlsOf(settings);
  if (enabledListeners(settings).some((other) => PLAIN_TWINS[other.name] === name)) return undefined;
  return tlsOf(settings, name === 'outside' ? name : protocol);
}

export function transportOf(settings: Settings, name: string): Omit<ListenOptions, 'host' | 'port' | 'shared'> {
  const { protocol = '', port = '' } = LISTENERS.find((row) => row.name === name) ?? {};
  const protocols = PROTOCOL_IDS[protocol] ?? [];
  if (usesQuic(name)) return { tls: tlsOf(settings), quic: { protocols } };
  const tls = certificateOf(settings, name, protocol);
  const proxy = proxyOf(settings, name);
  if (name === 'rocketmq_grpc') {
    const messageBytesMax = settings['rocketmq.bodyBytesMax'] + ENVELOPE_BYTES;
    const grpc = { service: GRPC_SERVICE, methods: GRPC_METHODS, messageBytesMax };
    return { tls: tlsOf(settings), detectsTls: tls === undefined, proxy, grpc };
  }
  if (!/\.wss?Port$/.test(port)) return { tls, proxy };
  const origins = splitList(Reflect.get(settings, `${protocol}.wsOrigins`));
  const messageBytesMax = protocol === 'native' ? NATIVE_MESSAGE_BYTES_MAX : settings['limits.frameBytes'];
  return { tls, proxy, websocket: { protocols, origins, messageBytesMax } };
}

/** @throws if the certificate files or the QUIC package cannot be used. */
export async function checkTransports(
  settings: Settings,
  loadQuic = (): Promise<unknown> => import('@matrixai/quic'),
): Promise<void> {
  const files = tlsOf(settings);
  const quic = enabledListeners(settings).find(({ name }) => usesQuic(name));
  try {
    if (files !== undefined) (await import('../../../runtime/net/tls.ts')).tlsOptions(files);
  } catch (cause) {
    throw new Error(`tls.cert, tls.key and tls.ca must be readable, matching PEM files: ${(cause as Error).message}`, {
      cause,
    });
  }
  if (quic === undefined) return;
  if (files === undefined) throw new Error(`${quic.port} needs tls.cert and tls.key, because QUIC is always encrypted`);
  await loadQuic().catch((cause: unknown) => {
    const problem =
      'needs the optional package @matrixai/quic, which is not installed or does not support this platform';
    throw new Error(`${quic.port} ${problem}. Run "npm install @matrixai/quic", or set ${quic.port} to 0.`, { cause });
  });
}
