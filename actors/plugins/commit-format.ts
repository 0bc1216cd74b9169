/** Decides when plugins may begin to use logged commits, which the previous release would misread. */
import type { Context } from '../../runtime/actor.ts';
import { FORMAT_11, FORMATS_DOCUMENTS, supports } from '../../src/model/features.ts';
import type { ShardMetadata } from '../../src/model/metadata/shared-metadata.ts';
import { metadataCacheAddress } from '../metadata-cache/contract.ts';

/** Whether all data folders have format 11, which is final. If not, starts raising them once all nodes are upgraded. */
export function requireFormat11(context: Context<never>, { cluster, documents, registered }: ShardMetadata): boolean {
  if (documents.get(FORMATS_DOCUMENTS, FORMAT_11.inUse) !== undefined) return true;
  if (registered && supports(cluster, 'loggedCommits'))
    context.send(metadataCacheAddress(context.node, 0), { type: 'raiseFormat' });
  return false;
}

/** Once the answer is true, it stays true. */
export const mayLogCommits = (context: Context<never>, metadata: ShardMetadata, then: (may: boolean) => void): void =>
  then(requireFormat11(context, metadata));
