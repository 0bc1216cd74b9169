/** Decides when plugins may begin to use logged commits, which the previous release would misread. */
import type { Context } from '../../runtime/actor.ts';
import { supports } from '../../src/model/features.ts';
import type { ShardMetadata } from '../../src/model/metadata/shared-metadata.ts';
import type { Continuation } from '../messaging/continuation.ts';

/** Once the answer is true, it stays true. */
export function mayLogCommits(
  _context: Context<Continuation>,
  metadata: ShardMetadata,
  then: (may: boolean) => void,
): void {
  then(supports(metadata.cluster, 'loggedCommits'));
}
