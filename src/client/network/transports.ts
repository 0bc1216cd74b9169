/** Chooses the transport from the servers' URL scheme. All but TCP load on first use. */
import { isIP } from 'node:net';
import { CallboardError } from '../errors.ts';
import type { ServerAddress, TlsOptions, Transport } from '../ports.ts';
import { attachStream, tcp } from './tcp.ts';

type Scheme = NonNullable<ServerAddress['scheme']>;

export function schemeOf(servers: readonly ServerAddress[], tls: boolean): Scheme {
  const [scheme = 'tcp', other] = new Set(servers.map((server) => server.scheme ?? (tls ? 'tls' : 'tcp')));
  if (other !== undefined)
    throw new CallboardError('INVALID_OPTION', `all servers must use one transport, got ${scheme} and ${other}`);
  if (tls && !isEncrypted(scheme))
    throw new CallboardError('INVALID_OPTION', `tls cannot be combined with ${scheme}:// servers`);
  return scheme;
}

export const isEncrypted = (scheme: Scheme): boolean => scheme !== 'tcp' && scheme !== 'ws';

export async function loadTransport(scheme: Scheme, tls: TlsOptions): Promise<Transport> {
  if (scheme === 'tcp') return tcp;
  const { connect, createSecureContext } = await import('node:tls');
  try {
    createSecureContext(tls);
  } catch (cause) {
    throw new CallboardError('INVALID_OPTION', `tls: ${(cause as Error).message}`, { cause });
  }
  if (scheme === 'ws' || scheme === 'wss') return (await import('./websocket.ts')).websocketTransport(scheme, tls);
  if (scheme === 'quic') {
    const { quicTransport } = await import('./quic.ts').catch((cause: unknown) => {
      throw new CallboardError(
        'UNSUPPORTED_HERE',
        'quic:// needs the optional package @matrixai/quic, which could not be loaded',
        { cause },
      );
    });
    return quicTransport(tls);
  }
  return {
    open({ host, port }, handlers) {
      const socket = connect({ ...(isIP(host) ? {} : { servername: host }), ...tls, host, port }, () =>
        handlers.opened(),
      );
      return attachStream(socket.setNoDelay().setKeepAlive(true), handlers);
    },
  };
}
