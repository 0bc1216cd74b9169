/** Loads and reloads the certificates of TLS servers and of the connections between nodes. */

import { createPrivateKey, X509Certificate } from 'node:crypto';
import { readFileSync } from 'node:fs';
import type { Socket } from 'node:net';
import { createSecureContext, type Server, TLSSocket } from 'node:tls';
import { decodePem } from '../../src/base/text-file.ts';
import type { TlsFiles } from '../ports.ts';

/** Polling also notices the symlink swaps of Kubernetes secrets, which file watchers miss. */
const RELOAD_POLL_MS = 1_000;

/** The texts of the files that are set. A client of NATS servers may have only `ca`. */
export type Pem = Partial<TlsFiles>;

const readPem = (path: string): string => (path === '' ? '' : decodePem(readFileSync(path), path));
const read = ({ cert, key, ca }: TlsFiles) => ({
  cert: readPem(cert),
  key: readPem(key),
  ca: ca === '' ? undefined : readPem(ca),
});

/** OpenSSL ignores an empty file, and the rest of one that is cut short. */
function certificatesIn(text: string): [X509Certificate, ...X509Certificate[]] {
  const [first, ...rest] = text
    .split(/(?=-----BEGIN )/)
    .filter((block) => /^-----BEGIN [\w ]*CERTIFICATE-/.test(block))
    .map((block) => new X509Certificate(block));
  if (first === undefined) throw new Error('a file holds no certificate');
  return [first, ...rest];
}

/**
 * Options for a TLS, HTTPS or HTTP/2 server. A client certificate is optional; see {@link certificateName}.
 * @throws if a file is unreadable or incomplete, or the key does not belong to the certificate.
 */
export function tlsOptions(files: TlsFiles) {
  const pem = read(files);
  createSecureContext(pem);
  // OpenSSL accepts a key of another type than the certificate's.
  if (files.cert !== '' && !certificatesIn(pem.cert)[0].checkPrivateKey(createPrivateKey(pem.key)))
    throw new Error('the key does not belong to the certificate');
  if (pem.ca !== undefined) certificatesIn(pem.ca);
  return { ...pem, minVersion: 'TLSv1.2', requestCert: pem.ca !== undefined, rejectUnauthorized: false } as const;
}

/**
 * When the chain in `cert` and the authority in `ca` expire, or 0 for an absent file. Of several authorities, the one
 * that signed the chain counts, or else the one that lasts longest.
 */
export function expiriesOf({ cert, ca }: ReturnType<typeof read>): [cert: number, ca: number] {
  const [chain = [], authorities = []] = [cert, ca].map((text) => (text ? certificatesIn(text) : []));
  const issuers = authorities.filter((authority) => chain.some((one) => one.checkIssued(authority)));
  const ends = (all: readonly X509Certificate[]): number[] => all.map(({ validTo }) => Date.parse(validTo));
  return [cert ? Math.min(...ends(chain)) : 0, Math.max(0, ...ends(issuers.length > 0 ? issuers : authorities))];
}

/**
 * Calls `apply` when the files have changed and are valid. Returns a function that stops watching.
 * @param loaded what the caller uses, if it has not just read the files.
 */
export function watchCertificates(
  files: TlsFiles,
  apply: (options: ReturnType<typeof tlsOptions>) => void,
  onError: (reason: string) => void,
  loaded?: Pem,
): () => void {
  const snapshot = (): string => {
    try {
      return JSON.stringify(pemOf(read(files)));
    } catch {
      return '';
    }
  };
  let seen = loaded ? JSON.stringify(loaded) : snapshot();
  const check = (): void => {
    const current = snapshot();
    if (current === seen) return;
    seen = current;
    try {
      apply(tlsOptions(files));
    } catch (error) {
      onError(
        `failed to reload ${files.cert || files.ca}; keeping the previous certificate: ${(error as Error).message}`,
      );
    }
  };
  if (loaded) check();
  const timer = setInterval(check, RELOAD_POLL_MS).unref();
  return () => clearInterval(timer);
}

/** Leaves out absent files, and the options that are meant for servers. */
export const pemOf = ({ cert, key, ca }: ReturnType<typeof read>): Pem => ({
  ...(cert && { cert }),
  ...(key && { key }),
  ...(ca && { ca }),
});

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
