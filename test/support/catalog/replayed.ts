/** Rebuilds a catalog from records, serializing each one first as a log would. */
import { Catalog } from '../../../src/core/catalog/catalog.ts';
import { type CatalogRecord, decodeCatalogRecord } from '../../../src/core/catalog/record.ts';

export function replayed(records: Iterable<CatalogRecord>): Catalog {
  const catalog = new Catalog();
  for (const record of records) {
    const decoded = decodeCatalogRecord(JSON.parse(JSON.stringify(record)));
    if (decoded === null) throw new Error('unknown record type');
    catalog.apply(decoded);
  }
  return catalog;
}
