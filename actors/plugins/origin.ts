/** Describes the publisher of a record to interceptors. */
import { ANONYMOUS, originOf } from '../../src/model/access/access.ts';
import type { RecordOrigin } from '../../src/model/components/plugins.ts';
import { LISTENERS } from '../../src/model/listeners.ts';

/** @param remote `address:port` */
export const connectionOrigin = (
  listener: string | undefined,
  user: string | undefined,
  clientId: string,
  remote: string,
): RecordOrigin => ({
  protocol: LISTENERS.find(({ name }) => name === listener)?.protocol ?? 'native',
  user: user ?? ANONYMOUS,
  clientId,
  address: originOf({ remote }).address,
});

/** For a will, and for a message that has no origin of its own. */
export const mqttOrigin = (clientId: string, user = ANONYMOUS, address = ''): RecordOrigin => ({
  protocol: 'mqtt',
  user,
  clientId,
  address,
});
