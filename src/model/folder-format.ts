/** Which format of the data folder a cluster's data needs. docs/contributing/storage.md lists the formats. */
import { AMQP_DOCUMENTS } from './amqp/management.ts';
import type { DocumentWrite } from './metadata/documents.ts';
import type { SharedMetadata } from './metadata/shared-metadata.ts';
import { packsRetained } from './mqtt/level.ts';

/** Its documents record which features have stored data that earlier releases would misread. */
export const FORMATS_DOCUMENTS = 'formats';

/** Write this to {@link FORMATS_DOCUMENTS} before a feature's first record in that format. */
export const formatDocument = (format: 4 | 5, feature: string): DocumentWrite => ({
  key: `${format}/${feature}`,
  json: 'true',
});

export const VALUE_FILTER_FORMAT = formatDocument(5, 'value-filters');

/** A node raises its own directory to this format before its first pack. Feature levels have the same numbers. */
export const PACKS_FORMAT = 6;

export function formatNeeded(metadata: SharedMetadata): number {
  const { documents } = metadata;
  const features = documents.list(FORMATS_DOCUMENTS);
  for (const format of [5, 4]) if (features.some(({ key }) => key.startsWith(`${format}/`))) return format;
  return packsRetained(metadata) || documents.version(AMQP_DOCUMENTS) > 0 ? 3 : 2;
}
