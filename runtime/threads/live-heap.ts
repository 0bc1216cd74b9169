/** Measures a worker's heap after each full collection, when it holds the least garbage. */
import { getHeapSpaceStatistics } from 'node:v8';
import { resourceLimits } from 'node:worker_threads';
import { MIB } from '../../src/model/limits.ts';

/** Beyond this fraction of the limit, V8 does little else than collect. */
const USABLE_SHARE = 0.8;

/** Only a full collection clears a registered object. */
const collections = new FinalizationRegistry<() => void>((collected) => collected());

/** @param measured gets the bytes that the old generation can still take; negative if it holds too much. */
export function watchLiveHeap(measured: (freeBytes: number) => void): void {
  const usable = USABLE_SHARE * (resourceLimits.maxOldGenerationSizeMb ?? Number.POSITIVE_INFINITY) * MIB;
  const collected = (): void => {
    const old = getHeapSpaceStatistics().filter(({ space_name }) => !space_name.startsWith('new_'));
    measured(old.reduce((free, { space_used_size }) => free - space_used_size, usable));
    collections.register({}, collected);
  };
  collections.register({}, collected);
}
