/** The certificate authorities that outgoing HTTPS trusts. Node itself reads only NODE_EXTRA_CA_CERTS. */
import { readFileSync } from 'node:fs';
import tls, { type ConnectionOptions, type SecureContext } from 'node:tls';

/** By variable and file. Parsing the public authorities blocks the thread for tens of milliseconds. */
const loaded = new Map<string, { readonly ca: string[]; readonly secureContext: SecureContext }>();

function readBundle(variable: string): string {
  const file = String(process.env[variable]);
  try {
    const pem = readFileSync(file, 'utf8');
    if (!pem.includes('CERTIFICATE-----')) throw new Error('it has no certificate');
    return pem;
  } catch (error) {
    const { code, message } = error as NodeJS.ErrnoException;
    throw new Error(`${variable} must name a readable PEM file; it is ${file} (${code ?? message})`);
  }
}

/** Before 22.15, Node does not list the authorities of NODE_EXTRA_CA_CERTS. */
const defaultAuthorities = (): string[] =>
  tls.getCACertificates?.() ?? [
    ...tls.rootCertificates,
    ...(process.env.NODE_EXTRA_CA_CERTS ? [readBundle('NODE_EXTRA_CA_CERTS')] : []),
  ];

/**
 * Adds the authorities in SSL_CERT_FILE to Node's, unless `given` has its own.
 * @param exclusive a variable whose file, if it is set, replaces all other authorities.
 */
export function withAuthorities(given: ConnectionOptions = {}, exclusive?: string): ConnectionOptions {
  const variable = [exclusive, 'SSL_CERT_FILE'].find((name) => name && process.env[name]);
  if (variable === undefined || given.ca !== undefined || given.rejectUnauthorized === false) return given;
  const key = `${variable}=${process.env[variable]}`;
  let trusted = loaded.get(key);
  if (trusted === undefined) {
    const ca = [...(variable === exclusive ? [] : defaultAuthorities()), readBundle(variable)];
    trusted = { ca, secureContext: tls.createSecureContext({ ca }) };
    loaded.set(key, trusted);
  }
  // A ready context would override a client certificate.
  return Object.keys(given).length > 0 ? { ...given, ca: trusted.ca } : { secureContext: trusted.secureContext };
}
