/** Starts shards in real worker threads. */

import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { ExecutionContext } from 'ava';
import { createSharedLevel } from '../../../../runtime/platform/logger.ts';
import type { Logger } from '../../../../runtime/ports.ts';
import { System, type SystemOptions } from '../../../../runtime/threads/system.ts';
import { id } from '../../../../src/model/ids.ts';
import type { Sabotage } from './system-tree.ts';

export const SHARDS_MAX = 3;
const quiet = (): void => {};
const logger: Logger = { debug: quiet, info: quiet, warn: quiet, error: quiet };

/** Above every log level, because the intended crashes would look like failures in the output of `npm test`. */
const SILENT = createSharedLevel().fill(255);

interface Running {
  readonly system: System;
  readonly failures: Error[];
  readonly words: Int32Array;
  readonly reached: Int32Array;
}

export async function start(
  t: ExecutionContext,
  sabotage: Sabotage,
  options: Partial<SystemOptions> = {},
): Promise<Running> {
  const folder = await mkdtemp(join(tmpdir(), 'callboard-system-'));
  // Teardowns run in reverse order, so this runs after the system has stopped.
  t.teardown(() => rm(folder, { recursive: true }));
  const words = new SharedArrayBuffer(4 * (1 + SHARDS_MAX));
  const reached = new SharedArrayBuffer(4 * SHARDS_MAX);
  const failures: Error[] = [];
  const system = new System({
    node: id(1),
    shards: 2,
    treeUrl: new URL('./system-tree.ts', import.meta.url).href,
    arenaBytes: 1 << 20,
    ringBytes: 1 << 16,
    heap: sabotage === 'memory' ? { oldMibMax: 64, youngMibMax: 12 } : null,
    ports: {
      folder,
      log: { level: SILENT, format: 'json' },
      functions: {},
      poolThreadsMax: 1,
      poolCallsWaitingMax: 10,
    },
    counters: [],
    logger,
    failed: (error) => failures.push(error),
    ...options,
  });
  await system.start({ sabotage, words, reached });
  t.teardown(() => system.stop(5_000));
  return { system, failures, words: new Int32Array(words), reached: new Int32Array(reached) };
}
