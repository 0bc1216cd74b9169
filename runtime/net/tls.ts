/** Loads and reloads the certificates of TLS servers. */

import { X509Certificate } from 'node:crypto';
import { readFileSync } from 'node:fs';
import type { Socket } from 'node:net';
import { createSecureContext, type Server, TLSSocket } from 'node:tls';
import { decodePem } from '../../src/model/text-file.ts';
import type { TlsFiles } from '../ports.ts';

/** Polling also notices the symlink swaps of Kubernetes secrets, which file watchers miss. */
const RELOAD_POLL_MS = 1_000;

const read = ({ cert, key, ca }: TlsFiles) => ({
  cert: decodePem(readFileSync(cert)),
  key: decodePem(readFileSync(key)),
  ca: ca === '' ? undefined : decodePem(readFileSync(ca)),
});

/**
 * Options for a TLS, HTTPS or HTTP/2 server. A client certificate is optional; see {@link certificateName}.
 * @throws if a file is unreadable or the key does not belong to the certificate.
 */
export function tlsOptions(files: TlsFiles) {
  const pem = read(files);
  createSecureContext(pem);
  // OpenSSL ignores a CA file that holds no certificate.
  if (pem.ca !== undefined) new X509Certificate(pem.ca);
  return { ...pem, minVersion: 'TLSv1.2', requestCert: pem.ca !== undefined, rejectUnauthorized: false } as const;
}

/** Calls `apply` when the files have changed and are valid. Returns a function that stops watching. */
export function watchCertificates(
  files: TlsFiles,
  apply: (options: ReturnType<typeof tlsOptions>) => void,
  onError: (reason: string) => void,
): () => void {
  const snapshot = (): string => {
    try {
      return JSON.stringify(read(files));
    } catch {
      return '';
    }
  };
  let seen = snapshot();
  const timer = setInterval(() => {
    const current = snapshot();
    if (current === seen) return;
    seen = current;
    try {
      apply(tlsOptions(files));
    } catch (error) {
      onError(`failed to reload ${files.cert}; keeping the previous certificate: ${(error as Error).message}`);
    }
  }, RELOAD_POLL_MS).unref();
  return () => clearInterval(timer);
}

/** New connections get the current certificate until the server closes. */
export function reloadCertificates(server: Server, files: TlsFiles, onError: (reason: string) => void): void {
  server.once(
    'close',
    watchCertificates(files, (options) => server.setSecureContext(options), onError),
  );
}

/** The common name of the client's certificate, if the configured authority signed it. */
export function certificateName(socket: Socket): string | undefined {
  const name = socket instanceof TLSSocket && socket.authorized ? socket.getPeerCertificate().subject?.CN : undefined;
  return typeof name === 'string' ? name : undefined;
}
