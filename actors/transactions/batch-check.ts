/**
 * Asks partitions whether they would take a batch. A decided batch is never refused, so this is where a full, frozen or
 * leaderless partition stops a logged commit. Nothing is written.
 */
import type { Context } from '../../runtime/actor.ts';
import type { Effects } from '../../src/core/transaction/record.ts';
import { type Fault, ok, type Result } from '../../src/model/faults.ts';
import { supports } from '../../src/model/features.ts';
import { id, type PartitionId } from '../../src/model/ids.ts';
import type { ShardMetadata } from '../../src/model/metadata/shared-metadata.ts';
import { BATCH_HEADER_BYTES } from '../../src/records/batch.ts';
import { gatherEach } from '../messaging/gather.ts';
import { leaderAddress } from '../messaging/leaders.ts';
import { type PartitionRequest, type PartitionResponse, partitionAddress } from '../partition/contract.ts';

const CHECK_MS_MAX = 5_000;
/** The other keys of an actors' partition wait this long for a leader that has stopped answering. */
const PROBE_MS_MAX = 1_000;
const EMPTY_BATCH = new Uint8Array(BATCH_HEADER_BYTES);

type Checked = Extract<PartitionResponse, { readonly type: 'appended' | 'refused' }>;

function checkEach(
  context: Context<never>,
  metadata: ShardMetadata,
  { transaction, batches, waitMs }: { transaction: string; batches: Effects['batches']; waitMs: number },
  then: (responses: readonly Checked[]) => void,
): void {
  const deadline = context.monotonic() + waitMs;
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
    then,
  );
}

/** @param then gets the partitions' high watermarks, or the first refusal. */
export function checkBatches(
  context: Context<never>,
  metadata: ShardMetadata,
  transaction: string,
  batches: Effects['batches'],
  then: (ends: Result<number[]>) => void,
): void {
  checkEach(context, metadata, { transaction, batches, waitMs: CHECK_MS_MAX }, (responses) => {
    const refused = responses.find((response) => response.type === 'refused');
    then(
      refused
        ? { ok: false, fault: refused.fault }
        : ok(responses.flatMap((one) => ('baseOffset' in one ? one.baseOffset : []))),
    );
  });
}

/** Finds the partitions that take no batch at all now. A node of the previous release cannot be asked. */
export function findRefusals(
  context: Context<never>,
  metadata: ShardMetadata,
  logs: readonly PartitionId[],
  then: (refusals: (readonly [PartitionId, Fault])[]) => void,
): void {
  const asked = supports(metadata.cluster, 'loggedCommits') ? logs : [];
  const batches = asked.map((log) => [log, EMPTY_BATCH] as const);
  checkEach(context, metadata, { transaction: '', batches, waitMs: PROBE_MS_MAX }, (responses) =>
    then(responses.flatMap((one, index) => ('fault' in one ? [[logs[index] as PartitionId, one.fault] as const] : []))),
  );
}
