/** The settings that name certificate files, and when their expiry deserves a warning. */

export const CERTIFICATE_SETTINGS = ['tls.cert', 'tls.ca', 'cluster.tlsCert', 'cluster.tlsCa'] as const;

/** Automatic renewal usually comes 30 days before the end, so it has had time to work. */
const EXPIRY_WARNING_MS = 14 * 86_400_000;

export const expiresSoon = (remainingMs: number): boolean => remainingMs < EXPIRY_WARNING_MS;
