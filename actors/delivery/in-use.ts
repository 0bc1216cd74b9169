/**
 * Records which on-demand owners of state logs have ever been used. Those own timers, so they must run without a
 * request; the others cost nothing.
 */

import { id, type PartitionId } from '../../src/model/ids.ts';
import type { ShardMetadata } from '../../src/model/metadata/shared-metadata.ts';
import { type CatalogRequest, type CatalogResponse, catalogAddress } from '../catalog/contract.ts';
import type { BrokerClient } from './broker-client.ts';

/** Its keys are actor names, such as `queue-coordinator/33`. Part of the storage format. */
export const IN_USE_DOCUMENTS = 'actors-in-use';
const RETRY_MS = 100;

export function actorsInUse(
  metadata: Pick<ShardMetadata, 'documents'>,
): { readonly name: string; readonly log: PartitionId }[] {
  return metadata.documents
    .list(IN_USE_DOCUMENTS)
    .map(({ key }) => ({ name: key, log: id(Number(key.split('/')[1])) }));
}

export function queueLogsInUse(metadata: Pick<ShardMetadata, 'documents'>): PartitionId[] {
  return actorsInUse(metadata).flatMap(({ name, log }) => (name.startsWith('queue-coordinator/') ? log : []));
}

export const isQueueLogInUse = ({ documents }: Pick<ShardMetadata, 'documents'>, log: PartitionId): boolean =>
  documents.get(IN_USE_DOCUMENTS, `queue-coordinator/${log}`) !== undefined;

/** Registers the calling actor. */
export function markInUse(client: BrokerClient, then: () => void): void {
  const key = client.context.self.name;
  if (client.metadata.documents.get(IN_USE_DOCUMENTS, key) !== undefined) then();
  else
    client.ask<CatalogRequest, CatalogResponse & { type: 'documentsWritten' }>(
      catalogAddress(client.context.node),
      { type: 'writeDocuments', namespace: IN_USE_DOCUMENTS, writes: [{ key, json: 'true' }] },
      (response) => (response.type === 'refused' ? client.after(RETRY_MS, () => markInUse(client, then)) : then()),
    );
}
