/**
 * Asks the partitions of a logged commit whether they would take its batches. A decided batch is never refused, so this is
 * where a full, frozen or leaderless partition stops the commit. Nothing is written.
 */
import type { Context } from '../../runtime/actor.ts';
import type { Effects } from '../../src/core/transaction/record.ts';
import { ok, type Result } from '../../src/model/faults.ts';
import { id } from '../../src/model/ids.ts';
import type { ShardMetadata } from '../../src/model/metadata/shared-metadata.ts';
import { BATCH_HEADER_BYTES } from '../../src/records/batch.ts';
import { gatherEach } from '../messaging/gather.ts';
import { leaderAddress } from '../messaging/leaders.ts';
import { type PartitionRequest, type PartitionResponse, partitionAddress } from '../partition/contract.ts';

const CHECK_MS_MAX = 5_000;

type Checked = Extract<PartitionResponse, { readonly type: 'appended' | 'refused' }>;

/** @param then gets the partitions' high watermarks, or the first refusal. */
export function checkBatches(
  context: Context<never>,
  metadata: ShardMetadata,
  transaction: string,
  batches: Effects['batches'],
  then: (ends: Result<number[]>) => void,
): void {
  const deadline = context.monotonic() + CHECK_MS_MAX;
  const request = {
    type: 'append',
    acks: 'all',
    checkOnly: true,
    transaction: { id: transaction, joins: false },
  } as const;
  gatherEach<Effects['batches'][number], Checked>(
    batches,
    ([log, batch], done) =>
      context.ask<PartitionRequest, Checked>(
        leaderAddress(metadata, id(log), partitionAddress),
        { ...request, bytes: new Uint8Array(batch.subarray(0, BATCH_HEADER_BYTES)) },
        done,
        deadline,
      ),
    (responses) => {
      const refused = responses.find((response) => response.type === 'refused');
      then(
        refused
          ? { ok: false, fault: refused.fault }
          : ok(responses.flatMap((one) => ('baseOffset' in one ? one.baseOffset : []))),
      );
    },
  );
}
