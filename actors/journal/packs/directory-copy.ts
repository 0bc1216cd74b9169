/**
 * A standalone node keeps a third copy of each pack's directory outside the journal's folder. If the pack is missing or
 * cut short, the copy tells which offsets are lost, so that they are not assigned again. A replica has its mark for that.
 */
import type { Context } from '../../../runtime/actor.ts';
import { directoryCopyPath, JOURNAL_FOLDER, PACK_COPIES_FOLDER } from '../../../src/core/log/format/paths.ts';
import type { Pack } from '../../../src/core/log/journal/pack-set.ts';
import { type Continuation, resume } from '../../messaging/continuation.ts';
import { orRetry, removeFile } from '../removal.ts';

/** Call once the pack is durable. The pack is usable without the copy, so a failure is only logged. */
export function copyDirectory({ disk, log, peers }: Context<Continuation>, pack: Pack, done: () => void): void {
  if (peers !== null) {
    done();
    return;
  }
  const write = (): void =>
    disk.replace(directoryCopyPath(pack.name), pack.directory.bytes, (error) =>
      resume(() => {
        if (error !== null) log.warn({ file: pack.name, error: error.message }, "failed to copy a pack's directory");
        done();
      }),
    );
  disk.makeFolder(PACK_COPIES_FOLDER, () => resume(() => disk.syncFolder('.', () => resume(write))));
}

/** The copy goes first, or the next start would take the pack for lost. */
export function deletePack(context: Context<Continuation>, name: string): void {
  const { disk } = context;
  const retry = (): void => deletePack(context, name);
  const remove = orRetry(context, retry, () => removeFile(context, `${JOURNAL_FOLDER}/${name}`));
  disk.remove(
    directoryCopyPath(name),
    orRetry(context, retry, () => disk.syncFolder(PACK_COPIES_FOLDER, remove)),
  );
}
