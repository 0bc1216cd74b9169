/**
 * Deletes files that a crash left in a partition's directory: unfinished compaction output and obsolete segments. Never
 * deletes a segment that the log references, or the newest one.
 */
import type { Context } from '../../../runtime/actor.ts';
import type { DiskError } from '../../../runtime/ports.ts';
import { parseSegmentName, partitionFolder, SPARE_NAME } from '../../../src/core/log/format/paths.ts';
import type { PartitionLog } from '../../../src/core/log/partition/partition-log.ts';
import { isKeyIndexFile } from '../../../src/core/log/search/key-run.ts';
import { isCompacted } from '../../../src/model/topics/topic.ts';
import { type Continuation, resume } from '../../messaging/continuation.ts';

/** @param done receives an error if the directory could not be listed. */
export function sweep(
  context: Context<Continuation>,
  log: PartitionLog,
  done: (error: DiskError | null) => void,
): void {
  const folder = partitionFolder(log.partition);
  // An uncompacted log only deletes from its start. An unreferenced segment further on may be live data whose index was
  // lost, so keep it.
  const last = (isCompacted(log.settings) ? log.active : log.segments[0])?.base ?? 0;
  const named = new Set(log.segments.map(({ base, generation }) => `${base} ${generation}`));
  const isLeft = (name: string): boolean => {
    if (name === SPARE_NAME) return true;
    if (isKeyIndexFile(name)) return log.settings.keyIndex !== true;
    const segment = parseSegmentName(name.replace(/\.new$/, ''));
    if (segment === null || named.has(`${segment.base} ${segment.generation}`)) return false;
    // Erasure leaves the input or the output of a rewrite in the middle.
    const covering = log.segments.find(({ base, end }) => base <= segment.base && segment.base < end);
    return segment.base < last || (covering !== undefined && covering.generation !== segment.generation);
  };
  context.disk.list(folder, (error, entries) =>
    resume(() => {
      const left = (entries ?? []).map(({ name }) => name).filter(isLeft);
      // Sorting puts indexes first, so a manifest rebuild cannot find a half-deleted segment.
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
