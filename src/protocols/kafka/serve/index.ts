/** The table of Kafka request handlers, from which the ApiVersions response is derived. */
import type { ApiVersionsResponse } from '../calls/api-versions.ts';
import { produce } from '../calls/produce.ts';
import { errors } from '../faults.ts';
import type { Service } from '../service.ts';
import { apiVersionsOf, keysOf } from './api-versions.ts';
import * as handlers from './handlers.ts';
import { serveMirrorSource } from './mirror-source.ts';

const services: readonly Service[] = [apiVersionsOf(() => SUPPORTED), ...Object.values(handlers)];

/** Produce has no handler here, because the session gives it to the produce stage. */
export const SUPPORTED: readonly Pick<Service, 'call' | 'versions'>[] = [
  { call: produce, versions: produce.versions },
  ...services,
];

const byKey: ReadonlyMap<number, Service> = new Map([...services, serveMirrorSource].map((one) => [one.call.key, one]));

/** Returns undefined for an unsupported API key. */
export function serviceOf(key: number): Service | undefined {
  return byKey.get(key);
}

/** The version 0 response to an ApiVersions request of an unsupported version. */
export function tooNew(): ApiVersionsResponse {
  return { errorCode: errors.UNSUPPORTED_VERSION, apiKeys: keysOf(SUPPORTED) };
}
