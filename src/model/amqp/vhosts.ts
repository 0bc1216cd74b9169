/** Which virtual hosts exist: those of the settings, and those that were created at run time. */
import type { Documents } from '../metadata/documents.ts';
import { AMQP_DOCUMENTS, PLAIN_VHOST, type VhostRecord } from './management.ts';
import type { AmqpOptions } from './options.ts';

export function findVhost({ vhosts }: AmqpOptions, documents: Documents, name: string): VhostRecord | undefined {
  const json = documents.get(AMQP_DOCUMENTS, `vhost/${name}`)?.json;
  if (json !== undefined) return JSON.parse(json);
  return vhosts.has(name) ? PLAIN_VHOST : undefined;
}
