/** Follows the node's certificate files as its listeners do, so that invalid files do not hide an expiring certificate. */
import { expiriesOf, tlsOptions, watchCertificates } from '../../runtime/net/tls.ts';
import { CERTIFICATE_SETTINGS } from '../model/access/certificates.ts';
import { tlsOf } from '../settings/auth.ts';
import { clusterTlsOf } from '../settings/cluster.ts';
import type { Settings } from '../settings/settings.ts';

/** @param expiries gets a time for each of {@link CERTIFICATE_SETTINGS} that is in use. */
export function followExpiries(settings: Settings, expiries: Float64Array, signal: AbortSignal): void {
  for (const [setting, files] of [
    ['tls.cert', tlsOf(settings)],
    ['cluster.tlsCert', clusterTlsOf(settings)],
  ] as const) {
    if (files === undefined) continue;
    const record = (pem: ReturnType<typeof tlsOptions>): void =>
      expiries.set(expiriesOf(pem), CERTIFICATE_SETTINGS.indexOf(setting));
    record(tlsOptions(files));
    // The listeners report the errors.
    const stop = watchCertificates(files, record, () => {});
    signal.addEventListener('abort', stop);
  }
}
