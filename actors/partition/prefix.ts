/** Reads the block that a log ends in, where it is not in memory: the next batch goes on in it. */
import type { Context } from '../../runtime/actor.ts';
import type { PartitionLog } from '../../src/log/partition/partition-log.ts';
import { type Continuation, resume } from '../continuation.ts';
import type { PartitionReader } from './read/reader.ts';

/** Where no memory was free. By the clock: all of it may be free again by then, and nobody would tell. */
const RETRY_MS = 20;

/** @param done is called once the log has it. */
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
    else if (problem !== null && problem.code !== 'DATA_DAMAGED') throw new Error(`no prefix: ${problem.message}`);
    else {
      // Of a file that has lost its end: damage, told to those who read it.
      log.givePrefix(bytes ?? new Uint8Array(segment.bytes - at));
      done();
    }
  });
}
