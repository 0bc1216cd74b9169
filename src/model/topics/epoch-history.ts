/** The offset at which each leader epoch of a log starts. Offsets before the first entry have epoch 0. */
import { type Fault, fault } from '../faults.ts';
import type { Epoch, Offset } from '../ids.ts';

/** Ascending. Stored in manifests and sent between replicas. */
export type EpochHistory = readonly (readonly [epoch: Epoch, start: Offset])[];

export const NO_EPOCHS: EpochHistory = [];

export const lastEpoch = (history: EpochHistory): Epoch => history.at(-1)?.[0] ?? (0 as Epoch);

export const epochAt = (history: EpochHistory, offset: number): Epoch =>
  history.findLast(([, start]) => start <= offset)?.[0] ?? (0 as Epoch);

/** The offset at which the first later epoch starts, or `logEnd`. */
export function endOfEpoch(history: EpochHistory, epoch: number, logEnd: Offset): Offset {
  return history[history.findLastIndex(([known]) => known <= epoch) + 1]?.[1] ?? logEnd;
}

/** Accounts for a batch of `epoch` at offset `base`. */
export const withBatch = (history: EpochHistory, epoch: Epoch, base: Offset): EpochHistory =>
  epoch > lastEpoch(history) ? [...history, [epoch, base]] : history;

export const epochsBefore = (history: EpochHistory, end: number): EpochHistory =>
  history.filter(([, start]) => start < end);

/** Drops deleted epochs. The epoch just before `start` stays, because replicas compare it. */
export const epochsFrom = (history: EpochHistory, start: number): EpochHistory =>
  history.slice(
    Math.max(
      0,
      history.findLastIndex(([, first]) => first < start),
    ),
  );

/** The fault for a request that names another leader epoch than the partition's (KIP-320). */
export function epochRefusal(named: number | undefined, epoch: number | undefined): Fault | null {
  if (named === undefined || epoch === undefined || named === epoch) return null;
  const code = named < epoch ? 'FENCED_LEADER_EPOCH' : 'UNKNOWN_LEADER_EPOCH';
  return fault(code, `the request has leader epoch ${named}; the partition has ${epoch}`);
}

export interface EpochSpan {
  readonly epochs: EpochHistory;
  readonly logEndOffset: Offset;
}

/** The offset up to which two logs are equal. An epoch has one writer, so logs that share it agree on all before it. */
export function commonPrefix(a: EpochSpan, b: EpochSpan): Offset {
  const known = new Set(b.epochs.map(([epoch]) => epoch));
  const shared = a.epochs.findLast(([epoch]) => known.has(epoch))?.[0] ?? 0;
  return Math.min(endOfEpoch(a.epochs, shared, a.logEndOffset), endOfEpoch(b.epochs, shared, b.logEndOffset)) as Offset;
}
