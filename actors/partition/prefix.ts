/** Reads the block that a log ends in, where it is not in memory: the next batch goes on in it. */
import type { Context } from '../../runtime/actor.ts';
import type { PartitionLog } from '../../src/log/partition/partition-log.ts';
import { type Continuation, resume } from '../continuation.ts';
import type { PartitionReader } from './read/reader.ts';

/**
 * Retry delay when memory is exhausted. Uses a timer: memory may already be free again, and then no notification would
 * come.
 */
const RETRY_MS = 20;

/** Loads the log's partial tail block, which the next append continues, then calls `done`. */
export function readPrefix(
  context: Context<Continuation>,
  log: PartitionLog,
  reader: PartitionReader,
  done: () => void,
): void {
  const [segment, at] = [log.active, log.prefixAt];
  if (segment === undefined) return;
  reader.block(segment, at, segment.bytes - at, (problem, bytes) => {
    if (problem?.code === 'OVERLOADED')
      context.after(
        RETRY_MS,
        resume(() => readPrefix(context, log, reader, done)),
      );
    else if (problem !== null && problem.code !== 'DATA_DAMAGED') throw new Error(`failed to read the tail block: ${problem.message}`);
    else {
      // Pad a truncated file with zeros. Reads of that range will report the damage.
      log.givePrefix(bytes ?? new Uint8Array(segment.bytes - at));
      done();
    }
  });
}
