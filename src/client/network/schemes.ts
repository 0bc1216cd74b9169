/** What the transports of Node and of browsers share: the servers' URL scheme, and the framing over WebSocket. */
import { WEBSOCKET_MESSAGE_BYTES as MESSAGE_BYTES } from '../../model/limits.ts';
import { invalidOption } from '../errors.ts';
import type { ServerAddress } from '../ports.ts';

export type Scheme = NonNullable<ServerAddress['scheme']>;

export function schemeOf(servers: readonly ServerAddress[], tls: boolean): Scheme {
  const [scheme = 'tcp', other] = new Set(servers.map((server) => server.scheme ?? (tls ? 'tls' : 'tcp')));
  if (other !== undefined) throw invalidOption(`all servers must use one transport, got ${scheme} and ${other}`);
  if (tls && !isEncrypted(scheme)) throw invalidOption(`tls cannot be combined with ${scheme}:// servers`);
  return scheme;
}

export const isEncrypted = (scheme: Scheme): boolean => scheme !== 'tcp' && scheme !== 'ws';

export const SUBPROTOCOL = 'callboard';

export function toMessages(chunks: readonly Uint8Array[]): Uint8Array[] {
  const bytes = Buffer.concat(chunks);
  return Array.from({ length: Math.ceil(bytes.length / MESSAGE_BYTES) }, (_, index) =>
    bytes.subarray(index * MESSAGE_BYTES, (index + 1) * MESSAGE_BYTES),
  );
}
