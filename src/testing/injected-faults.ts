/** The faults that a test injects into a node's process. They reach its shard threads over a broadcast channel. */

export const FAULT_CHANNEL = 'callboard-faults';

export interface InjectedFaults {
  /** Frames to these nodes are dropped. */
  readonly blocked: readonly string[];
  /** Added to every disk write and fsync. */
  readonly diskDelayMs: number;
  /** No write or fsync completes. */
  readonly diskHung: boolean;
  /** Writes fail with ENOSPC, and no space is free. */
  readonly diskFull: boolean;
  /** Less space is free than the default limit, but writes succeed. */
  readonly diskNearlyFull?: boolean;
  /** How far the wall clock is ahead. */
  readonly clockErrorMs?: number;
}

export const NO_FAULTS: InjectedFaults = {
  blocked: [],
  diskDelayMs: 0,
  diskHung: false,
  diskFull: false,
  diskNearlyFull: false,
  clockErrorMs: 0,
};

/** Makes `Date.now` obey the faults in this thread. */
export function injectIntoClock(faults: () => InjectedFaults): void {
  const { now } = Date;
  Date.now = () => now() + (faults().clockErrorMs ?? 0);
}
