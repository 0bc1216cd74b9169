/** What a cluster node knows about its previous run on a data folder. */
export interface LastRun {
  /** The page cache to which it wrote (runtime/disk/cache-id.ts), or empty if that is unknown. */
  readonly cacheId: string;
  /** It flushed everything before it stopped. */
  readonly clean: boolean;
}

/** A run whose unsynced writes count as lost, whatever the next start finds. */
export const LOST_RUN: LastRun = { cacheId: '', clean: false };

export const mayHaveLostWrites = (last: LastRun, cacheId: string): boolean =>
  !last.clean && (cacheId === '' || last.cacheId !== cacheId);
