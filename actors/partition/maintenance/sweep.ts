/**
 * Removes what a crash has left in a partition's folder: files of a compaction that did not come to its end, or of segments
 * that were replaced, deleted or too old. Never what the log names, nor the newest segment.
 */
import type { Context } from '../../../runtime/actor.ts';
import type { DiskError } from '../../../runtime/ports.ts';
import { parseSegmentName, partitionFolder, SPARE_NAME } from '../../../src/log/format/paths.ts';
import type { PartitionLog } from '../../../src/log/partition/partition-log.ts';
import { isCompacted } from '../../../src/model/topic.ts';
import { type Continuation, resume } from '../../continuation.ts';

/** @param done gets the error where the folder could not be listed. */
export function sweep(
  context: Context<Continuation>,
  log: PartitionLog,
  done: (error: DiskError | null) => void,
): void {
  const folder = partitionFolder(log.partition);
  // Without compaction a log goes at its beginning alone: what else it does not name, a lost sidecar may have named.
  const last = (isCompacted(log.settings) ? log.active : log.segments[0])?.base ?? 0;
  const named = new Set(log.segments.map(({ base, generation }) => `${base} ${generation}`));
  const isLeft = (name: string): boolean => {
    if (name === SPARE_NAME) return true;
    const segment = parseSegmentName(name.replace(/\.new$/, ''));
    return segment !== null && segment.base < last && !named.has(`${segment.base} ${segment.generation}`);
  };
  context.disk.list(folder, (error, entries) =>
    resume(() => {
      const left = (entries ?? []).map(({ name }) => name).filter(isLeft);
      // Sidecars come first, by which a lost manifest would find what is half gone.
      const paths = left.sort().map((name) => `${folder}/${name}`);
      removeAll(context, paths, () => done(error?.code === 'ENOENT' ? null : error));
    }),
  );
}

function removeAll(context: Context<Continuation>, paths: readonly string[], done: () => void): void {
  const [path, ...others] = paths;
  if (path === undefined) done();
  else context.disk.remove(path, () => resume(() => removeAll(context, others, done)));
}
