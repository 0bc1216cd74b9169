/** Creates HTTPS servers that reload their certificate. */
import { createServer, type Server, type ServerOptions } from 'node:https';
import type { TlsFiles } from '../ports.ts';
import { reloadCertificates, tlsOptions } from './tls.ts';

const HANDSHAKE_IDLE_MS = 5_000;

export function httpsServers(files: TlsFiles): (options: ServerOptions) => Server {
  return (options) => {
    const server = createServer({ ...options, ...tlsOptions(files), handshakeTimeout: HANDSHAKE_IDLE_MS });
    // The client listeners watch the same files and report their errors.
    reloadCertificates(server, files, () => {});
    return server;
  };
}
