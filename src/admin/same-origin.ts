/** Keeps other web pages from using a visitor's browser to reach the admin API. */
import type { IncomingHttpHeaders } from 'node:http';
import { isIP } from 'node:net';
import { portalUrlsOf } from '../settings/oidc.ts';
import { splitList } from '../settings/parsers.ts';
import type { Settings } from '../settings/settings.ts';
import { ApiError } from './errors.ts';

const parse = (url: string): URL | null => (URL.canParse(url) ? new URL(url) : null);

/** @throws ApiError if the request may come from another site. */
export function checkSameOrigin(
  { host = '', origin, 'sec-fetch-site': site }: IncomingHttpHeaders,
  isPortalPage: boolean,
  settings: Settings,
): void {
  const allowed = splitList(settings['admin.allowedHosts'].toLowerCase());
  const name = parse(`http://${host}`)?.hostname.replace(/^\[|\]$/g, '') ?? '';
  // DNS rebinding points a foreign name at this node. It gains nothing where a login is required.
  const acceptsAny = allowed.includes('*') || (allowed.length === 0 && settings['auth.enabled']);
  if (!acceptsAny && isIP(name) === 0 && !['localhost', settings['admin.host'], ...allowed].includes(name))
    throw new ApiError(403, 'HOST_DENIED', `the Host header ${JSON.stringify(host)} is not in admin.allowedHosts`);

  const source = parse(origin ?? '');
  // A reverse proxy may have replaced the Host header.
  const isOwnOrigin =
    origin === undefined ||
    portalUrlsOf(settings).some((url) => url.origin === origin) ||
    (source !== null && (source.host === host.toLowerCase() || allowed.includes(source.hostname)));
  // Browsers send no Origin header for images and links.
  const isOwnSite = isPortalPage || (site !== 'cross-site' && site !== 'same-site');
  if (!isOwnOrigin || !isOwnSite)
    throw new ApiError(403, 'ORIGIN_DENIED', 'requests from pages of another origin are not accepted');
}
