/** The garbage collections that a pool thread forces while it decompresses batches. */
import { constants, PerformanceObserver } from 'node:perf_hooks';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { getHeapStatistics, setFlagsFromString } from 'node:v8';
import test from 'ava';
import { collector } from '../../../runtime/threads/collector.ts';
import { compress } from '../../../src/compression/compression.ts';
import { MIB } from '../../../src/model/limits.ts';
import { decompressBatches } from '../../../src/node/pool-functions.ts';
import { batchOf } from '../../support/batches.ts';

// V8 starts incremental marking at times of its own. Buffers that it has marked outlive a minor collection, and rightly get a full one.
setFlagsFromString('--no-incremental-marking');

const RECORD = { timestamp: 1, key: 'key', value: new Uint8Array(MIB / 16), headers: [] };

for (const codec of ['lz4', 'gzip', 'zstd'] as const)
  test.serial(`the output of ${codec} is freed without full collections`, async (t) => {
    const batch = batchOf([RECORD], { compression: { codec, compress: (bytes) => compress(codec, bytes) } });
    // Loading the modules may have started an incremental collection. A forced one would finish that first, and count twice.
    collector()();
    const observer = new PerformanceObserver((list) => {
      for (const entry of list.getEntries()) {
        const { kind, flags } = (entry as unknown as { detail: { kind: number; flags: number } }).detail;
        if (kind === constants.NODE_PERFORMANCE_GC_MAJOR && flags & constants.NODE_PERFORMANCE_GC_FLAGS_FORCED) full++;
      }
    });
    let full = 0;
    observer.observe({ type: 'gc' });
    t.teardown(() => observer.disconnect());
    const before = getHeapStatistics().external_memory;
    for (let mib = 0; mib < 100; mib++) {
      for (let count = 0; count < 16; count++) decompressBatches(batch);
      await nextTurn();
    }
    // The first one may be needed to learn how many buffers are in use.
    t.true(full <= 1, `${full} full collections`);
    t.true(getHeapStatistics().external_memory - before < 32 * MIB);
  });
