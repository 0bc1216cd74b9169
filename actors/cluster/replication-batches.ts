/** The messages that carry the appends or the acknowledgements of many partitions from one shard to another node's. */
import type { Address, ArenaRef } from '../../runtime/actor.ts';
import { copyBytes } from '../../src/base/copy.ts';
import type { Payload, Replicate, Replicated } from '../../src/core/replication/protocol.ts';
import type { NodeId, PartitionId } from '../../src/model/ids.ts';
import { KIB } from '../../src/model/limits.ts';
import type { PeerMessage } from '../partition/replication/contract.ts';

/** A larger append travels alone, which spares two copies of its bytes. */
const SMALL_APPEND_BYTES_MAX = 8 * KIB;
const BATCH_BYTES_MAX = 256 * KIB;
const BATCH_APPENDS_MAX = 1_024;

/** `fields` has {@link APPEND_FIELDS} numbers for each append, and `bytes` has their payloads in the same order. */
export interface Appends extends Payload {
  readonly type: 'appends';
  readonly fields: readonly number[];
}

/** `fields` has {@link ACKNOWLEDGEMENT_FIELDS} numbers for each acknowledgement. */
export interface Acknowledgements {
  readonly type: 'acknowledgements';
  readonly fields: readonly number[];
}

export interface ForPartition<Body> {
  readonly partition: PartitionId;
  readonly message: Body;
}

/** The appends that share one message to a shard of the peer. */
interface AppendGroup {
  readonly shard: number;
  readonly appends: ForPartition<Replicate>[];
  bytes: number;
}

const APPEND_FIELDS = 10;
const ACKNOWLEDGEMENT_FIELDS = 6;

export const receiverAddress = (node: NodeId, shard: number): Address<Appends | Acknowledgements> => ({
  node,
  name: `replication-receiver/${shard}`,
  incarnation: 0,
});

/**
 * Returns the messages of one turn in the order of sending: first the small appends, by shard, and then the rest. A
 * partition's requests stay in order. For that, a large append also passes through the receiver, in a group of its own.
 * @param shards the peer's number of shards, or 0 if it takes no batches.
 */
export function groupRequests(
  requests: readonly ForPartition<PeerMessage>[],
  shards: number,
): readonly (AppendGroup | ForPartition<PeerMessage>)[] {
  if (shards === 0) return requests;
  const shared: AppendGroup[] = [];
  const open: (AppendGroup | undefined)[] = [];
  const rest: (AppendGroup | ForPartition<PeerMessage>)[] = [];
  const inRest = new Set<PartitionId>();
  for (const request of requests) {
    const { partition, message } = request;
    const shard = partition % shards;
    const bytes = (message as Payload).bytes?.length ?? 0;
    if (message.type !== 'replicate' || bytes > SMALL_APPEND_BYTES_MAX || inRest.has(partition)) {
      rest.push(message.type === 'replicate' ? { shard, appends: [{ partition, message }], bytes } : request);
      inRest.add(partition);
      continue;
    }
    let group = open[shard];
    if (group === undefined || group.appends.length === BATCH_APPENDS_MAX || group.bytes + bytes > BATCH_BYTES_MAX) {
      group = { shard, appends: [], bytes: 0 };
      open[shard] = group;
      shared.push(group);
    }
    group.appends.push({ partition, message });
    group.bytes += bytes;
  }
  return [...shared, ...rest];
}

/** Takes the arena references of the appends. A single payload is not copied. */
export function packAppends(
  appends: readonly ForPartition<Replicate>[],
  allocate: (length: number) => ArenaRef | null,
): Appends {
  const fields: number[] = [];
  const payloads: Payload[] = [];
  let length = 0;
  for (const { partition, message } of appends) {
    const { epoch, previousEpoch, logStartOffset, highWatermark, round, start, end, batchEpoch, bytes } = message;
    const size = bytes?.length ?? 0;
    fields.push(partition, epoch, previousEpoch, logStartOffset, highWatermark, round, start, end, batchEpoch, size);
    if (bytes !== undefined) payloads.push(message);
    length += size;
  }
  if (payloads.length <= 1)
    return { type: 'appends', fields, bytes: payloads[0]?.bytes, arenaRef: payloads[0]?.arenaRef };
  const arenaRef = allocate(length) ?? undefined;
  const all = arenaRef?.bytes ?? Buffer.allocUnsafe(length);
  let at = 0;
  for (const payload of payloads) {
    const bytes = payload.bytes as Uint8Array;
    copyBytes(all, at, bytes);
    at += bytes.length;
    payload.arenaRef?.release();
  }
  return { type: 'appends', fields, bytes: all, arenaRef };
}

/**
 * Each append gets memory of its own, because its partition may keep it for long, and then hands it back for reuse.
 * Returns whether the batch's memory is free again.
 */
export function unpackAppends(
  { fields, bytes: all }: Appends,
  peer: NodeId,
  deliver: (partition: PartitionId, message: Replicate & { readonly peer: NodeId }) => void,
): boolean {
  let at = 0;
  let isFree = true;
  for (let row = 0; row < fields.length; row += APPEND_FIELDS) {
    const field = <Value extends number>(index: number): Value => fields[row + index] as Value;
    const size = field(9);
    const isWhole = size === all?.length;
    isFree &&= !isWhole;
    const bytes = isWhole ? all : size === 0 ? undefined : all && Buffer.from(all.subarray(at, at + size));
    at += size;
    deliver(field(0), {
      type: 'replicate',
      peer,
      epoch: field(1),
      previousEpoch: field(2),
      logStartOffset: field(3),
      highWatermark: field(4),
      round: field(5),
      start: field(6),
      end: field(7),
      batchEpoch: field(8),
      bytes,
    });
  }
  return isFree;
}

export function packAcknowledgements(acknowledgements: readonly ForPartition<Replicated>[]): Acknowledgements {
  const fields: number[] = [];
  for (const { partition, message } of acknowledgements)
    fields.push(partition, message.epoch, message.stored, message.durable, message.logStartOffset, message.round);
  return { type: 'acknowledgements', fields };
}

export function unpackAcknowledgements(
  { fields }: Acknowledgements,
  peer: NodeId,
  deliver: (partition: PartitionId, message: Replicated & { readonly peer: NodeId }) => void,
): void {
  for (let row = 0; row < fields.length; row += ACKNOWLEDGEMENT_FIELDS) {
    const field = <Value extends number>(index: number): Value => fields[row + index] as Value;
    deliver(field(0), {
      type: 'replicated',
      peer,
      epoch: field(1),
      stored: field(2),
      durable: field(3),
      logStartOffset: field(4),
      round: field(5),
    });
  }
}
