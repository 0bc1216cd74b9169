/** The identity of a client that presents no credentials. */
import { isUserName } from '../../core/access/rules.ts';
import { ANONYMOUS, type Origin, type Principal } from '../../model/access/access.ts';
import { type AuthSettings, checkMechanism } from '../../settings/auth.ts';

/** Returns null if the client must log in. */
export function identify(settings: AuthSettings, origin: Origin): Principal | null {
  const { address, certificate } = origin;
  if (!settings['auth.enabled']) return { user: ANONYMOUS, address };
  return isUserName(certificate) && checkMechanism(settings, 'CERTIFICATE', origin) === null
    ? { user: certificate, address }
    : null;
}
