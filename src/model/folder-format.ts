/** Which format of the data directory a cluster's data needs. docs/contributing/storage.md lists the formats. */
import { AMQP_DOCUMENTS } from './amqp/management.ts';
import type { DocumentWrite } from './metadata/documents.ts';
import type { SharedMetadata } from './metadata/shared-metadata.ts';
import { packsRetained } from './mqtt/level.ts';

/** Its documents record which features have stored data that earlier releases would misread. */
export const FORMATS_DOCUMENTS = 'formats';

/** Write this to {@link FORMATS_DOCUMENTS} before a feature's first record in format 4. */
export const format4Document = (feature: string): DocumentWrite => ({ key: `4/${feature}`, json: 'true' });

export function formatNeeded(metadata: SharedMetadata): number {
  const { documents } = metadata;
  if (documents.list(FORMATS_DOCUMENTS).some(({ key }) => key.startsWith('4/'))) return 4;
  return packsRetained(metadata) || documents.version(AMQP_DOCUMENTS) > 0 ? 3 : 2;
}
