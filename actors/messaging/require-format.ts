/** Has the node's data folder raised to the format that a feature needs. */

import type { Context } from '../../runtime/actor.ts';
import type { FeatureWith } from '../../src/model/features.ts';
import { type FormatRequired, type MetadataRequest, metadataCacheAddress } from '../metadata-cache/contract.ts';

/** @param then gets true once the format is durable. */
export function requireFormat(
  actor: Context<never>,
  feature: FeatureWith<'format'>,
  timeoutMs: number,
  then: (isRaised: boolean) => void,
): void {
  actor.ask<MetadataRequest, FormatRequired>(
    metadataCacheAddress(actor.node, 0),
    { type: 'requireFormat', feature },
    (response) => then(response.type !== 'refused' && response.isRaised),
    actor.monotonic() + timeoutMs,
  );
}
