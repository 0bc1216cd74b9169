/** Repeats the deletion of a journal file or pack until it succeeds, because the file may have records that must be erased. */
import type { Context } from '../../runtime/actor.ts';
import type { DiskError } from '../../runtime/ports.ts';
import { type Continuation, resume } from '../messaging/continuation.ts';

const RETRY_MS = 5_000;

/** The callback for a step of a deletion. A missing file counts as deleted. */
export const orRetry =
  (context: Context<Continuation>, retry: () => void, then?: () => void) =>
  (error: DiskError | null): Continuation =>
    resume(() => {
      if (error === null || error.code === 'ENOENT') then?.();
      else context.after(RETRY_MS, retry);
    });

/** @param path is never used again by this actor. */
export function removeFile(context: Context<Continuation>, path: string): void {
  context.disk.remove(
    path,
    orRetry(context, () => removeFile(context, path)),
  );
}
